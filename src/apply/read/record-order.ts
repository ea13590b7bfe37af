/**
 * Sorts found records, in time slices. The sort is stable, so ties stay in key order.
 *
 * All orders but that by value come from the key index. That one compares excerpts of the values. Each group of records
 * that the excerpts cannot tell apart is then read again, and sorted in the same way.
 */
import { bufferBytes } from "../../platform/base/index.js";
import { SortTarget } from "../../proto/index.js";
import type { FoundRecords, MvccStore } from "../../storage/mvcc/index.js";
import type { Slice, Sliced } from "../requests/slice.js";
import { comparisonsPerRead, readExcerpts } from "./value-excerpts.js";

const valueBytesMax = bufferBytes("sortedValues");

interface RecordOrder {
  /** A `SortTarget`. */
  readonly target: number;
  readonly isDescending: boolean;
  readonly limit: number;
}

/** Compares two rows. */
type Compare = (a: number, b: number) => number;

/** Returns the first `limit` rows of `found` in the given order. */
export function* sortRecords(
  store: MvccStore,
  found: FoundRecords,
  order: RecordOrder,
  slice: Slice,
  heldBytesMax = valueBytesMax,
): Sliced<Uint32Array> {
  const { target, isDescending, limit } = order;
  if (target === SortTarget.VALUE) return yield* sortByValue(store, found, order, slice, heldBytesMax);
  return yield* mergeSort(found.length, limit, directed(byIndex(found, target), isDescending), slice);
}

const directed = (ascending: Compare, isDescending: boolean): Compare =>
  isDescending ? (a, b) => ascending(b, a) : ascending;

function ascendingRows(count: number): Uint32Array {
  const rows = new Uint32Array(count);
  for (let row = 0; row < count; row++) rows[row] = row;
  return rows;
}

function byIndex(found: FoundRecords, target: number): Compare {
  if (target === SortTarget.VERSION) return (a, b) => found.version(a) - found.version(b);
  if (target === SortTarget.CREATE) return (a, b) => found.createMain(a) - found.createMain(b);
  if (target === SortTarget.MOD) return (a, b) => found.modMain(a) - found.modMain(b);
  // The records were found in key order.
  return (a, b) => a - b;
}

function* sortByValue(
  store: MvccStore,
  found: FoundRecords,
  { isDescending, limit }: RecordOrder,
  slice: Slice,
  heldBytesMax: number,
): Sliced<Uint32Array> {
  const rows = ascendingRows(found.length);
  /** The parts of `rows` whose order is not known yet. */
  const groups = rows.length > 1 ? [{ start: 0, end: rows.length }] : [];
  for (let group; (group = groups.pop()) !== undefined;) {
    const { start, end } = group;
    const unsorted = rows.slice(start, end);
    const { compare, isCut } = yield* readExcerpts(store, found, unsorted, slice, heldBytesMax);
    // A group that the limit divides must stay whole.
    const wanted = isCut.includes(1) ? Infinity : limit - start;
    const order = yield* mergeSort(unsorted.length, wanted, directed(compare, isDescending), slice);
    for (let at = 0, first = 0; at < order.length; at++) {
      const [position, next] = [order[at]!, order[at + 1]];
      rows[start + at] = unsorted[position]!;
      if (at % comparisonsPerRead === 0) slice.keys--;
      if (slice.isUsedUp) yield;
      if (next !== undefined && isCut[position] === 1 && compare(position, next) === 0) continue;
      if (at > first && start + first < limit) groups.push({ start: start + first, end: start + at + 1 });
      first = at + 1;
    }
  }
  return rows.subarray(0, Math.min(rows.length, limit));
}

/** Merges runs of doubling length, and keeps only the first `limit` rows of each. */
function* mergeSort(count: number, limit: number, compare: Compare, slice: Slice): Sliced<Uint32Array> {
  let [from, to]: [Uint32Array, Uint32Array] = [ascendingRows(count), new Uint32Array(count)];
  for (let width = 1; width < count; width *= 2, [from, to] = [to, from]) {
    for (let low = 0; low < count; low += 2 * width) {
      const [middle, high] = [Math.min(low + width, count), Math.min(low + 2 * width, count)];
      const end = Math.min(high, low + limit);
      for (let at = low, a = low, b = middle; at < end; at++) {
        const takesFirst = b === high || (a < middle && compare(from[a]!, from[b]!) <= 0);
        to[at] = takesFirst ? from[a++]! : from[b++]!;
        if ((at - low) % comparisonsPerRead === 0) slice.keys--;
        if (slice.isUsedUp) yield;
      }
    }
  }
  return from.subarray(0, Math.min(count, limit));
}
