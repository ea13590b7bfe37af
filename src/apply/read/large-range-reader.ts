/**
 * Ranges of many keys. Apply's thread only names their records, slice by slice; native threads read them from the file,
 * verify them, sort them if they are to, and answer in parts, so that entries and short calls go on meanwhile. What is
 * not in the file yet is copied.
 *
 * Bounds: of each answer `slicesMax` slices are named ahead of what has been read, and `listsMax` answers are under way,
 * since the edge holds each until it is whole.
 */
import type { AuthStore } from "../../state/auth/index.js";
import { ErrAuthOldRevision, ErrFutureRevision, type EtcdErrorClass, type GrpcCode } from "../../proto/errors/index.js";
import {
  newListAnswer,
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

const activeRangesMax = 4;
const slicesMax = 4;

interface LargeRangeReaderOptions extends SliceRefsOptions {
  readonly auth: AuthStore;
  readonly header: HeaderWriter;
  readonly pressure: ReplyPressure;
  /** A turn has something to do. */
  readonly wake: () => void;
  /** The read has been answered with so many bytes, or refused. */
  readonly onEnd: (read: LongRead, bytes: number, rejected: boolean) => void;
}

/** One answer. */
interface LargeRange {
  readonly read: LongRead;
  readonly scan: RangeScan;
  response: LargeRangeResponse;
  /** Of the request; 0: it has none. */
  readonly limit: number;
  compactRevision: number;
  /** Slices that threads have not done with. */
  slices: number;
  bytes: number;
  isStarted: boolean;
  /** All its records have been named. */
  isDispatched: boolean;
  /** What becomes of it once no thread reads for it any more: nobody wants it, or it is refused. */
  ending: "cancelled" | { readonly code: GrpcCode; readonly message: string } | null;
  /** It is to begin anew then. */
  isStale: boolean;
}

export class LargeRangeReader {
  readonly #options: LargeRangeReaderOptions;
  readonly #waiting: LongRead[] = [];
  /** In turn. */
  readonly #active: LargeRange[] = [];
  readonly #idleScans: RangeScan[] = [];
  readonly #slice: SliceRefs;
  readonly #fields = new RangeFields();
  readonly #replies = new ReplyBatchWriter();
  readonly #scratch = new Uint8Array(headerBytesMax);

  constructor(options: LargeRangeReaderOptions) {
    this.#options = options;
    this.#slice = new SliceRefs(options);
  }

  get pending(): number {
    return this.#waiting.length + this.#active.length;
  }
  get hasWork(): boolean {
    const { length } = this.#active;
    const canStart = length < activeRangesMax && this.#options.pressure.canStart(this.#waiting, length);
    return canStart || this.#active.some(canAdvance);
  }

  /** Whether a range of about so many records is better read here. */
  shouldHandle(records: number): boolean {
    return shouldUseReaderThreads(records, this.#options.backend);
  }

  enqueue(read: LongRead): void {
    this.#waiting.push(read);
  }

  /** The caller is gone. */
  cancel(callId: number): void {
    const waiting = this.#waiting.findIndex((read) => read.callId === callId);
    if (waiting !== -1) this.#waiting.splice(waiting, 1);
    const range = this.#active.find(({ read }) => read.callId === callId);
    if (range !== undefined) this.#stop(range, "cancelled");
  }

  /** Names one slice of the list whose turn it is. */
  work(): void {
    this.#activate();
    const at = this.#active.findIndex(canAdvance);
    if (at === -1) return;
    const [range] = this.#active.splice(at, 1);
    this.#active.push(range!);
    this.#advance(range!);
  }

  #activate(): void {
    const { pressure } = this.#options;
    while (this.#active.length < activeRangesMax) {
      const read = pressure.takeNext(this.#waiting, this.#active.length);
      if (read === undefined) return;
      const range: LargeRange = {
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

  /** Leaves the request in `#fields`. */
  #newResponse({ callId, request }: LongRead): LargeRangeResponse {
    this.#fields.read(request, 0, request.length);
    return newListAnswer(callId, orderOf(this.#fields));
  }

  #advance(range: LargeRange): void {
    const { auth, store } = this.#options;
    const { authRevision } = range.read;
    // As in etcd, who may read is not asked again while it reads: it is to come again.
    if (authRevision !== 0 && authRevision !== auth.revision) return this.#stop(range, ErrAuthOldRevision);
    // A compaction was scheduled since, and what is read may be gone: the read begins anew, as if it had come after that.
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

  /** Pins the revision, and begins the answer by its header. */
  #begin(range: LargeRange): EtcdErrorClass | null {
    const { store, header } = this.#options;
    const { request, raftTerm } = range.read;
    const { currentRevision } = store;
    const fields = this.#fields;
    fields.read(request, 0, request.length);
    // A long delete may be under way, in a transaction that can see a revision more.
    if (fields.revision > currentRevision) return ErrFutureRevision;
    const rejection = revisionError(range.scan.start(queryOf(fields, currentRevision)));
    if (rejection !== null) return rejection;
    header.raftTerm = raftTerm;
    this.#slice.records.addFields(this.#scratch, 0, header.write(currentRevision, this.#scratch, 0));
    range.compactRevision = store.compactRevision;
    range.isStarted = true;
    return null;
  }

  /** Names a slice, and has a thread read it. */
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

  /** Ends the list early, or lets it begin anew, once no thread reads for it any more. */
  #stop(range: LargeRange, ending: LargeRange["ending"]): void {
    range.ending = ending ?? range.ending;
    range.response.cancel();
    if (range.slices === 0) this.#settle(range);
  }

  /** No thread reads for the list any more. */
  #settle(range: LargeRange): void {
    const { ending, read } = range;
    if (ending === null && range.isStale) {
      this.#discardParts(range, null);
      Object.assign(range, {
        answer: this.#newResponse(read),
        bytes: 0,
        isBegun: false,
        isNamed: false,
        isStale: false,
      });
      return;
    }
    this.#active.splice(this.#active.indexOf(range), 1);
    this.#idleScans.push(range.scan);
    if (ending === "cancelled") return;
    if (ending !== null) this.#discardParts(range, ending);
    this.#options.onEnd(read, range.bytes, ending !== null);
  }

  /** Takes back the parts of the answer that have left; then the call ends with the error, if there is one. */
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

/** Whether more of it may be named now. */
function canAdvance(range: LargeRange): boolean {
  return range.slices < slicesMax && !range.isDispatched && !range.isStale && range.ending === null;
}

/** The fields of KeyValue that ranges may be sorted by. */
const sortedFields: Readonly<Record<number, number>> = {
  [SortTarget.KEY]: 1,
  [SortTarget.CREATE]: 2,
  [SortTarget.MOD]: 3,
  [SortTarget.VERSION]: 4,
  [SortTarget.VALUE]: 5,
};

/** Null: that in which the store gives the records. */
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
