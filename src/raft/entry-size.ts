/**
 * Computes the size of entries in raftpb's encoding. etcd uses this size to limit messages and the entries being
 * applied.
 */
import { EntryType, type EntryBatch } from "../platform/base/index.js";
import { sizeVarint } from "../proto/index.js";

/**
 * Returns the encoded size of the entry at position `i` of the batch: term, index, type (unless normal) and data
 * (unless empty).
 */
function entrySize(batch: EntryBatch, i: number): number {
  const length = batch.ends[i]! - (i === 0 ? 0 : batch.ends[i - 1]!);
  const data = length === 0 ? 0 : 1 + sizeVarint(length) + length;
  const type = batch.types[i] === EntryType.Normal ? 0 : 2;
  return 2 + sizeVarint(batch.term) + sizeVarint(batch.firstIndex + i) + type + data;
}

/** Returns the total encoded size of the entries in `batches`. */
export function encodedSize(batches: readonly EntryBatch[]): number {
  let size = 0;
  for (const batch of batches) {
    for (let i = 0; i < batch.count; i++) size += entrySize(batch, i);
  }
  return size;
}

/** Returns the total size of the entries' data alone. The limit on proposals uses this size. */
export function payloadSize(batches: readonly EntryBatch[]): number {
  let size = 0;
  for (const batch of batches) size += batch.bytes.length;
  return size;
}

/** Returns the number of entries in `batches`. */
export function entryCount(batches: readonly EntryBatch[]): number {
  let count = 0;
  for (const batch of batches) count += batch.count;
  return count;
}

/** Admits entries in order until `bytesMax` is used up. The first entry is always admitted, whatever its size. */
export class SizeBudget {
  #bytesLeft = 0;
  #hasAdmittedEntry = false;

  reset(bytesMax: number): void {
    this.#bytesLeft = bytesMax;
    this.#hasAdmittedEntry = false;
  }

  /**
   * Admits the entries from `first` up to at most `last`. Returns the index of the last one that fits, or `first - 1`
   * if none does.
   */
  admitEntries(batch: EntryBatch, first: number, last: number): number {
    if (this.#bytesLeft === Number.POSITIVE_INFINITY) return last;
    for (let index = first; index <= last; index++) {
      const size = entrySize(batch, index - batch.firstIndex);
      if (size > this.#bytesLeft && this.#hasAdmittedEntry) return index - 1;
      this.#bytesLeft -= size;
      this.#hasAdmittedEntry = true;
    }
    return last;
  }
}
