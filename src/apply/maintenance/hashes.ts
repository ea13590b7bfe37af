/**
 * Serves HashKV and Hash calls and the member's internal hash requests, one at a time. The store computes each hash in
 * time slices.
 */
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import { encodeHashKVResponse, encodeHashResponse, FieldCursor, writeVarint64 } from "../../proto/index.js";
import type { HashResult, MvccStore } from "../../storage/mvcc/index.js";
import type { Compactor } from "./compactor.js";
import type { ApplyMetrics } from "../requests/metrics.js";
import { revisionError } from "../requests/errors.js";
import { clampToSafeInteger, type Clock } from "../../platform/base/index.js";

const revisionTag = 0x08;
const hashRevisionTag = 0x20;

interface HashJob {
  /** True for Hash, which covers the whole store; false for HashKV. */
  readonly whole: boolean;
  /** Receives the result of an internal request, which has no client call. */
  readonly onResult?: (result: HashResult) => void;
  readonly callId: number;
  readonly raftTerm: number;
  /** The requested revision. It is a full int64, because the response echoes it. */
  readonly revision: bigint;
}

interface HashesOptions {
  readonly store: MvccStore;
  readonly compactor: Compactor;
  readonly replies: ReplyBatchWriter;
  readonly clusterId: bigint;
  readonly localId: bigint;
  readonly metrics: ApplyMetrics;
  readonly clock: Clock;
  /** Schedules an iteration of the apply loop to send a response. */
  readonly wake: () => void;
  readonly fatal: (error: unknown) => void;
}

export class Hashes {
  readonly #options: HashesOptions;
  readonly #queue: HashJob[] = [];
  readonly #cursor = new FieldCursor();
  #hashing = false;

  constructor(options: HashesOptions) {
    this.#options = options;
  }

  get pending(): number {
    return this.#queue.length + (this.#hashing ? 1 : 0);
  }

  /** Queues the HashKVRequest in `bytes[start, end)`. */
  enqueueHashKv(callId: number, raftTerm: number, bytes: Uint8Array, start: number, end: number): void {
    const cursor = this.#cursor;
    let revision = 0n;
    cursor.reset(bytes, start, end);
    while (cursor.next()) if (cursor.tag === revisionTag) revision = cursor.int64Exact;
    this.#add({ whole: false, callId, raftTerm, revision });
  }

  /** Queues a HashRequest. */
  enqueueHash(callId: number, raftTerm: number): void {
    this.#add({ whole: true, callId, raftTerm, revision: 0n });
  }

  /** Computes HashKV up to `revision` (0 for the current one), for this member or a peer. */
  hashKvAt(revision: number): Promise<HashResult> {
    return new Promise((onResult) =>
      this.#add({ whole: false, onResult, callId: 0, raftTerm: 0, revision: BigInt(revision) }),
    );
  }

  #add(job: HashJob): void {
    this.#queue.push(job);
    if (!this.#hashing) void this.#run();
  }

  async #run(): Promise<void> {
    const { store, clock, metrics, fatal } = this.#options;
    this.#hashing = true;
    try {
      for (let job = this.#queue.shift(); job !== undefined; job = this.#queue.shift()) {
        const startedAt = clock.now();
        if (job.whole) {
          await this.#hashWhole(job);
          metrics.observeHash(clock.now() - startedAt);
          continue;
        }
        const result = await store.hashKv(clampToSafeInteger(job.revision));
        metrics.observeHashKv(clock.now() - startedAt);
        if (job.onResult === undefined) this.#respond(job, result);
        else job.onResult(result);
      }
    } catch (error) {
      fatal(error);
    } finally {
      this.#hashing = false;
    }
  }

  async #hashWhole({ callId, raftTerm }: HashJob): Promise<void> {
    const { store, compactor, replies, clusterId, localId, wake } = this.#options;
    let revision = 0;
    const hash = await compactor.withoutCompaction(() => {
      revision = store.currentRevision;
      return store.hash();
    });
    const header = { clusterId, memberId: localId, revision, raftTerm };
    replies.message(callId, ReplyKind.MessageAndEnd, encodeHashResponse({ header, hash }));
    wake();
  }

  #respond({ callId, raftTerm, revision }: HashJob, result: HashResult): void {
    const { replies, clusterId, localId, wake } = this.#options;
    const rejection = revisionError(result.status);
    if (rejection !== null) replies.status(callId, rejection.code, rejection.message);
    else {
      const response = encodeHashKVResponse({
        header: { clusterId, memberId: localId, revision: result.currentRevision, raftTerm },
        hash: result.hash,
        compactRevision: result.compactRevision,
      });
      let offset = replies.begin(callId, ReplyKind.MessageAndEnd, response.length + 11);
      replies.bytes.set(response, offset);
      offset += response.length;
      const hashRevision = revision < 0n ? revision : BigInt(result.revision);
      // A zero is omitted from the encoding. That occurs for a request for revision 0 after a compaction at 0.
      if (hashRevision !== 0n) {
        replies.bytes[offset++] = hashRevisionTag;
        offset = writeVarint64(hashRevision, replies.bytes, offset);
      }
      replies.finish(offset);
    }
    wake();
  }
}
