/**
 * The second step of a read: finds the records of a plan in the key index, in time slices. It applies the filters, the
 * order and the limit, and so knows the whole response and its size before a value is read. Only a sort by value reads
 * records. If it has a limit, the owner may have other threads rule out most of them first (`valueOrder`).
 *
 *   start → step until true → read, or list, each record
 */
import type { FieldOrder } from "../../platform/native/index.js";
import { sizeVarint, SortTarget, writeVarint } from "../../proto/index.js";
import { emptyRecordView, type RecordFetcher, type RecordView } from "../../storage/backend/index.js";
import { FoundRecords, KeyValueReader, type MvccStore, type RangeScan } from "../../storage/mvcc/index.js";
import { Slice, type Sliced } from "../requests/slice.js";
import type { RangePlan } from "./range-plan.js";
import { sortRecords } from "./record-order.js";
import { readSorted } from "./value-excerpts.js";

/** Finding a record in the key index costs this fraction of reading it. */
const keysFoundPerRead = 4;
/** Approximate memory of a finder without records. */
const finderBytes = 2048;
const valueTag = 0x2a;
const moreTag = 0x18;
const countTag = 0x20;
/** Maximum size of the fields that follow the records. */
export const countBytesMax = 11;

export class RangeFinder {
  /** The records of the response, in order, once `step` has returned true. */
  found = new FoundRecords();
  /** Number of those records. */
  length = 0;
  /** Their size in a response, without their leases. Until `step` has returned true, it is a lower bound. */
  bytes = 0;
  revision = 0;
  tag = 0;
  /** Whether the response has the records as they are stored. */
  isVerbatim = true;
  /** Whether the fields `more` and `count` follow the records. */
  hasCount = false;
  isDone = true;
  readonly #store: MvccStore;
  readonly #scan: RangeScan;
  readonly #view = emptyRecordView();
  /** The sort, which starts when the scan is done. */
  #sort: Sliced<void> | null = null;
  /** The sort's copy of the current time slice. A transaction may start a sort that a long read continues. */
  readonly #sortSlice = new Slice();
  #isScanned = false;
  #scannedRecords = 0;
  #sortedLimit = Infinity;
  #partBytes = Infinity;
  #isSortedByValue = false;
  #valueOrder: FieldOrder | null = null;
  /** True if records that the scan has found are left out. */
  #isCut = false;

  constructor(store: MvccStore) {
    this.#store = store;
    this.#scan = store.newRangeScan();
  }

  /** Number of keys in the range. */
  get count(): number {
    return this.#scan.count;
  }
  /** Whether further records match than the response has. */
  get more(): boolean {
    return this.#isCut || this.#scan.more;
  }

  /** Set between the scan and a sort by value that keeps only some of the records. Until the next `step`, they may be narrowed. */
  get valueOrder(): FieldOrder | null {
    return this.#isScanned ? this.#valueOrder : null;
  }

  get memoryBytes(): number {
    return finderBytes + this.found.memoryBytes;
  }

  /** Forgets the records that have been found. */
  clear(): void {
    this.found.clear();
    this.length = this.bytes = 0;
    this.#sort = null;
  }

  /** Starts on a plan, and copies what it needs of it. */
  start(plan: RangePlan): void {
    this.clear();
    this.#scan.start(plan);
    this.revision = plan.revision;
    this.tag = plan.tag;
    this.isVerbatim = !plan.keysOnly;
    this.isDone = this.#isScanned = this.#isCut = false;
    this.#sortedLimit = plan.sortedLimit;
    this.#partBytes = plan.partBytes;
    this.hasCount = plan.hasCount;
    this.#isSortedByValue = plan.sorts && plan.sortTarget === SortTarget.VALUE;
    const mayNarrow = this.#isSortedByValue && plan.sortedLimit < Infinity;
    this.#valueOrder = mayNarrow ? { field: valueTag, isDescending: plan.isDescending, count: plan.sortedLimit } : null;
    this.#sort = plan.sorts ? this.#sorted(plan.sortTarget, plan.isDescending) : null;
  }

  /** Continues for at most the rest of a time slice. Returns true when all records have been found. */
  step(slice: Slice): boolean {
    if (this.isDone) return true;
    if (!this.#isScanned) {
      this.#isScanned = this.#scan.next(this.found, Math.max(1, slice.keys) * keysFoundPerRead);
      slice.keys -= Math.ceil(this.#scan.visited / keysFoundPerRead);
      if (this.#sortedLimit === Infinity) this.#measure();
      if (!this.#isScanned) return false;
      this.#scannedRecords = this.found.length;
      if (this.#valueOrder !== null && this.#scannedRecords > Math.max(this.#sortedLimit, slice.keys)) return false;
    }
    this.#valueOrder = null;
    if (this.#sort === null) return (this.isDone = true);
    this.#sortSlice.reset(slice);
    this.isDone = this.#sort.next().done === true;
    slice.reset(this.#sortSlice);
    return this.isDone;
  }

  /** Replaces the records to sort with some of them, in key order. They must include all that the response needs. */
  narrow(candidates: FoundRecords): void {
    this.found = candidates;
  }

  /** Adds the records that have been found since the last call to the response, as far as they fit in a part. */
  #measure(): void {
    const { found } = this;
    let { length, bytes } = this;
    while (length < found.length && bytes <= this.#partBytes) bytes += found.fieldBytes(length++, this.isVerbatim);
    this.length = length;
    this.bytes = bytes;
    if (length < found.length) this.#isScanned = this.#isCut = true;
  }

  *#sorted(target: number, isDescending: boolean): Sliced<void> {
    const [all, slice] = [this.found, this.#sortSlice];
    if (this.#isCut) return;
    const order = yield* sortRecords(this.#store, all, { target, isDescending, limit: this.#sortedLimit }, slice);
    this.found = new FoundRecords();
    this.length = this.bytes = 0;
    for (const row of order) {
      this.found.addRow(all, row);
      this.#measure();
      if (this.length % keysFoundPerRead === 0 && --slice.keys <= 0) yield;
    }
    this.#isCut = this.length < this.#scannedRecords;
  }

  /** Points the returned view at a record as the response has it, until the next call. Charges the read to `slice`. */
  read(row: number, slice: Slice): RecordView {
    const found = this.found;
    const view = this.#view;
    if (this.#isSortedByValue) readSorted(this.#store, found, row, view);
    else if (this.isVerbatim) this.#store.readRevision(found.modMain(row), found.modSub(row), view);
    else this.#store.readFoundKey(found, row, view);
    slice.keys--;
    slice.bytes -= view.end - view.start;
    // As in etcd, keys that were sorted by value keep their lease.
    if (!this.isVerbatim && this.#isSortedByValue) dropValue(view);
    return view;
  }

  /** Adds a record to the fetcher's list. Charges what this thread does for it to `slice`. */
  list(row: number, fetcher: RecordFetcher, slice: Slice): void {
    if (this.isVerbatim) slice.bytes -= fetcher.addRecord(this.found.modMain(row), this.found.modSub(row));
    else {
      const { bytes, start, end } = this.read(row, slice);
      fetcher.addCopy(bytes, start, end);
    }
  }

  /** Writes the fields that follow the records, if there are any. Returns their end. */
  writeCount(bytes: Uint8Array, at: number): number {
    return this.hasCount ? writeCount(this.more, this.count, bytes, at) : at;
  }
}

/** Writes the fields `more` and `count` of a RangeResponse. Returns their end. */
export function writeCount(more: boolean, count: number, bytes: Uint8Array, at: number): number {
  if (more) {
    bytes[at++] = moreTag;
    bytes[at++] = 1;
  }
  if (count === 0) return at;
  bytes[at++] = countTag;
  return writeVarint(count, bytes, at);
}

const kv = new KeyValueReader();

/** Points the view at a copy of its record that has no value. */
function dropValue(view: RecordView): void {
  kv.readView(view);
  const length = kv.valueEnd - kv.valueStart;
  if (length === 0) return;
  const { bytes, start, end } = view;
  const valueField = kv.valueStart - 1 - sizeVarint(length);
  view.bytes = Buffer.concat([bytes.subarray(start, valueField), bytes.subarray(kv.valueEnd, end)]);
  view.start = 0;
  view.end = view.bytes.length;
}
