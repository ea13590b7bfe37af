/**
 * Runs long, infrequent work on worker threads: snapshots, database rebuilds, file checks, password hashing and
 * backups. The backup job and each rebuild have their own thread, and snapshots and file checks share a pool. The
 * pool is created for the first job, and its threads exit when they have been idle for a while. Passwords are hashed
 * on native threads, so that a login never waits for a JavaScript thread to start.
 * For the same reason, a small database is defragmented on the apply thread.
 *
 * Thread: the main thread owns the pool, and the apply thread requests rebuilds from it. A long-running job
 * communicates with its requester through a dedicated message port.
 *
 * Invariants:
 * - A job that fails or cannot start affects nothing else. Only if it dies with the database open does the member exit.
 * - A snapshot is the store at one commit, pinned for a bounded time. Flow control bounds its memory, and nothing else
 *   waits for it.
 * - The database in use stays intact until a single rename replaces it.
 *
 *   const jobs = new JobPool({ logger, fatal });
 *   const snapshots = new SnapshotClient({ dbPath, quotaBytes, flush, logger, jobs });
 *   if (!snapshots.start(callId, call)) reject(callId);         // the job runs while any snapshot is in progress
 *   await jobs.checkSnapshot(file, { index, term });
 *   await snapshots.stop();
 *   await jobs.close();
 */
export type { BackupInit, BackupRequest, FromBackup, OpenedSnapshot, ToBackup } from "./backup-messages.js";
export { JobPool } from "./job-pool.js";
export { OutgoingSnapshot } from "./outgoing-snapshot.js";
export { Passwords } from "./passwords.js";
export { createRebuildStarter } from "./rebuild-client.js";
export type { RebuildInit } from "./rebuild-messages.js";
export { SnapshotClient } from "./snapshot-client.js";
