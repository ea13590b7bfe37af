/**
 * The write-ahead log (WAL), with segments, checksums, group commit and replay. `native/core/src/wal` manages the
 * files. This module encodes entries as records, and turns durable tokens into callbacks.
 *
 * Thread: called from the main thread. Writing, syncing and preparing segments happen on Rust threads.
 *
 * Invariants: everything reported by `onDurable` is on disk. Any corruption other than a torn last batch is rejected
 * with its location, and nothing is deleted. An I/O error is fatal.
 *
 *   const wal = await Wal.open({ dir, segmentBytes, onDurable, onFatal });  // or Wal.create(options, metadata)
 *   await wal.replay({ snapshotMark, hardStateRecord, entriesRecord });
 *   wal.append({ batches, hardState, token });      // calls onDurable once everything up to the token is on disk
 *   wal.appendSnapshotMark({ index, term, confState }, token + 1);
 *   wal.release(index);                             // entries up to the index are now in the store
 */
export {
  Wal,
  type ReplayVisitor,
  type WalAppend,
  type WalTruncation,
  type WalHandleFactory,
  type WalOptions,
} from "./wal.js";
export { countSegments } from "./segments.js";
export { type WalStats } from "./stats.js";
export {
  walBuckets,
  WalAbsentError,
  WalCorruptError,
  WalError,
  WalExistsError,
  WalInvalidError,
  WalLockedError,
} from "../../platform/native/index.js";
