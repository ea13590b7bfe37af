/**
 * Completes the responses of long deletes and transactions after their entries have been applied. Later entries, and the
 * linearizable reads behind them, therefore do not wait while a transaction's ranges are read and sent.
 *
 * Invariant: the revisions that these ranges read are not compacted, and no snapshot is installed while `hasWork` is
 * true. The writes have taken effect, so a range can neither fail nor restart at another revision.
 */
import { fail } from "../../platform/base/index.js";
import { ReplyBatchWriter } from "../../platform/native/index.js";
import { RangeFields } from "../../proto/index.js";
import { RevisionStatus, type MvccStore, type SliceLimits } from "../../storage/mvcc/index.js";
import { RangeReader } from "../read/range-reader.js";
import { responseBytesMax, tooLargeError } from "../requests/errors.js";
import { Slice } from "../requests/slice.js";
import type { Gap, SplicedResponse } from "../requests/spliced-response.js";

/** Maximum number of responses, and initial size of those that wait behind the first. Further transactions wait. */
const responsesMax = 16;
const waitingBytesMax = 1 << 20;
/** Number of time slices that a response gets before it is the first, so that a short one need not wait. */
const earlySlicesMax = 4;

/** A range that is read after its transaction. */
export interface LateRange {
  readonly request: Uint8Array;
  readonly revision: number;
  readonly gap: Gap;
}

interface LateResponse {
  readonly callId: number;
  readonly response: SplicedResponse;
  /** The ranges that have not been started. */
  readonly ranges: LateRange[];
  readonly reader: RangeReader;
  readonly initialBytes: number;
  earlySlices: number;
  /** The gap of the range in progress. */
  gap: Gap | null;
}

export interface LateResponsesOptions {
  readonly store: MvccStore;
  /** Sends a separate reply batch. */
  readonly send: (bytes: Uint8Array, length: number) => void;
  /** Overrides gRPC's limit on the size of a response. */
  readonly responseBytesMax?: number | undefined;
}

export class LateResponses {
  readonly #options: LateResponsesOptions;
  readonly #limits: SliceLimits;
  readonly #writer = new ReplyBatchWriter();
  readonly #fields = new RangeFields();
  readonly #slice = new Slice();
  readonly #queue: LateResponse[] = [];

  constructor(options: LateResponsesOptions, limits: SliceLimits) {
    this.#options = options;
    this.#limits = limits;
  }

  get hasWork(): boolean {
    return this.#queue.length > 0;
  }

  /** Returns whether a response that holds this many bytes so far may be added. */
  hasRoomFor(bytes: number): boolean {
    const waitingBytes = this.#queue.slice(1).reduce((sum, { initialBytes }) => sum + initialBytes, bytes);
    return !this.hasWork || (this.#queue.length < responsesMax && waitingBytes <= waitingBytesMax);
  }

  add(callId: number, response: SplicedResponse, ranges: LateRange[]): void {
    const reader = new RangeReader(this.#options.store, this.#writer);
    this.#queue.push({ callId, response, ranges, reader, initialBytes: response.size, earlySlices: 0, gap: null });
  }

  /** Returns whether a range has yet to be read at a revision below this one. */
  readsBelow(revision: number): boolean {
    return this.#queue.some(
      ({ gap, reader, ranges }) =>
        (gap !== null && reader.revision < revision) || ranges.some((range) => range.revision < revision),
    );
  }

  cancel(callId: number): void {
    const at = this.#queue.findIndex((late) => late.callId === callId);
    if (at !== -1) this.#queue.splice(at, 1);
  }

  /** Reads or sends the oldest response for one time slice, and likewise a new one. */
  work(): void {
    if (!this.hasWork) return;
    const early = this.#queue.find(({ earlySlices }, at) => at > 0 && earlySlices < earlySlicesMax);
    this.#advance(this.#queue[0]!);
    if (early === undefined) return;
    early.earlySlices++;
    this.#advance(early);
  }

  #advance(late: LateResponse): void {
    if (this.#step(late)) this.#queue.splice(this.#queue.indexOf(late), 1);
    const writer = this.#writer;
    if (writer.length === 0) return;
    this.#options.send(writer.bytes, writer.length);
    writer.clear();
  }

  /** Returns true when the call has ended. */
  #step(late: LateResponse): boolean {
    const { callId, response, ranges, reader } = late;
    const slice = this.#slice;
    slice.reset(this.#limits);
    while (late.gap !== null || ranges.length > 0) {
      if (slice.isUsedUp) return false;
      late.gap ??= this.#start(ranges.pop()!, late);
      const isDone = reader.step(slice);
      if (reader.overflowed) {
        const { code, message } = tooLargeError(responseBytesMax + 1);
        this.#writer.status(callId, code, message);
        return true;
      }
      slice.keys -= reader.workDone;
      slice.bytes -= reader.at;
      reader.moveTo(response, late.gap);
      if (!isDone) return false;
      response.keys += reader.count;
      late.gap = null;
    }
    return response.writePart(this.#writer, callId, this.#limits.bytes);
  }

  #start({ request, revision, gap }: LateRange, { reader, response }: LateResponse): Gap {
    const bytesMax = this.#options.responseBytesMax ?? responseBytesMax;
    this.#fields.read(request, 0, request.length);
    const status = reader.start(this.#fields, revision, 0, bytesMax - response.size);
    if (status !== RevisionStatus.Ok) fail("a range failed after its transaction was applied", { status, revision });
    return gap;
  }
}
