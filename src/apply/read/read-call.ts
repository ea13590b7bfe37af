/**
 * One read that is served in time slices: a Range or a read-only transaction. It writes into the response batch that it
 * is given. The first time slice usually writes into the batch shared by the current apply loop iteration. A read that
 * needs more time slices is restarted, and then continued, with its own batch. The owner must send and clear that batch
 * whenever it holds a record, because a long transaction responds in parts.
 */
import { ErrFutureRevision, type EtcdErrorClass } from "../../proto/errors/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import type { MvccStore, SliceLimits } from "../../storage/mvcc/index.js";
import type { QueuedCall } from "./fair-queue.js";
import { RangeReader } from "./range-reader.js";
import type { Authorizer } from "../requests/authorizer.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";
import { TxnReader } from "./txn-reader.js";
import { RangeFields } from "../../proto/index.js";
import { revisionError, rejectTooLarge, responseBytesMax } from "../requests/errors.js";

export const ReadMethod = { Range: 0, Txn: 1 } as const;
export type ReadMethod = (typeof ReadMethod)[keyof typeof ReadMethod];

/** A read that needs more than one time slice, or is large enough for the native reader threads. */
export interface LongRead extends QueuedCall {
  readonly method: ReadMethod;
  readonly raftTerm: number;
  readonly request: Uint8Array;
  /** The limit of a Range. Zero or less means no limit. */
  readonly limit: number;
  readonly startedAt: number;
  /** Arrival time, on the main thread's clock. */
  readonly startMs: number;
  /** Auth revision at which the read was authorized, or 0 if authentication was disabled. */
  readonly authRevision: number;
}

export class ReadCall {
  readonly replies: ReplyBatchWriter;
  readonly #store: MvccStore;
  readonly #header: HeaderWriter;
  readonly #fields = new RangeFields();
  readonly #range: RangeReader;
  readonly #txn: TxnReader;
  #method: ReadMethod = ReadMethod.Range;
  #callId = 0;
  #rejected = false;
  #isDenied = false;
  #responseStart = 0;
  /** True once the response is complete, if it is written in parts. No record of `replies` is open then. */
  #isInParts = false;
  // The request, and the compact revision when the read started. Kept in case the read has to restart.
  #bytes: Uint8Array = new Uint8Array(0);
  #requestStart = 0;
  #requestEnd = 0;
  #compactRevision = 0;

  constructor(store: MvccStore, replies: ReplyBatchWriter, header: HeaderWriter) {
    this.#store = store;
    this.replies = replies;
    this.#header = header;
    this.#range = new RangeReader(store, replies);
    this.#txn = new TxnReader(store, replies, header);
  }

  get callId(): number {
    return this.#callId;
  }
  /** Number of ranges read, or 0 if permission was denied. */
  get ranges(): number {
    if (this.#isDenied) return 0;
    return this.#method === ReadMethod.Txn ? this.#txn.ranges : 1;
  }
  /** Whether everything has been read, and only parts of the response remain to be written. */
  get isInParts(): boolean {
    return this.#isInParts;
  }
  /** Size of the response, if it has its own batch. */
  get responseBytes(): number {
    return this.#isInParts ? this.#txn.response.size : this.replies.length;
  }
  /** Whether the response is an error. */
  get rejected(): boolean {
    return this.#rejected;
  }

  /**
   * Starts the request in `bytes[start, end)`, which must stay valid until the read is done. The Raft term must already
   * be set in the response header writer. `authorizer` must have the caller set, or be null if the read is already
   * authorized. Returns true if the request was rejected immediately.
   */
  start(
    method: ReadMethod,
    callId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    authorizer: Authorizer | null = null,
  ): boolean {
    this.#method = method;
    this.#callId = callId;
    this.#rejected = false;
    this.#bytes = bytes;
    this.#requestStart = start;
    this.#requestEnd = end;
    this.#compactRevision = this.#store.compactRevision;
    const at = this.replies.begin(callId, ReplyKind.MessageAndEnd, headerBytesMax);
    this.#responseStart = at;
    this.#isInParts = false;
    const endMax = at + responseBytesMax;
    if (method === ReadMethod.Range) this.#fields.read(bytes, start, end);
    const denial = authorizer === null ? null : this.#authorize(authorizer);
    this.#isDenied = denial !== null;
    if (denial !== null) {
      this.reject(denial);
      return true;
    }
    if (method === ReadMethod.Txn) {
      this.#txn.start(bytes, start, end, at, endMax);
      return false;
    }
    const { currentRevision } = this.#store;
    const bodyStart = this.#header.write(currentRevision, this.replies.bytes, at);
    // Check explicitly: during a long delete, the store's open transaction can see one revision more.
    const rejection =
      this.#fields.revision > currentRevision
        ? ErrFutureRevision
        : revisionError(this.#range.start(this.#fields, currentRevision, bodyStart, endMax));
    if (rejection !== null) this.reject(rejection);
    return rejection !== null;
  }

  #authorize(authorizer: Authorizer): EtcdErrorClass | null {
    if (this.#method === ReadMethod.Range) return authorizer.checkRead(this.#fields);
    return authorizer.checkReadonlyTxn(this.#bytes, this.#requestStart, this.#requestEnd);
  }

  /**
   * Estimated number of whole records that the read returns, or 0 for a transaction. Valid for a Range that has just
   * started. See `RangeReader.estimatedFullRecords`.
   */
  get estimatedFullRecords(): number {
    return this.#method === ReadMethod.Range ? this.#range.estimatedFullRecords : 0;
  }

  /**
   * Runs one time slice of the read. Returns true when the response is complete. The Raft term must already be set in
   * the response header writer.
   */
  step(limits: SliceLimits): boolean {
    if (this.#isInParts) return this.#txn.response.writePart(this.replies, this.#callId, limits.bytes);
    const isTxn = this.#method === ReadMethod.Txn;
    if (this.#isCompacted) {
      this.abandon();
      if (this.start(this.#method, this.#callId, this.#bytes, this.#requestStart, this.#requestEnd)) return true;
    }
    if (!(isTxn ? this.#txn.step(limits) : this.#range.step(limits))) return this.#overflowed && this.#end(0);
    if (isTxn && this.#txn.rejection !== null) {
      this.reject(this.#txn.rejection);
      return true;
    }
    if (!isTxn) return this.#end(this.#range.at);
    if (this.#overflowed || !this.#txn.response.hasGaps) return this.#end(this.#txn.at);
    this.#txn.response.detach(this.replies, this.#responseStart, this.#txn.at);
    this.#isInParts = true;
    return false;
  }

  /**
   * Whether a compaction scheduled since the read started may have removed its records. The read then restarts as if it
   * had arrived after the compaction, at the current revision unless it specifies one.
   */
  get #isCompacted(): boolean {
    const { compactRevision } = this.#store;
    if (compactRevision === this.#compactRevision) return false;
    return this.#method === ReadMethod.Txn || this.#range.revision < compactRevision;
  }

  /** Discards the partial response. The read may be started again. */
  abandon(): void {
    if (!this.#isInParts) this.replies.abandon();
  }

  /** Frees the memory of a read that had its own batch, and has ended. */
  release(): void {
    this.replies.clear();
    this.#txn.response = this.#txn.response.renewed();
  }

  get #overflowed(): boolean {
    return this.#method === ReadMethod.Txn ? this.#txn.overflowed : this.#range.overflowed;
  }

  /** Fails the read in progress with an error. */
  reject(rejection: EtcdErrorClass): void {
    this.#rejected = true;
    this.abandon();
    this.replies.status(this.#callId, rejection.code, rejection.message);
  }

  #end(responseEnd: number): true {
    this.#rejected = this.#overflowed;
    if (this.#overflowed) rejectTooLarge(this.replies, this.#callId);
    else this.replies.finish(responseEnd);
    return true;
  }
}
