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
import type { LateRange, LateResponses, LateResponsesOptions } from "./late-responses.js";
import { RangeDeleter } from "./range-deleter.js";
import { headerBytesMax, type HeaderWriter, noCall, noResponse } from "../requests/response.js";
import { Slice } from "../requests/slice.js";
import { SplicedResponse } from "../requests/spliced-response.js";
import { TxnWriter } from "./txn-writer.js";
import { DeleteRangeFields } from "../../proto/index.js";
import { rejectTooLarge, responseBytesMax } from "../requests/errors.js";
import type { KvCounts } from "../requests/metrics.js";

/**
 * A response up to this size is copied into `replies`, the reply batch shared by all calls in an apply loop iteration.
 * A larger one is sent separately.
 */
const copiedReplyBytesMax = 64 << 10;

interface LongWritesOptions extends KvWriterOptions, LateResponsesOptions {
  readonly replies: ReplyBatchWriter;
  readonly header: HeaderWriter;
}

const Phase = { None: 0, Delete: 1, TxnPath: 2, Txn: 3 } as const;
type Phase = (typeof Phase)[keyof typeof Phase];

export class LongWrites {
  readonly #options: LongWritesOptions;
  readonly #store: MvccStore;
  readonly #header: HeaderWriter;
  readonly #counts: KvCounts;
  readonly #late: LateResponses;
  readonly #reply = new ReplyBatchWriter();
  readonly #deleter: RangeDeleter;
  readonly #txn: TxnWriter;
  readonly #delete = new DeleteRangeFields();
  readonly #slice = new Slice();
  readonly #responseBytesMax: number;
  readonly #writeHeader = (revision: number, bytes: Uint8Array, at: number): number =>
    this.#header.write(revision, bytes, at);
  // State of the current request.
  #phase: Phase = Phase.None;
  #callId = noCall;
  #rejection: EtcdErrorClass | null = null;
  /** Start offset of the response, and the bytes reserved for its header. */
  #at = 0;
  #headerSpace = 0;
  #opsBefore = 0;
  /** True if the client has canceled the call. */
  #isCanceled = false;

  constructor(options: LongWritesOptions, counts: KvCounts, late: LateResponses) {
    this.#late = late;
    this.#options = options;
    this.#store = options.store;
    this.#header = options.header;
    this.#counts = counts;
    this.#responseBytesMax = options.responseBytesMax ?? responseBytesMax;
    this.#deleter = new RangeDeleter(options.store, this.#reply);
    const kv = new KvWriter(options, this.#reply, counts);
    this.#txn = new TxnWriter(options.store, kv, this.#reply);
  }

  /** The error if the request was rejected. Valid once `step` has returned true. */
  get rejection(): EtcdErrorClass | null {
    return this.#rejection;
  }

  /**
   * Starts the DeleteRange in `bytes[start, end)`, which must stay valid until it is done. If `callId` is `noCall`, no
   * response is built.
   */
  beginDelete(bytes: Uint8Array, start: number, end: number, callId: number): void {
    this.#begin(Phase.Delete, callId);
    this.#delete.read(bytes, start, end);
    this.#store.begin();
    this.#counts.deletes++;
    if (this.#delete.prevKv) {
      this.#counts.ranges++;
      this.#counts.txns++;
    }
    this.#at = this.#beginReply();
    this.#deleter.start(this.#delete, this.#at, this.#at + this.#responseBytesMax, this.#writeHeader);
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
  step(limits: SliceLimits): boolean {
    const slice = this.#slice;
    slice.reset(limits);
    if (this.#phase === Phase.Delete) return this.#deleter.step(slice) && this.#endDelete();
    if (this.#phase === Phase.TxnPath) {
      if (!this.#txn.stepPath(slice)) return false;
      this.#rejection = this.#txn.check();
      if (this.#rejection !== null) {
        this.#phase = Phase.None;
        return true;
      }
      this.#beginExecute();
    }
    if (!this.#txn.stepExecute(slice)) return false;
    const { response, at } = this.#txn;
    if (response.hasGaps && !this.#late.hasRoomFor(at + response.gapBytes)) return false;
    this.#endTxn();
    this.#txn.dropResponse();
    return true;
  }

  /** Skips the current request's response if it belongs to the canceled call. */
  cancel(callId: number): void {
    if (this.#phase === Phase.None || this.#callId !== callId) return;
    if (this.#phase === Phase.TxnPath) this.#callId = noCall;
    else this.#isCanceled = true;
    if (this.#phase === Phase.Txn) this.#txn.dropResponse();
  }

  #begin(phase: Phase, callId: number): void {
    this.#phase = phase;
    this.#callId = callId;
    this.#rejection = null;
    this.#isCanceled = false;
  }

  /** Starts the reply and returns its offset, or `noResponse` if no call waits for it. */
  #beginReply(): number {
    return this.#callId === noCall
      ? noResponse
      : this.#reply.begin(this.#callId, ReplyKind.MessageAndEnd, headerBytesMax);
  }

  get #opCount(): number {
    return this.#counts.puts + this.#counts.deletes + this.#counts.ranges;
  }

  /**
   * Starts executing the transaction. Reserves space for the response header, which comes first but whose revision is
   * only known at the end.
   */
  #beginExecute(): void {
    this.#phase = Phase.Txn;
    this.#opsBefore = this.#opCount;
    this.#store.begin();
    this.#at = this.#beginReply();
    this.#headerSpace = this.#header.size(this.#store.currentRevision + 1);
    if (this.#at === noResponse) this.#txn.beginExecute(noResponse, 0);
    else this.#txn.beginExecute(this.#at + this.#headerSpace, this.#at + this.#responseBytesMax);
  }

  /** Returns false if the response must wait for room in `LateResponses`. */
  #endDelete(): boolean {
    const { at, chunkBytes, overflowed } = this.#deleter;
    const isLate = chunkBytes > 0 && !overflowed && !this.#isCanceled;
    if (isLate && !this.#late.hasRoomFor(chunkBytes)) return false;
    this.#store.end();
    const chunks = this.#deleter.takeChunks();
    if (isLate) {
      const response = new SplicedResponse();
      response.insert(at, chunks);
      this.#respondLate(response, this.#at, at, []);
    } else this.#end(overflowed, at);
    return true;
  }

  #endTxn(): void {
    const revision = this.#store.end();
    if (this.#opCount - this.#opsBefore > 1) this.#counts.txns++;
    if (this.#txn.response.hasGaps) return this.#endTxnWithGaps(revision);
    let responseEnd = this.#txn.at;
    if (responseEnd !== noResponse) {
      const { bytes } = this.#reply;
      const size = this.#header.size(revision);
      if (size !== this.#headerSpace) {
        bytes.copyWithin(this.#at + size, this.#at + this.#headerSpace, responseEnd);
        responseEnd += size - this.#headerSpace;
      }
      this.#header.write(revision, bytes, this.#at);
    }
    this.#end(this.#txn.overflowed, responseEnd);
  }

  #endTxnWithGaps(revision: number): void {
    const { response, lateRanges, at } = this.#txn;
    const start = this.#at + this.#headerSpace - this.#header.size(revision);
    this.#header.write(revision, this.#reply.bytes, start);
    this.#respondLate(response, start, at, lateRanges.splice(0));
  }

  #respondLate(response: SplicedResponse, start: number, end: number, ranges: LateRange[]): void {
    response.detach(this.#reply, start, end);
    this.#reply.clear();
    this.#late.add(this.#callId, response, ranges);
    this.#phase = Phase.None;
  }

  /** Sends the response if a call waits for it, or an error if the response has grown too large. */
  #end(overflowed: boolean, responseEnd: number): void {
    this.#phase = Phase.None;
    if (this.#callId === noCall) return;
    const reply = this.#reply;
    if (this.#isCanceled) reply.abandon();
    else if (overflowed) rejectTooLarge(reply, this.#callId);
    else reply.finish(responseEnd);
    if (reply.length > copiedReplyBytesMax) this.#options.send(reply.bytes, reply.length);
    else if (reply.length > 0) this.#options.replies.append(reply.bytes, reply.length);
    reply.clear();
  }
}
