/**
 * Serves ranges of many keys. The apply thread only collects references to their records, one slice (a run of
 * consecutive records) at a time. Native threads read the records from the database file, verify them, sort them if
 * required, and send the response in parts, so that entries and short calls continue concurrently. Records that are not
 * in the file yet are copied.
 *
 * Limits: per connection, at most `slicesMax` slices are dispatched and not yet read. `WaitingReads` bounds the
 * responses in progress, because the network front end buffers each until it is complete.
 */
import type { AuthStore } from "../../state/auth/index.js";
import { ErrAuthOldRevision, ErrFutureRevision, type EtcdErrorClass, type GrpcCode } from "../../proto/errors/index.js";
import {
  newLargeRangeResponse,
  ReplyBatchWriter,
  type LargeRangeResponse,
  type ListOrder,
} from "../../platform/native/index.js";
import { RangeFields, SortOrder, SortTarget, writeVarint } from "../../proto/index.js";
import type { RangeQuery, RangeScan } from "../../storage/mvcc/index.js";
import { revisionError, responseBytesMax, tooLargeError } from "../requests/errors.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";
import { shouldUseReaderThreads, SliceRefs, type SliceRefsOptions } from "./slice-refs.js";
import { hasMore, readLimit, revisionBounds } from "./range-reader.js";
import type { LongRead } from "./read-call.js";
import type { ReplyPressure } from "./reply-pressure.js";
import { FairQueue, type QueuedCall } from "./fair-queue.js";
import { WaitingReads } from "./waiting-reads.js";

const activeRangesMax = 4;
const slicesMax = 4;

interface LargeRangeReaderOptions extends SliceRefsOptions {
  readonly auth: AuthStore;
  readonly header: HeaderWriter;
  readonly pressure: ReplyPressure;
  /** Schedules an iteration of the apply loop. */
  readonly wake: () => void;
  /** Called when a read has finished, with the size of its response and whether it was rejected. */
  readonly onEnd: (read: LongRead, bytes: number, rejected: boolean) => void;
}

/** State of one response in progress. */
interface LargeRange extends QueuedCall {
  readonly read: LongRead;
  readonly scan: RangeScan;
  response: LargeRangeResponse;
  /** The request's limit, or 0 if it has none. */
  readonly limit: number;
  compactRevision: number;
  /** Number of runs of records that were handed to native reader threads and are not finished yet. */
  slices: number;
  bytes: number;
  isStarted: boolean;
  /** True once all records of the range have been handed to native reader threads. */
  isDispatched: boolean;
  /** Set if the range was canceled or rejected. Takes effect once no thread is reading for it. */
  ending: "cancelled" | { readonly code: GrpcCode; readonly message: string } | null;
  /**
   * True if a compaction may have removed the range's records, so that the read must restart once no thread is reading
   * for it.
   */
  isStale: boolean;
}

export class LargeRangeReader {
  readonly #options: LargeRangeReaderOptions;
  readonly #waiting: WaitingReads;
  /** Ranges in progress, served round-robin. */
  readonly #active = new FairQueue<LargeRange>();
  readonly #idleScans: RangeScan[] = [];
  readonly #slice: SliceRefs;
  readonly #fields = new RangeFields();
  readonly #replies = new ReplyBatchWriter();
  readonly #scratch = new Uint8Array(headerBytesMax);

  constructor(options: LargeRangeReaderOptions) {
    this.#options = options;
    this.#waiting = new WaitingReads(this.#active, activeRangesMax, options.pressure);
    this.#slice = new SliceRefs(options);
  }

  get pending(): number {
    return this.#waiting.length + this.#active.length;
  }
  get hasWork(): boolean {
    return this.#waiting.canStart || this.#active.canTake(this.#firstToAdvance);
  }

  /** Returns true if a range of about this many records is large enough for the reader threads. */
  shouldHandle(records: number): boolean {
    return shouldUseReaderThreads(records, this.#options.backend);
  }

  enqueue(read: LongRead): void {
    this.#waiting.push(read);
  }

  /** Called when the client has canceled the call. */
  cancel(callId: number): void {
    this.#waiting.remove(callId);
    const range = this.#active.find(callId);
    if (range !== undefined) this.#stop(range, "cancelled");
  }

  /**
   * Picks the next range that can advance, in round-robin order, and hands its next run of records to a native reader
   * thread.
   */
  work(): void {
    this.#activate();
    const range = this.#active.take(this.#firstToAdvance);
    if (range === undefined) return;
    this.#active.push(range);
    this.#advance(range);
  }

  /** Returns the index of the first of a connection's ranges for which a slice may be dispatched now, or −1. */
  readonly #firstToAdvance = (ranges: readonly LargeRange[]): number => {
    // The reader threads work in order, so a connection with a backlog must not fill their queue ahead of the others.
    const mustYield = ranges.length < this.#active.length && this.#waiting.hasConnection(ranges[0]!.connectionId);
    if (ranges.reduce((sum, { slices }) => sum + slices, 0) >= (mustYield ? 1 : slicesMax)) return -1;
    return ranges.findIndex(({ isDispatched, isStale, ending }) => !isDispatched && !isStale && ending === null);
  };

  #activate(): void {
    for (let read; (read = this.#waiting.takeNext()) !== undefined;) {
      const range: LargeRange = {
        callId: read.callId,
        connectionId: read.connectionId,
        read,
        scan: this.#idleScans.pop() ?? this.#options.store.newRangeScan(),
        response: this.#newResponse(read),
        limit: Math.max(0, this.#fields.limit),
        compactRevision: 0,
        slices: 0,
        bytes: 0,
        isStarted: false,
        isDispatched: false,
        ending: null,
        isStale: false,
      };
      this.#active.push(range);
    }
  }

  /** Creates the native response. As a side effect, decodes the request into `#fields`. */
  #newResponse({ callId, request }: LongRead): LargeRangeResponse {
    this.#fields.read(request, 0, request.length);
    return newLargeRangeResponse(callId, orderOf(this.#fields), responseBytesMax);
  }

  #advance(range: LargeRange): void {
    const { auth, store } = this.#options;
    const { authRevision } = range.read;
    // As in etcd, permissions are not rechecked mid-read. If the auth revision changed, fail so that the client
    // retries.
    if (authRevision !== 0 && authRevision !== auth.revision) return this.#stop(range, ErrAuthOldRevision);
    // A compaction scheduled since the read started may have removed its records. Restart the read as if it had arrived
    // after the compaction.
    if (
      range.isStarted &&
      store.compactRevision !== range.compactRevision &&
      range.scan.revision < store.compactRevision
    ) {
      range.isStale = true;
      return this.#stop(range, null);
    }
    this.#slice.records.clear();
    if (!range.isStarted) {
      const rejection = this.#begin(range);
      if (rejection !== null) return this.#stop(range, rejection);
    }
    this.#dispatchSlice(range);
  }

  /** Pins the revision and writes the response header. */
  #begin(range: LargeRange): EtcdErrorClass | null {
    const { store, header } = this.#options;
    const { request, raftTerm } = range.read;
    const { currentRevision } = store;
    const fields = this.#fields;
    fields.read(request, 0, request.length);
    // Check explicitly: during a long delete, the store's open transaction can see one revision more.
    if (fields.revision > currentRevision) return ErrFutureRevision;
    const rejection = revisionError(range.scan.start(queryOf(fields, currentRevision)));
    if (rejection !== null) return rejection;
    header.raftTerm = raftTerm;
    this.#slice.records.addFields(this.#scratch, 0, header.write(currentRevision, this.#scratch, 0));
    range.compactRevision = store.compactRevision;
    range.isStarted = true;
    return null;
  }

  /** Collects references to the range's next run of records, and hands them to a native reader thread. */
  #dispatchSlice(range: LargeRange): void {
    const slice = this.#slice;
    range.isDispatched = slice.collect(range.scan);
    if (range.isDispatched) this.#writeTail(range);
    if (slice.records.isEmpty && !range.isDispatched) return slice.drop();
    range.slices++;
    slice.dispatch(
      (state, onEnd) =>
        this.#options.backend.reads!.slice(range.response, state, slice.records, range.isDispatched, onEnd),
      (bytes) => this.#onSliceRead(range, bytes),
    );
  }

  #writeTail({ limit, scan }: LargeRange): void {
    const { count } = scan;
    const bytes = this.#scratch;
    let at = 0;
    if (hasMore(scan, limit)) {
      bytes[at++] = 0x18;
      bytes[at++] = 1;
    }
    if (count > 0) {
      bytes[at++] = 0x20;
      at = writeVarint(count, bytes, at);
    }
    this.#slice.records.addFields(bytes, 0, at);
  }

  #onSliceRead(range: LargeRange, bytes: number): void {
    range.slices--;
    range.bytes += bytes;
    if (bytes === Infinity) range.ending = tooLargeError(responseBytesMax + 1);
    if (range.slices === 0 && (range.isDispatched || range.isStale || range.ending !== null)) this.#settle(range);
    this.#options.wake();
  }

  /** Ends the range early, or restarts it, as soon as no thread is reading for it. */
  #stop(range: LargeRange, ending: LargeRange["ending"]): void {
    range.ending = ending ?? range.ending;
    range.response.cancel();
    if (range.slices === 0) this.#settle(range);
  }

  /** Finishes or restarts a range for which no thread is reading any more. */
  #settle(range: LargeRange): void {
    const { ending, read } = range;
    if (ending === null && range.isStale) {
      this.#discardParts(range, null);
      range.response = this.#newResponse(read);
      range.bytes = 0;
      range.isStarted = range.isDispatched = range.isStale = false;
      return;
    }
    this.#active.remove(range.callId);
    this.#idleScans.push(range.scan);
    if (ending === "cancelled") return;
    if (ending !== null) this.#discardParts(range, ending);
    this.#options.onEnd(read, range.bytes, ending !== null);
  }

  /** Discards the parts already sent to the edge. If `error` is given, also ends the call with it. */
  #discardParts(
    { response, read }: LargeRange,
    error: { readonly code: GrpcCode; readonly message: string } | null,
  ): void {
    const { callId } = read;
    const replies = this.#replies;
    replies.dropParts(callId);
    if (error !== null) replies.status(callId, error.code, error.message);
    response.reply(replies.bytes, replies.length);
    replies.clear();
  }
}

/** Maps each sort target to its field number in KeyValue. */
const sortedFields: Readonly<Record<number, number>> = {
  [SortTarget.KEY]: 1,
  [SortTarget.CREATE]: 2,
  [SortTarget.MOD]: 3,
  [SortTarget.VERSION]: 4,
  [SortTarget.VALUE]: 5,
};

/** Returns the requested sort order, or null if key order already satisfies it. */
function orderOf({ needsSort, sortTarget, sortOrder, limit }: RangeFields): ListOrder | null {
  if (!needsSort) return null;
  const isDescending = sortOrder === SortOrder.DESCEND;
  return { field: sortedFields[sortTarget]!, isDescending, limit: limit > 0 ? limit : Number.MAX_SAFE_INTEGER };
}

function queryOf(fields: RangeFields, latest: number): RangeQuery {
  const { bytes, keyStart, keyEnd, endStart, endEnd, revision } = fields;
  return {
    bytes,
    keyStart,
    keyEnd,
    endStart,
    endEnd,
    revision: revision > 0 ? revision : latest,
    limit: readLimit(fields),
    bounds: revisionBounds(fields),
    count: true,
    countOnly: false,
    keysOnly: false,
  };
}
