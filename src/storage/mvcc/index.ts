/**
 * Revisions of keys: the index in memory, records in the backend's `key` bucket.
 *
 * Thread: apply. Pure: no clock, chance or timer; long work is cut by a passed `yield`.
 * Invariants: the current revision grows by one with every write transaction that changed something
 * and by nothing else; the records of a revision are (revision, 0), (revision, 1), … without a gap;
 * a record, once written, never changes.
 *
 * Writing (per entry):  store.begin(); store.put(…) / store.deleteRange(…) / reads; store.end();
 *                       then backend.endEntry(index, term), exactly once an entry.
 * Reading one key:      store.readKey(bytes, from, to, revision, view) → a marshalled mvccpb.KeyValue in place.
 * Reading a range:      scan.start(query) → status; scan.next(sink, limits) in slices until it returns true;
 *                       one that is suspended when a compaction above its revision is scheduled must not go on.
 * Compacting:           store.compact(revision) in an entry; beginCompaction → its steps → endCompaction between entries.
 */
export { Compaction, CompactionStep } from "./compaction.js";
export {
  RevisionStatus,
  type ChangeListener,
  type HashResult,
  type HistoryOptions,
  type KeyValueHash,
  type LiveUsage,
  type RangeQuery,
  type RangeSink,
  type RevisionBounds,
  type SliceLimits,
  type TxnChanges,
  type ValueListener,
} from "./contract.js";
export type { MvccStoreOptions } from "./store-options.js";
export { History } from "./history.js";
export { findHistoryProblems } from "./history-check.js";
export { CheckpointWriter, IndexCheckpoint, removeCheckpoint } from "./index-checkpoint.js";
export { cursorItem, KeyIndex, KeyIndexCursor } from "./key-index.js";
export { KeyValueReader } from "./key-value.js";
export { RangeScan } from "./range-scan.js";
export { MvccStore } from "./store.js";
