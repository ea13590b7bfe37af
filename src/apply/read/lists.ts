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
import { newListAnswer, ReplyBatchWriter, type ListAnswer, type ListOrder } from "../../platform/native/index.js";
import { RangeFields, SortOrder, SortTarget, writeVarint } from "../../proto/index.js";
import type { RangeQuery, RangeScan } from "../../storage/mvcc/index.js";
import { refusalOf, responseBytesMax, tooLargeError } from "../requests/refusals.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";
import { isForThreads, NamedSlice, type NamedSliceOptions } from "./named-slice.js";
import { hasMore, readLimit, revisionBounds } from "./range-reader.js";
import type { LongRead } from "./read-call.js";
import type { ReplyPressure } from "./reply-pressure.js";

const listsMax = 4;
const slicesMax = 4;

interface ListsOptions extends NamedSliceOptions {
  readonly auth: AuthStore;
  readonly header: HeaderWriter;
  readonly pressure: ReplyPressure;
  /** A turn has something to do. */
  readonly wake: () => void;
  /** The read has been answered with so many bytes, or refused. */
  readonly onEnd: (read: LongRead, bytes: number, refused: boolean) => void;
}

/** One answer. */
interface List {
  readonly read: LongRead;
  readonly scan: RangeScan;
  answer: ListAnswer;
  /** Of the request; 0: it has none. */
  readonly limit: number;
  compactRevision: number;
  /** Slices that threads have not done with. */
  slices: number;
  bytes: number;
  isBegun: boolean;
  /** All its records have been named. */
  isNamed: boolean;
  /** What becomes of it once no thread reads for it any more: nobody wants it, or it is refused. */
  ending: "cancelled" | { readonly code: GrpcCode; readonly message: string } | null;
  /** It is to begin anew then. */
  isStale: boolean;
}

export class Lists {
  readonly #options: ListsOptions;
  readonly #waiting: LongRead[] = [];
  /** In turn. */
  readonly #active: List[] = [];
  readonly #idleScans: RangeScan[] = [];
  readonly #slice: NamedSlice;
  readonly #fields = new RangeFields();
  readonly #replies = new ReplyBatchWriter();
  readonly #scratch = new Uint8Array(headerBytesMax);

  constructor(options: ListsOptions) {
    this.#options = options;
    this.#slice = new NamedSlice(options);
  }

  get pending(): number {
    return this.#waiting.length + this.#active.length;
  }
  get hasWork(): boolean {
    const { length } = this.#active;
    const mayBegin = length < listsMax && this.#options.pressure.mayBegin(this.#waiting, length);
    return mayBegin || this.#active.some(mayGoOn);
  }

  /** Whether a range of about so many records is better read here. */
  wants(records: number): boolean {
    return isForThreads(records, this.#options.backend);
  }

  ask(read: LongRead): void {
    this.#waiting.push(read);
  }

  /** The caller is gone. */
  cancel(callId: number): void {
    const waiting = this.#waiting.findIndex((read) => read.callId === callId);
    if (waiting !== -1) this.#waiting.splice(waiting, 1);
    const list = this.#active.find(({ read }) => read.callId === callId);
    if (list !== undefined) this.#stop(list, "cancelled");
  }

  /** Names one slice of the list whose turn it is. */
  work(): void {
    this.#activate();
    const at = this.#active.findIndex(mayGoOn);
    if (at === -1) return;
    const [list] = this.#active.splice(at, 1);
    this.#active.push(list!);
    this.#goOn(list!);
  }

  #activate(): void {
    const { pressure } = this.#options;
    while (this.#active.length < listsMax) {
      const read = pressure.takeNext(this.#waiting, this.#active.length);
      if (read === undefined) return;
      const list: List = {
        read,
        scan: this.#idleScans.pop() ?? this.#options.store.newRangeScan(),
        answer: this.#newAnswer(read),
        limit: Math.max(0, this.#fields.limit),
        compactRevision: 0,
        slices: 0,
        bytes: 0,
        isBegun: false,
        isNamed: false,
        ending: null,
        isStale: false,
      };
      this.#active.push(list);
    }
  }

  /** Leaves the request in `#fields`. */
  #newAnswer({ callId, request }: LongRead): ListAnswer {
    this.#fields.read(request, 0, request.length);
    return newListAnswer(callId, orderOf(this.#fields));
  }

  #goOn(list: List): void {
    const { auth, store } = this.#options;
    const { authRevision } = list.read;
    // As in etcd, who may read is not asked again while it reads: it is to come again.
    if (authRevision !== 0 && authRevision !== auth.revision) return this.#stop(list, ErrAuthOldRevision);
    // A compaction was scheduled since, and what is read may be gone: the read begins anew, as if it had come after that.
    if (list.isBegun && store.compactRevision !== list.compactRevision && list.scan.revision < store.compactRevision) {
      list.isStale = true;
      return this.#stop(list, null);
    }
    this.#slice.records.clear();
    if (!list.isBegun) {
      const refusal = this.#begin(list);
      if (refusal !== null) return this.#stop(list, refusal);
    }
    this.#name(list);
  }

  /** Pins the revision, and begins the answer by its header. */
  #begin(list: List): EtcdErrorClass | null {
    const { store, header } = this.#options;
    const { request, raftTerm } = list.read;
    const { currentRevision } = store;
    const fields = this.#fields;
    fields.read(request, 0, request.length);
    // A long delete may be under way, in a transaction that can see a revision more.
    if (fields.revision > currentRevision) return ErrFutureRevision;
    const refusal = refusalOf(list.scan.start(queryOf(fields, currentRevision)));
    if (refusal !== null) return refusal;
    header.raftTerm = raftTerm;
    this.#slice.records.fields(this.#scratch, 0, header.write(currentRevision, this.#scratch, 0));
    list.compactRevision = store.compactRevision;
    list.isBegun = true;
    return null;
  }

  /** Names a slice, and has a thread read it. */
  #name(list: List): void {
    const slice = this.#slice;
    list.isNamed = slice.name(list.scan);
    if (list.isNamed) this.#putTail(list);
    if (slice.records.isEmpty && !list.isNamed) return slice.drop();
    list.slices++;
    slice.give(
      (state, onEnd) => this.#options.backend.reads!.slice(list.answer, state, slice.records, list.isNamed, onEnd),
      (bytes) => this.#wasRead(list, bytes),
    );
  }

  #putTail({ limit, scan }: List): void {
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
    this.#slice.records.fields(bytes, 0, at);
  }

  #wasRead(list: List, bytes: number): void {
    list.slices--;
    list.bytes += bytes;
    if (bytes === Infinity) list.ending = tooLargeError(responseBytesMax + 1);
    if (list.slices === 0 && (list.isNamed || list.isStale || list.ending !== null)) this.#settle(list);
    this.#options.wake();
  }

  /** Ends the list early, or lets it begin anew, once no thread reads for it any more. */
  #stop(list: List, ending: List["ending"]): void {
    list.ending = ending ?? list.ending;
    list.answer.forsake();
    if (list.slices === 0) this.#settle(list);
  }

  /** No thread reads for the list any more. */
  #settle(list: List): void {
    const { ending, read } = list;
    if (ending === null && list.isStale) {
      this.#send(list, null);
      Object.assign(list, {
        answer: this.#newAnswer(read),
        bytes: 0,
        isBegun: false,
        isNamed: false,
        isStale: false,
      });
      return;
    }
    this.#active.splice(this.#active.indexOf(list), 1);
    this.#idleScans.push(list.scan);
    if (ending === "cancelled") return;
    if (ending !== null) this.#send(list, ending);
    this.#options.onEnd(read, list.bytes, ending !== null);
  }

  /** Takes back the parts of the answer that have left; then the call ends with the error, if there is one. */
  #send({ answer, read }: List, error: { readonly code: GrpcCode; readonly message: string } | null): void {
    const { callId } = read;
    const replies = this.#replies;
    replies.dropParts(callId);
    if (error !== null) replies.status(callId, error.code, error.message);
    answer.reply(replies.bytes, replies.length);
    replies.clear();
  }
}

/** Whether more of it may be named now. */
function mayGoOn(list: List): boolean {
  return list.slices < slicesMax && !list.isNamed && !list.isStale && list.ending === null;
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
