/**
 * Applies the writes that can affect any number of keys: DeleteRange and Txn. They run in slices, one request at a
 * time. Their responses are built in a separate reply batch, because other responses are written between the slices.
 *
 *   beginDelete | beginTxn → step until true; then either `rejection` is set, or the response has been written
 *   or passed to `LateResponses`
 */
import type { EtcdErrorClass } from "../../proto/errors/index.js";
import { ReplyBatchWriter, ReplyKind } from "../../platform/native/index.js";
import type { MvccStore, SliceLimits } from "../../storage/mvcc/index.js";
import { KvWriter, type KvWriterOptions } from "./kv-writer.js";
import { LateResponses, unreadFailure, type LateResponsesOptions } from "./late-responses.js";
import { RangeDeleter } from "./range-deleter.js";
import type { ResponseBudget } from "../read/response-budget.js";
import { ResponseWriter } from "../read/response-writer.js";
import { headerBytesMax, type HeaderWriter, noCall, noResponse } from "../requests/response.js";
import { Slice } from "../requests/slice.js";
import { TxnWriter } from "./txn-writer.js";
import { DeleteRangeFields } from "../../proto/index.js";
import { afterWrite, tooLargeError, type Failure, type WriteRevisions } from "../requests/errors.js";
import type { KvCounts } from "../requests/metrics.js";

/**
 * A response up to this size is copied into `replies`, the reply batch shared by all calls in an apply loop iteration.
 * A larger one is sent separately.
 */
const copiedReplyBytesMax = 64 << 10;

export interface LongWritesOptions extends KvWriterOptions, LateResponsesOptions {
  readonly replies: ReplyBatchWriter;
  /** Sends a separate reply batch. */
  readonly send: (bytes: Uint8Array, length: number) => void;
  readonly header: HeaderWriter;
  readonly budget: ResponseBudget;
}

/** In `Ending`, everything has been written, and the response may have to wait for room in `LateResponses`. */
const Phase = { None: 0, Delete: 1, TxnPath: 2, Txn: 3, Ending: 4 } as const;
type Phase = (typeof Phase)[keyof typeof Phase];

export class LongWrites {
  /** The error if the request was rejected. Valid once `step` has returned true. */
  rejection: EtcdErrorClass | null = null;
  readonly #options: LongWritesOptions;
  readonly #store: MvccStore;
  readonly #header: HeaderWriter;
  readonly #counts: KvCounts;
  readonly #limits: SliceLimits;
  readonly #late: LateResponses;
  readonly #reply = new ReplyBatchWriter();
  readonly #writer: ResponseWriter;
  readonly #deleter: RangeDeleter;
  readonly #txn: TxnWriter;
  readonly #delete = new DeleteRangeFields();
  readonly #slice = new Slice();
  // State of the current request.
  #phase: Phase = Phase.None;
  #callId = noCall;
  /** Why the call gets an error instead of its response. */
  #failure: Failure | null = null;
  /** Offsets of the response, or `noResponse`. Its header is written last, into the space before `#bodyStart`. */
  #start = noResponse;
  #bodyStart = noResponse;
  #end = noResponse;
  #opsBefore = 0;

  /** `limits` is the work of one time slice. */
  constructor(options: LongWritesOptions, counts: KvCounts, limits: SliceLimits) {
    const { store } = options;
    this.#options = options;
    this.#store = store;
    this.#header = options.header;
    this.#counts = counts;
    this.#limits = limits;
    this.#late = new LateResponses(options);
    this.#writer = new ResponseWriter(store, this.#reply);
    this.#deleter = new RangeDeleter(store, this.#writer);
    this.#txn = new TxnWriter(store, new KvWriter(options, this.#reply, counts), this.#writer);
  }

  /**
   * Starts the DeleteRange in `bytes[start, end)`, which must stay valid until it is done. If `callId` is `noCall`, no
   * response is built.
   */
  beginDelete(bytes: Uint8Array, start: number, end: number, callId: number): void {
    this.#begin(Phase.Delete, callId);
    this.#delete.read(bytes, start, end);
    this.#counts.deletes++;
    if (this.#delete.prevKv) {
      this.#counts.ranges++;
      this.#counts.txns++;
    }
    this.#beginWrite();
    this.#deleter.start(this.#delete, callId !== noCall);
  }

  /**
   * Starts the Txn in `bytes[start, end)`, which must stay valid until it is done. If `callId` is `noCall`, no response
   * is built.
   */
  beginTxn(bytes: Uint8Array, start: number, end: number, callId: number): void {
    this.#begin(Phase.TxnPath, callId);
    this.#txn.begin(bytes, start, end);
  }

  /**
   * Runs the request for one time slice. Returns true when it is complete or rejected. The Raft term must already be
   * set on the response header writer.
   */
  step(): boolean {
    const slice = this.#slice;
    slice.reset(this.#limits);
    if (this.#phase === Phase.TxnPath && this.#txn.stepPath(slice) && !this.#beginExecute()) return true;
    if (this.#phase === Phase.Delete) this.#stepDelete(slice);
    else if (this.#phase === Phase.Txn) this.#stepTxn(slice);
    if (this.#start !== noResponse) this.#checkResponse();
    if (this.#phase !== Phase.Ending || this.#mustWait()) return false;
    const before = this.#store.currentRevision;
    this.#respond({ before, after: this.#store.end() });
    this.#phase = Phase.None;
    return true;
  }

  /** Skips the response to a call that the client has canceled. */
  cancel(callId: number): void {
    this.#late.forget(callId);
    if (this.#phase === Phase.None || this.#callId !== callId) return;
    this.#callId = noCall;
    this.#dropResponse(null);
  }

  #begin(phase: Phase, callId: number): void {
    this.#phase = phase;
    this.#callId = callId;
    this.rejection = this.#failure = null;
  }

  /** Opens the store's transaction and the response. The header gets the space that it needs if anything changes. */
  #beginWrite(): void {
    this.#store.begin();
    this.#bodyStart = noResponse;
    if (this.#callId === noCall) return;
    this.#writer.begin(this.#limits);
    this.#start = this.#reply.begin(this.#callId, ReplyKind.MessageAndEnd, headerBytesMax);
    this.#bodyStart = this.#start + this.#header.size(this.#store.currentRevision + 1);
  }

  #opCount(): number {
    return this.#counts.puts + this.#counts.deletes + this.#counts.ranges;
  }

  /** Returns false if the transaction is rejected. */
  #beginExecute(): boolean {
    this.rejection = this.#txn.check();
    this.#phase = this.rejection === null ? Phase.Txn : Phase.None;
    if (this.rejection !== null) return false;
    this.#opsBefore = this.#opCount();
    this.#beginWrite();
    this.#txn.beginExecute(this.#bodyStart);
    return true;
  }

  #stepDelete(slice: Slice): void {
    if (!this.#deleter.step(slice)) return;
    if (this.#start !== noResponse) this.#end = this.#deleter.write(this.#bodyStart, slice);
    this.#phase = Phase.Ending;
  }

  #stepTxn(slice: Slice): void {
    if (!this.#txn.stepExecute(slice)) return;
    if (this.#opCount() - this.#opsBefore > 1) this.#counts.txns++;
    this.#end = this.#txn.at;
    this.#phase = Phase.Ending;
  }

  #mustWait(): boolean {
    return this.#start !== noResponse && this.#writer.response.hasGaps && !this.#late.hasRoom;
  }

  /** Gives up a response that is too large, or that would make entries wait until clients have read. */
  #checkResponse(): void {
    const { budget } = this.#options;
    const bytes = this.#writer.pendingBytes;
    if (bytes > budget.responseBytesMax) this.#dropResponse(tooLargeError(bytes, budget.responseBytesMax));
    else if (this.#phase === Phase.Ending && this.#mustWait() && budget.poll()) this.#dropResponse(unreadFailure);
  }

  #dropResponse(failure: Failure | null): void {
    this.#failure = failure;
    if (this.#start === noResponse) return;
    this.#start = noResponse;
    this.#reply.abandon();
    this.#writer.begin(this.#limits);
    this.#deleter.dropResponse();
    this.#txn.dropResponse();
  }

  #respond(revisions: WriteRevisions): void {
    const { replies, send } = this.#options;
    const reply = this.#reply;
    if (this.#failure !== null) {
      const { code, message } = afterWrite(this.#failure, revisions);
      replies.status(this.#callId, code, message);
    }
    if (this.#start === noResponse) return;
    // The header is shorter than its space only if nothing has changed.
    const headerStart = this.#bodyStart - this.#header.size(revisions.after);
    this.#header.write(revisions.after, reply.bytes, headerStart);
    if (this.#writer.response.hasGaps)
      this.#late.add(this.#callId, this.#writer.detach(headerStart, this.#end), revisions);
    else {
      if (headerStart > this.#start) reply.bytes.copyWithin(this.#start, headerStart, this.#end);
      reply.finish(this.#end - (headerStart - this.#start));
      if (reply.length > copiedReplyBytesMax) send(reply.bytes, reply.length);
      else replies.append(reply.bytes, reply.length);
    }
    reply.clear();
    this.#start = noResponse;
  }
}
