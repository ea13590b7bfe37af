/**
 * Passes the long responses of deletes and transactions to `LongReads` once their entries have been applied. Later
 * entries, and the linearizable reads behind them, therefore do not wait while such a response is read and sent.
 *
 * The write has taken effect by then. If its response cannot be sent, the error says so.
 */
import { bufferBytes } from "../../platform/base/index.js";
import { GrpcCode } from "../../proto/errors/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { LongReads } from "../read/long-reads.js";
import type { SplicedResponse } from "../read/spliced-response.js";
import { afterWrite, type Failure, type WriteRevisions } from "../requests/errors.js";

/** Maximum memory of the responses whose records have not been fetched. Further transactions wait. */
const usualMemoryBytesMax = bufferBytes("lateResponses");
/** The responses take turns with the reads of client connections as if they were one more. */
const lateConnectionId = -1;

const interrupted: Failure = { code: GrpcCode.Aborted, message: "the member has installed a snapshot" };
/** The failure of a response for which there is no room, and none will be until clients read. */
export const unreadFailure: Failure = {
  code: GrpcCode.ResourceExhausted,
  message: "clients have not read their earlier responses",
};

export interface LateResponsesOptions {
  readonly store: MvccStore;
  readonly longReads: LongReads;
  /** Overrides the memory for responses whose records have not been fetched. */
  readonly lateBytesMax?: number | undefined;
}

export class LateResponses {
  readonly #options: LateResponsesOptions;
  /** The memory of each call's response. */
  readonly #calls = new Map<number, number>();
  #memoryBytes = 0;

  constructor(options: LateResponsesOptions) {
    this.#options = options;
  }

  /** Whether another response may be added. */
  get hasRoom(): boolean {
    return this.#memoryBytes < (this.#options.lateBytesMax ?? usualMemoryBytesMax);
  }

  add(callId: number, response: SplicedResponse, revisions: WriteRevisions): void {
    const { store, longReads } = this.#options;
    const { epoch } = store;
    this.#calls.set(callId, response.memoryBytes);
    this.#memoryBytes += response.memoryBytes;
    longReads.add({
      callId,
      connectionId: lateConnectionId,
      isPage: true,
      authRevision: null,
      // Records that the write itself has replaced are removed by a compaction at its revision.
      waitingRevision: Math.min(revisions.before, response.revision),
      // oxlint-disable-next-line require-yield -- the entry has planned the response
      *plan() {
        return store.epoch === epoch ? response : interrupted;
      },
      explain: (failure) => afterWrite(failure, revisions),
      ended: () => this.forget(callId),
    });
  }

  /** Called when a call has ended or has been canceled. */
  forget(callId: number): void {
    this.#memoryBytes -= this.#calls.get(callId) ?? 0;
    this.#calls.delete(callId);
  }
}
