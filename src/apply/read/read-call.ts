/**
 * One read that is answered in slices: a Range or a transaction of ranges. It writes into a reply batch that it is
 * given; the first slice usually goes into the batch that all answers of a turn share, and a read that needs more
 * is done again, or goes on, with a batch of its own.
 */
import { ErrFutureRevision, type EtcdErrorClass } from "../../proto/errors/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import type { MvccStore, SliceLimits } from "../../storage/mvcc/index.js";
import { RangeReader } from "./range-reader.js";
import type { Authorizer } from "../requests/authorizer.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";
import { TxnReader } from "./txn-reader.js";
import { RangeFields } from "../../proto/index.js";
import { revisionError, rejectTooLarge, responseBytesMax } from "../requests/errors.js";

export const ReadMethod = { Range: 0, Txn: 1 } as const;
export type ReadMethod = (typeof ReadMethod)[keyof typeof ReadMethod];

/** A read that needs more than one slice, or other threads. */
export interface LongRead {
  readonly method: ReadMethod;
  readonly callId: number;
  readonly raftTerm: number;
  readonly request: Uint8Array;
  /** Keys that a Range asks for; 0 or less: all. */
  readonly limit: number;
  readonly startedAt: number;
  /** When it came, by main's clock. */
  readonly startMs: number;
  /** By which it was judged; 0: auth was off. */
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
  // Of the request, and the compact revision when it was begun: it may have to begin anew.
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
  /** Ranges read; 0: the caller may not read. */
  get ranges(): number {
    if (this.#isDenied) return 0;
    return this.#method === ReadMethod.Txn ? this.#txn.ranges : 1;
  }
  /** The read has been answered with an error. */
  get rejected(): boolean {
    return this.#rejected;
  }

  /**
   * Begins on the request `bytes[start, end)`, which must stay until the read is done. The header's term must be set.
   * True: it was answered at once (refused). `judge` knows the caller; null: it was asked before.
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
    // A long delete may be under way, in a transaction that can see a revision more.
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

  /** Of a Range that has just begun: see `RangeReader.wholeRecords`. */
  get estimatedFullRecords(): number {
    return this.#method === ReadMethod.Range ? this.#range.estimatedFullRecords : 0;
  }

  /** Does one slice; true when the read is answered. The header's term must be set. */
  step(limits: SliceLimits): boolean {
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
    return this.#end(isTxn ? this.#txn.at : this.#range.at);
  }

  /**
   * A compaction was scheduled since, and what is read may be gone: the read begins anew, as if it had come after that,
   * at the present revision unless it names one.
   */
  get #isCompacted(): boolean {
    const { compactRevision } = this.#store;
    if (compactRevision === this.#compactRevision) return false;
    return this.#method === ReadMethod.Txn || this.#range.revision < compactRevision;
  }

  /** Takes back what has been written of the answer; the read may be started again. */
  abandon(): void {
    this.replies.abandon();
  }

  get #overflowed(): boolean {
    return this.#method === ReadMethod.Txn ? this.#txn.overflowed : this.#range.overflowed;
  }

  /** Ends a read that is under way with an error. */
  reject(rejection: EtcdErrorClass): void {
    this.#rejected = true;
    this.replies.abandon();
    this.replies.status(this.#callId, rejection.code, rejection.message);
  }

  #end(responseEnd: number): true {
    this.#rejected = this.#overflowed;
    if (this.#overflowed) rejectTooLarge(this.replies, this.#callId);
    else this.replies.finish(responseEnd);
    return true;
  }
}
