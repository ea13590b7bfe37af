/**
 * The write-ahead log: segments, checksums, group commit, replay. The files are native/core/src/wal's
 * business; here entries become records and durable tokens become calls.
 *
 * Thread: main calls; writing, syncing and preparing segments happen on threads of Rust's.
 * Invariants: what `onDurable` tells is on disk; damage that is not a torn last batch is refused with its
 * place, and nothing is deleted; an I/O error is final.
 *
 *   const wal = await Wal.open({ dir, segmentBytes, onDurable, onFatal, … });  // or Wal.create(options, metadata)
 *   await wal.replay({ snapshotMark, hardStateRecord, entriesRecord });
 *   wal.append({ batches, hardState, token });                     // onDurable(token) when all up to it is on disk
 *   wal.appendSnapshotMark({ index, term, confState }, token);
 *   wal.release(index);                                            // entries up to it are in the store
 */
export {
  Wal,
  type ReplayVisitor,
  type WalAppend,
  type WalTruncation,
  type WalHandleFactory,
  type WalOptions,
} from "./wal.js";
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
