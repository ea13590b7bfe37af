/**
 * Backups that the server makes by itself: now and then a snapshot, and between them the log, in a folder or an
 * S3-compatible store. Any revision and any time since the first snapshot that is kept can be restored.
 *
 * Thread: the job of a leader (`jobs/backup.worker.ts`); tools read what it has stored.
 * Invariants: the store's content is the only truth, a member remembers nothing of it; a file is there as a whole or not
 * at all, and was read back; a series of files has no gap: what could leave one begins another series with a snapshot.
 *
 *   const store = openBackupStore("s3://bucket/prefix", { environment });
 *   const job = new BackupJob({ store, source, intervalMs, retentionMs, … });
 *   await job.run();                                              // until job.stop()
 *   const plan = planRestore(readCatalog(await store.list()), { revision });
 *   for await (const { log, bytes } of storedLog(store, plan)) …
 */
export { BackupError } from "./backup-error.js";
export { BackupJob, type BackupSource, type BackupState, type SnapshotStream } from "./backup-job.js";
export { openBackupStore, type BackupStore, type StoreOptions } from "./backup-store.js";
export {
  planRestore,
  rangesOf,
  readCatalog,
  timeText,
  type Point,
  type RestorePlan,
  type RestoreTarget,
  type Series,
  type StoredLog,
} from "./catalog.js";
export { IsolatedStore } from "./isolated-store.js";
export { isEncrypted, plaintextOf, signatureBytes } from "./age-stream.js";
export { readKeyFile, type BackupKey } from "./key-file.js";
export { BackupKeyError } from "./store-errors.js";
export { storedLog } from "./stored-log.js";
export { encodeBatches, readBatches, type EntriesPart, type TimedBatch } from "./log-file.js";
