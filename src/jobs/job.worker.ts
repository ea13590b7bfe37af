/** A worker of the pool: does one job after another, and gives each its port, the store and the way to the edge. */
import { bulkReplyBatch } from "../platform/native/index.js";
import { PinnedReader } from "../storage/backend/index.js";
import { checkSnapshotFile } from "../storage/snap/index.js";
import type { Job } from "./job-pool.js";
import { enterJobThread, Niceness, serve } from "./job-thread.js";
import { SnapshotsJob } from "./snapshots-job.js";

enterJobThread(Niceness.Normal);

/** Does a job; called by the pool. */
export async function work(job: Job): Promise<void> {
  switch (job.kind) {
    case "check":
      return checkSnapshotFile(job.file, job.position);
    case "snapshots":
      return serve(
        job.port,
        new SnapshotsJob({
          openReader: () => new PinnedReader(job.dbPath),
          reply: bulkReplyBatch,
          // A piece is a buffer of its own, which is handed over.
          post: (message) => job.port.postMessage(message, message.type === "piece" ? [message.bytes.buffer] : []),
          stallMsMax: 60_000,
          transferMsMax: 3_600_000,
          fileStallMsMax: 600_000,
        }),
      );
  }
}
