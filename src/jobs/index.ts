/**
 * What is long and rare, done by a pool of threads: snapshots, rebuilds of the store, checks of
 * files. The backup job and each rebuild have a separate thread.
 * The pool is made at the first job, and a thread ends when it has been idle for a while.
 *
 * Thread: main has the pool; apply asks it for rebuilds. A job talks with whoever asked through a port of its own.
 * Invariants: a job that fails, fails alone, unless it had a part of the store in hand: then the member ends. A snapshot
 * is the store at one commit, pinned for a bounded time; its memory is bounded by windows that the client takes; nothing
 * else waits for it. The store in use is whole until another takes its place by one rename.
 *
 *   const jobs = new JobPool({ logger, fatal });
 *   const snapshots = new SnapshotClient({ dbPath, flush, logger, jobs });
 *   if (!snapshots.start(callId)) refuse(callId);               // a job is under way for as long as there are snapshots
 *   await jobs.checkSnapshot(file, { index, term });
 *   await snapshots.stop();
 *   await jobs.close();
 */
export type { BackupInit, BackupRequest, FromBackup, ToBackup } from "./backup-messages.js";
export { JobPool } from "./job-pool.js";
export { OutgoingSnapshot } from "./outgoing-snapshot.js";
export { Passwords } from "./passwords.js";
export { createRebuildStarter } from "./rebuild-client.js";
export type { RebuildInit } from "./rebuild-messages.js";
export { SnapshotClient } from "./snapshot-client.js";
