/**
 * Continuous backup: periodic snapshots and the Raft log between them, stored in a directory or an S3-compatible store.
 * Any revision or time since the oldest retained snapshot can be restored.
 *
 * Thread: a job thread on the leader (`jobs/backup.worker.ts`). etcdutl reads the stored files.
 *
 * Invariants:
 * - A file appears atomically, and is verified by reading it back.
 * - A member modifies only a history that it has proven to be a prefix of its own Raft log.
 * - Files are ordered by Raft index and expired by monotonic clocks.
 * - A restore produces exactly the requested state, or fails.
 *
 *   const store = openBackupStore("s3://bucket/prefix", { environment });
 *   const job = new BackupJob({ store, source, intervalMs, retentionMs, … });
 *   await job.run();                                              // until job.stop()
 *   const history = currentHistory(await readHistories(store), {});
 *   await restoreState({ store, history, target: { revision }, builder, … });
 */
export { Backlog } from "./backlog.js";
export { BackupError } from "./backup-error.js";
export {
  BackupJob,
  type BackupConflict,
  type BackupFileProblem,
  type BackupSource,
  type BackupState,
  type SnapshotStream,
} from "./backup-job.js";
export type { BackupStore, StoreOptions } from "./backup-store.js";
export { openBackupStore } from "./open-store.js";
export { revisionOf } from "./snapshot-content.js";
export {
  coverageText,
  endOf,
  historyIdBytes,
  isHeadLost,
  rangesOf,
  renamedDirectoriesOf,
  historyNamePattern,
  timeText,
  type History,
  type RevisionGap,
} from "./catalog.js";
export { readHistories } from "./read-histories.js";
export { decodeCheckedJson, encodeCheckedJson } from "./checked-json.js";
export type { Point } from "./head.js";
export { IsolatedStore } from "./isolated-store.js";
export { plaintextOf } from "./age-stream.js";
export { readKeyFile, type BackupKey } from "./key-file.js";
export { hasRequest, lastRequestIn, Lineage, noRequest, type EntryDigest, type Segment } from "./lineage.js";
export {
  checkTimeIsUnambiguous,
  chooseHistory,
  restoreState,
  type RestoreTarget,
  type StateBuilder,
} from "./restore.js";
export {
  currentHistory,
  historiesBefore,
  isSuperseded,
  supersede,
  supersededText,
  type RestoreIdentity,
} from "./superseding.js";
export { verifyHistory } from "./verify.js";
export { batchesBetween, encodeBatches, readBatches, type EntriesPart, type TimedBatch } from "./log-file.js";
