/**
 * Predicts which stored records a request will read, from the key index alone. The result only guides prefetching, so
 * it may be incomplete or too long: it covers both branches of a transaction.
 */
import {
  CompareFields,
  CompareTarget,
  DeleteRangeFields,
  FieldCursor,
  OpKind,
  OpReader,
  PutFields,
  RangeFields,
  TxnTag,
} from "../../proto/index.js";
import {
  FoundRecords,
  RevisionStatus,
  type KeySpan,
  type MvccStore,
  type RangeScan,
} from "../../storage/mvcc/index.js";

/** A range with more records is left out. Reader threads serve it, or it runs in time slices. */
const rangeRecordsMax = 100;
const keysVisitedMax = 4 * rangeRecordsMax;
/** Further nested transactions are left out after this many comparisons and operations, to bound the time. */
const txnFieldsMax = 384;

export interface PreviousValueWatchers {
  /** Returns whether a change of this key would be sent to a watcher together with the previous value. */
  wantsPrevious(bytes: Uint8Array, keyStart: number, keyEnd: number): boolean;
}

export class RecordsToRead {
  /** The records added since `clear`, each as its main and its sub revision. */
  readonly revisions: number[] = [];
  readonly #store: MvccStore;
  readonly #watchers: PreviousValueWatchers;
  readonly #scan: RangeScan;
  readonly #found = new FoundRecords();
  readonly #cursor = new FieldCursor();
  readonly #op = new OpReader();
  readonly #range = new RangeFields();
  readonly #put = new PutFields();
  readonly #delete = new DeleteRangeFields();
  readonly #compare = new CompareFields();
  /** The start and end of each nested transaction of the current request. */
  readonly #nested: number[] = [];

  constructor(store: MvccStore, watchers: PreviousValueWatchers) {
    this.#store = store;
    this.#watchers = watchers;
    this.#scan = store.newRangeScan();
  }

  clear(): void {
    this.revisions.length = 0;
  }

  /** Adds the records of the request in `bytes[start, end)`. `responds` says whether this member builds its response. */
  add(kind: OpKind, bytes: Uint8Array, start: number, end: number, responds: boolean): void {
    if (kind === OpKind.Txn) this.#addTxn(bytes, start, end, responds);
    else if (kind === OpKind.Put) {
      const put = this.#put;
      put.read(bytes, start, end);
      if (put.needsPrevious || this.#watchers.wantsPrevious(bytes, put.keyStart, put.keyEnd)) this.#addKey(put, 0);
    } else if (kind === OpKind.DeleteRange) {
      const range = this.#delete;
      range.read(bytes, start, end);
      if ((responds && range.prevKv) || this.#watchers.wantsPrevious(bytes, range.keyStart, range.keyEnd))
        this.#addRange(range, 0, 0);
    } else if (kind === OpKind.Range && responds) {
      const range = this.#range;
      range.read(bytes, start, end);
      if (!range.countOnly && !range.keysOnly) this.#addRange(range, range.revision, range.limit);
    }
  }

  #addTxn(bytes: Uint8Array, start: number, end: number, responds: boolean): void {
    const nested = this.#nested;
    nested.length = 0;
    let fields = this.#addTxnLevel(bytes, start, end, responds);
    for (let at = 0; at < nested.length && fields < txnFieldsMax; at += 2)
      fields += this.#addTxnLevel(bytes, nested[at]!, nested[at + 1]!, responds);
  }

  /** Adds the records of a transaction, without those of its nested ones. Returns the number of its fields. */
  #addTxnLevel(bytes: Uint8Array, start: number, end: number, responds: boolean): number {
    const [cursor, compare, op] = [this.#cursor, this.#compare, this.#op];
    let fields = 0;
    for (cursor.reset(bytes, start, end); cursor.next(); fields++) {
      if (cursor.tag === TxnTag.Compare) {
        compare.read(bytes, cursor.start, cursor.end);
        const isIndexed = compare.target !== CompareTarget.VALUE && compare.target !== CompareTarget.LEASE;
        if (!isIndexed) this.#addRange(compare, 0, 0);
      } else if (cursor.tag === TxnTag.Success || cursor.tag === TxnTag.Failure) {
        op.read(bytes, cursor.start, cursor.end);
        if (op.kind === OpKind.Txn) this.#nested.push(op.start, op.end);
        else this.add(op.kind, bytes, op.start, op.end, responds);
      }
    }
    return fields;
  }

  #addRange(range: KeySpan, revision: number, requestedLimit: number): void {
    const { bytes, keyStart, keyEnd, endStart, endEnd } = range;
    if (this.#store.checkRevision(revision) !== RevisionStatus.Ok) return;
    if (endStart === endEnd) return this.#addKey(range, revision);
    const limit = Math.min(requestedLimit > 0 ? requestedLimit : Infinity, rangeRecordsMax + 1);
    const found = this.#found;
    found.clear();
    this.#scan.start({ bytes, keyStart, keyEnd, endStart, endEnd, revision, limit, count: false, countOnly: false });
    if (!this.#scan.next(found, keysVisitedMax) || found.length > rangeRecordsMax) return;
    for (let row = 0; row < found.length; row++) this.revisions.push(found.modMain(row), found.modSub(row));
  }

  #addKey({ bytes, keyStart, keyEnd }: Pick<KeySpan, "bytes" | "keyStart" | "keyEnd">, revision: number): void {
    const store = this.#store;
    if (!store.findKey(bytes, keyStart, keyEnd, revision)) return;
    const { foundModRevision: main, foundModSub: sub } = store;
    // A guarded update names its key in both branches.
    if (this.revisions.at(-2) !== main || this.revisions.at(-1) !== sub) this.revisions.push(main, sub);
  }
}
