/** Builds entry batches for tests. */
import { EntryBatch, normalEntryTypes } from "../platform/base/index.js";

/** Returns a batch of normal entries with these sizes. */
export function batchOf(term: number, firstIndex: number, sizes: readonly number[]): EntryBatch {
  let end = 0;
  const ends = Uint32Array.from(sizes, (size) => (end += size));
  return new EntryBatch({ term, firstIndex, types: normalEntryTypes(sizes.length), ends, bytes: new Uint8Array(end) });
}
