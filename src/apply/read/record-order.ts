/**
 * Sorts found records, in time slices. The sort is stable, so ties stay in key order.
 *
 * All orders but that by value come from the key index. For that one, the start of each value is held in memory, as
 * much as `valueBytesMax` allows, and two records are read again only if those bytes are equal.
 */
import { bufferBytes } from "../../platform/base/index.js";
import { SortTarget } from "../../proto/index.js";
import { emptyRecordView } from "../../storage/backend/index.js";
import { KeyValueReader, type FoundRecords, type MvccStore } from "../../storage/mvcc/index.js";
import type { Slice, Sliced } from "../requests/slice.js";

const valueBytesMax = bufferBytes("sortedValues");
/** A comparison costs this fraction of reading a record, and likewise per byte. */
const comparisonsPerRead = 16;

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
  { target, isDescending, limit }: RecordOrder,
  slice: Slice,
  heldBytesMax = valueBytesMax,
): Sliced<Uint32Array> {
  const ascending =
    target === SortTarget.VALUE ? yield* byValue(store, found, heldBytesMax, slice) : byIndex(found, target);
  return yield* mergeSort(found.length, limit, isDescending ? (a, b) => ascending(b, a) : ascending, slice);
}

function byIndex(found: FoundRecords, target: number): Compare {
  if (target === SortTarget.VERSION) return (a, b) => found.version(a) - found.version(b);
  if (target === SortTarget.CREATE) return (a, b) => found.createMain(a) - found.createMain(b);
  if (target === SortTarget.MOD) return (a, b) => found.modMain(a) - found.modMain(b);
  // The records were found in key order.
  return (a, b) => a - b;
}

function* byValue(store: MvccStore, found: FoundRecords, heldBytesMax: number, slice: Slice): Sliced<Compare> {
  const [view, kv] = [emptyRecordView(), new KeyValueReader()];
  /** The result is valid until the next read of the store. */
  const valueOf = (row: number): Uint8Array => {
    store.readRevision(found.modMain(row), found.modSub(row), view);
    kv.readView(view);
    slice.keys--;
    slice.bytes -= view.end - view.start;
    return view.bytes.subarray(kv.valueStart, kv.valueEnd);
  };
  const prefixBytes = Math.floor(heldBytesMax / found.length);
  const starts = new Uint32Array(found.length + 1);
  for (let row = 0; row < found.length; row++) {
    starts[row + 1] = starts[row]! + Math.min(prefixBytes, found.valueBytes(row));
    if (row % comparisonsPerRead === 0 && --slice.keys <= 0) yield;
  }
  const held = Buffer.allocUnsafe(starts[found.length]!);
  for (let row = 0; row < found.length; row++) {
    held.set(valueOf(row).subarray(0, prefixBytes), starts[row]);
    if (slice.isUsedUp) yield;
  }
  return (a, b) => {
    const order = held.compare(held, starts[b], starts[b + 1], starts[a], starts[a + 1]);
    const shorter = Math.min(found.valueBytes(a), found.valueBytes(b));
    slice.bytes -= Math.floor(Math.min(shorter, prefixBytes) / comparisonsPerRead);
    if (order !== 0) return order;
    if (shorter <= prefixBytes) return found.valueBytes(a) - found.valueBytes(b);
    return Buffer.compare(Buffer.from(valueOf(a)), valueOf(b));
  };
}

/** Merges runs of doubling length, and keeps only the first `limit` rows of each. */
function* mergeSort(count: number, limit: number, compare: Compare, slice: Slice): Sliced<Uint32Array> {
  let [from, to] = [new Uint32Array(count), new Uint32Array(count)];
  for (let row = 0; row < count; row++) from[row] = row;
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
