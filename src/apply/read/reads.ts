/**
 * Serves Range, RangeStream and read-only Txn calls. Each is authorized, and is then tried within one time slice. If it
 * does not fit, it starts again as a long read.
 */
import { copyOf, type Clock, type Logger } from "../../platform/base/index.js";
import { ReplyBatchWriter, ReplyKind, type CallBatchReader } from "../../platform/native/index.js";
import { ErrTooManyRequests, type EtcdErrorClass } from "../../proto/errors/index.js";
import { loggedRequest, RangeFields } from "../../proto/index.js";
import type { AuthStore } from "../../state/auth/index.js";
import type { MvccStore, SliceLimits } from "../../storage/mvcc/index.js";
import type { CallsHeader } from "../messages/messages.js";
import type { Authorizer } from "../requests/authorizer.js";
import type { Failure } from "../requests/errors.js";
import type { ApplyMetrics, KvCounts } from "../requests/metrics.js";
import type { HeaderWriter } from "../requests/response.js";
import { Slice, type Sliced } from "../requests/slice.js";
import type { LongReads } from "./long-reads.js";
import type { Prefetcher } from "./prefetcher.js";
import { checkRangeRevision } from "./range-plan.js";
import { RangeStreams, type RangeStreamsOptions } from "./range-streams.js";
import { ReadOutlines } from "./read-outlines.js";
import type { ResponseBudget } from "./response-budget.js";
import { ResponseWriter } from "./response-writer.js";
import { ShortRanges, type ShortRangesOptions } from "./short-ranges.js";
import type { SplicedResponse } from "./spliced-response.js";
import { TxnPath } from "./txn-path.js";

/** The apply thread reads fewer records than this in the time that a reader thread takes to start. */
const longRangeRecords = 100;
/** Time slice while clients have too many unread replies. It is enough for a few keys. */
const pressedSlice: SliceLimits = { keys: 16, bytes: 64 << 10 };
/** A range with a limit of at most this many keys counts as a page. */
const pageKeysMax = 10_000;

export interface ReadsOptions extends RangeStreamsOptions, ShortRangesOptions {
  readonly store: MvccStore;
  readonly replies: ReplyBatchWriter;
  readonly header: HeaderWriter;
  readonly auth: AuthStore;
  readonly authorizer: Authorizer;
  readonly budget: ResponseBudget;
  readonly longReads: LongReads;
  /** The work of one time slice. */
  readonly readSlice: SliceLimits;
  /** Whether the member has cores that its request pipeline does not need. */
  readonly hasSpareCores?: boolean | undefined;
  readonly metrics: ApplyMetrics;
  /** Operation counters for metrics, to which the ranges served here are added. */
  readonly counts: KvCounts;
  readonly clock: Clock;
  readonly warningApplyDurationMs: number;
  readonly logger: Logger;
}

export type ReadMethod = "range" | "txn" | "rangeStream";

/** A Range or a Txn, for metrics and log output. The request is `bytes[start, end)`. */
interface Observed {
  isRange: boolean;
  bytes: Uint8Array;
  start: number;
  end: number;
  startedAt: number;
  /** Arrival time, on the main thread's clock. */
  startMs: number;
  /** Number of ranges read, including compares. It is 0 if permission was denied. */
  ranges: number;
}

/** Outcome of an attempt to serve a read within one time slice. */
const isLong = Symbol("isLong");
type Outcome = EtcdErrorClass | null | typeof isLong;

export class Reads {
  readonly #options: ReadsOptions;
  /** Write into the responses of the current turn, and into a batch from which a long read's outline is taken. */
  readonly #short: ReadOutlines;
  readonly #long: ReadOutlines;
  readonly #shortRanges: ShortRanges | null;
  readonly #streams: RangeStreams;
  readonly #fields = new RangeFields();
  readonly #path: TxnPath;
  readonly #slice = new Slice();
  readonly #current: Observed;

  constructor(options: ReadsOptions, prefetcher: Prefetcher) {
    const { store, replies, header } = options;
    this.#options = options;
    this.#short = new ReadOutlines(store, new ResponseWriter(store, replies), header);
    this.#long = new ReadOutlines(store, new ResponseWriter(store, new ReplyBatchWriter()), header);
    this.#shortRanges = options.hasSpareCores === true ? new ShortRanges(options, prefetcher) : null;
    this.#streams = new RangeStreams(options);
    this.#path = new TxnPath(store);
    this.#current = { isRange: true, bytes: replies.bytes, start: 0, end: 0, startedAt: 0, startMs: 0, ranges: 0 };
  }

  /** Number of streams that wait for their clients. */
  get pending(): number {
    return this.#streams.waiting;
  }
  /** Whether other threads are building responses to short ranges. */
  get isPassingOn(): boolean {
    return this.#shortRanges?.isActive === true;
  }

  /** Returns an error if the caller, which must be set in the authorizer, may not make the call. */
  authorize(method: ReadMethod, { bytes, messageStart, messageEnd }: CallBatchReader): EtcdErrorClass | null {
    const { authorizer } = this.#options;
    if (method === "txn") return authorizer.checkReadonlyTxn(bytes, messageStart, messageEnd);
    this.#fields.read(bytes, messageStart, messageEnd);
    return authorizer.checkRead(this.#fields);
  }

  /** Serves a call. Returns the milliseconds that it took, or null if it is not finished. */
  serve(method: ReadMethod, call: CallBatchReader, { raftTerm, startMs }: CallsHeader): number | null {
    const { budget, clock, readSlice, replies } = this.#options;
    const current = this.#current;
    current.startedAt = clock.now();
    const denial = this.authorize(method, call);
    if (method === "rangeStream") return this.#stream(call, raftTerm, denial);
    current.isRange = method === "range";
    current.bytes = call.bytes;
    current.start = call.messageStart;
    current.end = call.messageEnd;
    current.startMs = startMs;
    current.ranges = denial === null ? 1 : 0;
    const limits = budget.isPressed ? pressedSlice : readSlice;
    this.#slice.reset(limits);
    this.#short.writer.begin(limits);
    const outcome = denial ?? (current.isRange ? this.#range(call) : this.#txn(call));
    if (outcome === isLong) return this.#defer(call, raftTerm);
    if (outcome !== null) replies.status(call.callId, outcome.code, outcome.message);
    return this.#observe(current, outcome === null, null);
  }

  /** Passes the short ranges of this turn to another thread, if there are any. */
  endTurn(): void {
    this.#shortRanges?.dispatch();
  }

  /** Called when the client of a stream has read its last message. */
  writable(callId: number): void {
    this.#streams.writable(callId);
  }

  cancel(callId: number): void {
    this.#streams.cancel(callId);
  }

  get #authRevision(): number {
    const { auth } = this.#options;
    return auth.isEnabled ? auth.revision : 0;
  }

  #stream(call: CallBatchReader, raftTerm: number, denial: EtcdErrorClass | null): null {
    const error = denial ?? (this.#streams.isFull ? ErrTooManyRequests : null);
    if (error !== null) this.#options.replies.status(call.callId, error.code, error.message);
    else this.#streams.add(call, raftTerm, this.#authRevision);
    return null;
  }

  /** Serves the Range in `#fields`. */
  #range(call: CallBatchReader): Outcome {
    const { store, replies, budget } = this.#options;
    const [fields, outlines] = [this.#fields, this.#short];
    const error = checkRangeRevision(fields.revision, store);
    if (error !== null) return error;
    const readsValues = !fields.singleKey && !fields.countOnly && !fields.keysOnly;
    const mayBeLong = readsValues && !(fields.limit > 0 && fields.limit < longRangeRecords);
    if (mayBeLong && store.liveKeysIn(fields) >= longRangeRecords) return isLong;
    outlines.findRange(fields);
    if (!outlines.writer.step(this.#slice) || !outlines.writer.isShort) return isLong;
    if (!budget.isPressed && this.#shortRanges?.add(call, outlines.writer.finder) === true) return null;
    replies.finish(outlines.writeRange(replies.begin(call.callId, ReplyKind.MessageAndEnd, 0), this.#slice));
    return null;
  }

  #txn({ callId, bytes, messageStart, messageEnd }: CallBatchReader): Outcome {
    const { store, replies } = this.#options;
    const [path, outlines] = [this.#path, this.#short];
    path.begin(bytes, messageStart, messageEnd, store.currentRevision);
    if (!path.step(this.#slice)) return isLong;
    this.#current.ranges = path.compares;
    const error = outlines.checkTxn(path);
    if (error !== null) return error;
    const end = outlines.writeTxn(path, replies.begin(callId, ReplyKind.MessageAndEnd, 0), this.#slice);
    const { response } = outlines.writer;
    this.#current.ranges += response.operations;
    if (response.hasGaps) replies.abandon();
    else replies.finish(end);
    return response.hasGaps ? isLong : null;
  }

  /** Queues the current call as a long read. */
  #defer({ callId, connectionId, bytes, messageStart, messageEnd }: CallBatchReader, raftTerm: number): null {
    const request = copyOf(bytes, messageStart, messageEnd);
    const observed = { ...this.#current, bytes: request, start: 0, end: request.length };
    this.#short.writer.finder.clear();
    this.#options.longReads.add({
      callId,
      connectionId,
      isPage: observed.isRange && this.#fields.limit > 0 && this.#fields.limit <= pageKeysMax,
      authRevision: this.#authRevision,
      plan: (slice) => this.#planLong(observed, raftTerm, slice),
      ended: (length) => void this.#observe(observed, length !== null, length),
    });
    return null;
  }

  *#planLong(observed: Observed, raftTerm: number, slice: Slice): Sliced<SplicedResponse | Failure> {
    const { store, header, readSlice } = this.#options;
    const [fields, outlines] = [this.#fields, this.#long];
    const path = observed.isRange ? null : new TxnPath(store);
    path?.begin(observed.bytes, 0, observed.end, store.currentRevision);
    while (path?.step(slice) === false) yield;
    if (path === null) fields.read(observed.bytes, 0, observed.end);
    const error = path === null ? checkRangeRevision(fields.revision, store) : outlines.checkTxn(path);
    if (error !== null) return error;
    const { writer } = outlines;
    header.raftTerm = raftTerm;
    writer.begin(readSlice);
    const start = writer.batch.begin(0, ReplyKind.MessageAndEnd, 0);
    if (path === null) outlines.findRange(fields);
    const end = path === null ? outlines.writeRange(start, slice) : outlines.writeTxn(path, start, slice);
    if (path !== null) observed.ranges = path.compares + writer.response.operations;
    return writer.detach(start, end);
  }

  /** Updates the metrics for a finished read, and logs it if it was slow. Returns its duration in milliseconds. */
  #observe(read: Observed, isServed: boolean, responseBytes: number | null): number {
    const { counts, metrics, clock, warningApplyDurationMs, logger } = this.#options;
    const { isRange, ranges } = read;
    const now = clock.now();
    const milliseconds = now - read.startedAt;
    counts.ranges += ranges;
    if (ranges > 1) counts.txns++;
    metrics.observeRequest(isRange ? "Range" : "ReadonlyTxn", isServed, read.startMs, now);
    if (isRange && ranges > 0) metrics.observeRange(isServed, milliseconds);
    if (milliseconds <= warningApplyDurationMs) return milliseconds;
    metrics.slowApply();
    logger.warn("apply request took too long", {
      took: `${milliseconds.toFixed(3)}ms`,
      "expected-duration": `${warningApplyDurationMs}ms`,
      prefix: isRange ? "read-only range " : "read-only txn ",
      request: loggedRequest(`/etcdserverpb.KV/${isRange ? "Range" : "Txn"}`, read.bytes, read.start, read.end),
      ...(responseBytes === null ? {} : { response: `size:${responseBytes}` }),
    });
    return milliseconds;
  }
}
