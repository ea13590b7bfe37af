/**
 * Compares values that may not fit in memory together. Each is read once, and compared with one of them, the reference.
 * Only the point at which it departs from the reference is kept, and an excerpt that starts there. A prefix that all
 * values share therefore takes no memory.
 */
import { SeededPrng } from "../../platform/base/index.js";
import { emptyRecordView, type RecordView } from "../../storage/backend/index.js";
import { KeyValueReader, type FoundRecords, type MvccStore } from "../../storage/mvcc/index.js";
import type { Slice, Sliced } from "../requests/slice.js";

/** A comparison costs this fraction of reading a record, and likewise per byte. */
export const comparisonsPerRead = 16;
/** Size from which a value is prefetched. Otherwise, each of its pages that is not cached needs a read of its own. */
const prefetchedBytesMin = 64 << 10;
/** Number of bytes that one native comparison covers. */
const blockBytes = 1024;

/** Both members are indexed by the position in the list of rows. */
interface Excerpts {
  /** Returns 0 for equal values, and for those whose excerpts are equal and cut. */
  readonly compare: (a: number, b: number) => number;
  /** 1 if the value continues after its excerpt. The reference never does. */
  readonly isCut: Uint8Array;
}

const [view, kv] = [emptyRecordView(), new KeyValueReader()];

/** Reads a record that is sorted by value. No prefetch has covered it, because a sort reads more than it returns. */
export function readSorted(store: MvccStore, found: FoundRecords, row: number, into: RecordView): void {
  const [main, sub] = [found.modMain(row), found.modSub(row)];
  if (found.valueBytes(row) >= prefetchedBytesMin) store.prefetchRevision(main, sub);
  store.readRevision(main, sub, into);
}

/** The result is valid until the next read of the store. */
function readValue(store: MvccStore, found: FoundRecords, row: number, slice: Slice): Uint8Array {
  readSorted(store, found, row, view);
  kv.readView(view);
  slice.keys--;
  slice.bytes -= view.end - view.start;
  return view.bytes.subarray(kv.valueStart, kv.valueEnd);
}

function commonPrefixBytes(a: Buffer, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  let at = 0;
  while (at + blockBytes <= length && a.compare(b, at, at + blockBytes, at, at + blockBytes) === 0) at += blockBytes;
  while (at < length && a[at] === b[at]) at++;
  return at;
}

/** Reads the values of some rows of `found`. Their excerpts together take at most `heldBytesMax`. */
export function* readExcerpts(
  store: MvccStore,
  found: FoundRecords,
  rows: Uint32Array,
  slice: Slice,
  heldBytesMax: number,
): Sliced<Excerpts> {
  const count = rows.length;
  const excerptBytes = Math.floor(heldBytesMax / count);
  let heldBytes = 0;
  for (let at = 0; at < count; at++) {
    heldBytes += Math.min(excerptBytes, found.valueBytes(rows[at]!));
    if (at % comparisonsPerRead === 0 && --slice.keys <= 0) yield;
  }
  const held = Buffer.allocUnsafe(heldBytes);
  const [starts, isCut] = [new Uint32Array(count + 1), new Uint8Array(count)];
  /** The signed distance of each value from the reference: the earlier it departs, the greater. */
  const distances = new Int32Array(count);
  // With a fixed position, regular data could keep most values in one group for round after round.
  const referenceRow = rows[new SeededPrng(count + rows[0]!).below(count)]!;
  const reference = Buffer.from(readValue(store, found, referenceRow, slice));
  for (let at = 0; at < count; at++) {
    if (slice.isUsedUp) yield;
    const value = readValue(store, found, rows[at]!, slice);
    const common = commonPrefixBytes(reference, value);
    distances[at] = Math.sign((value[common] ?? -1) - (reference[common] ?? -1)) * (reference.length + 1 - common);
    const excerpt = value.subarray(common, common + excerptBytes);
    held.set(excerpt, starts[at]);
    starts[at + 1] = starts[at]! + excerpt.length;
    isCut[at] = Number(common + excerpt.length < value.length);
  }
  const compare = (a: number, b: number): number => {
    if (distances[a] !== distances[b]) return distances[a]! - distances[b]!;
    slice.bytes -= Math.floor((starts[a + 1]! - starts[a]!) / comparisonsPerRead);
    return held.compare(held, starts[b], starts[b + 1], starts[a], starts[a + 1]) || isCut[a]! - isCut[b]!;
  };
  return { compare, isCut };
}
