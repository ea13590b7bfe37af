/**
 * The multi-version key-value store. The key index is in memory, and the records are in the backend's `key` bucket.
 *
 * Thread: the apply thread. The store uses no clock, randomness or timers. Long operations are split into slices with
 * the `yield` function passed in the options.
 *
 * Invariants:
 * - The current revision increases by one for each write transaction that changes something, and in no other way.
 * - The records of a revision are (revision, 0), (revision, 1), and so on, without gaps.
 * - A record never changes once it is written.
 *
 * Usage:
 *
 *   // Write, once per Raft entry.
 *   store.begin(); store.put(…); store.deleteRange(…); store.end();
 *   backend.endEntry(index, term);
 *
 *   // Read one key. `view` then points at a marshaled mvccpb.KeyValue.
 *   store.readKey(bytes, from, to, revision, view);
 *
 *   // Find the records of a range in slices, and read one of them.
 *   for (scan.start(query); !scan.next(found, keysMax); ) …;
 *   store.readRevision(found.modMain(row), found.modSub(row), view);
 *
 * To compact, call `store.compact(revision)` during an entry. Then, between entries, call `beginCompaction`, run the
 * steps of the `Compaction`, and call `endCompaction`.
 */
export { Compaction } from "./compaction.js";
export {
  RevisionStatus,
  type ChangeListener,
  type DeleteSizes,
  type HashResult,
  type HistoryOptions,
  type KeyRange,
  type KeySpan,
  type KeyValueHash,
  type LiveUsage,
  type RangeQuery,
  type RevisionBounds,
  type SliceLimits,
  type TxnChanges,
  type ValueListener,
  type RecordListener,
} from "./contract.js";
export type { MvccStoreOptions } from "./store-options.js";
export { FoundRecords } from "./found-records.js";
export { History } from "./history.js";
export { findHistoryProblems } from "./history-check.js";
export {
  CheckpointWriter,
  IndexCheckpoint,
  type CheckpointFile,
  type CheckpointSource,
  type UnfinishedCheckpoint,
} from "./index-checkpoint.js";
export { cursorItem, KeyIndex, KeyIndexCursor } from "./key-index.js";
export { KeyValueReader } from "./key-value.js";
export { RangeScan } from "./range-scan.js";
export { readRevisions } from "./restore.js";
export { MvccStore, tombstoneBytesOf } from "./store.js";
