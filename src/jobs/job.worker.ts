/**
 * Entry point of a pool thread. Runs one job at a time, and connects the snapshot job to its port, the database and the
 * edge.
 */
import { bulkReplyBatch } from "../platform/native/index.js";
import { PinnedReader } from "../storage/backend/index.js";
import { checkSnapshotFile } from "../storage/snap/index.js";
import type { Flagged, Job } from "./job-pool.js";
import { enterJobThread, Niceness, serve } from "./job-thread.js";
import { SnapshotsJob } from "./snapshots-job.js";
import { beginJob } from "./start-flag.js";

enterJobThread(Niceness.Normal);

/** Runs a job. Called by the pool. */
export async function work(job: Flagged<Job>): Promise<number | void> {
  beginJob(job.startFlag);
  switch (job.kind) {
    case "check":
      return checkSnapshotFile(job.file, job.position, job.freeBytes);
    case "snapshots":
      return serve(
        job.port,
        new SnapshotsJob({
          openReader: (readOnly) => new PinnedReader(job.dbPath, readOnly),
          reply: bulkReplyBatch,
          // Each chunk has its own buffer, so it is transferred instead of copied.
          post: (message) => job.port.postMessage(message, message.type === "piece" ? [message.bytes.buffer] : []),
          stallMsMax: 60_000,
          transferMsMax: 3_600_000,
          transferMsPerGiB: 600_000,
          fileStallMsMax: 600_000,
        }),
      );
  }
}
