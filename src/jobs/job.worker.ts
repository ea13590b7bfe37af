/** A worker of the pool: does one job after another, and gives each its port, the store and the way to the edge. */
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import type { MessagePort } from "node:worker_threads";
import { bulkReplyBatch } from "../native/index.js";
import { PinnedReader } from "../storage/backend/index.js";
import { checkSnapshotFile } from "../storage/snap/index.js";
import type { Job } from "./job-pool.js";
import { enterJobThread, Niceness } from "./job-thread.js";
import { RebuildJob } from "./rebuild-job.js";
import { SnapshotsJob } from "./snapshots-job.js";

enterJobThread(Niceness.Normal);

/** Does a job; called by the pool. */
export async function work(job: Job): Promise<void> {
  switch (job.kind) {
    case "check":
      return checkSnapshotFile(job.file, job.position);
    case "rebuild":
      return serve(
        job.port,
        new RebuildJob(job.init, {
          post: (message) => job.port.postMessage(message),
          sleep: (milliseconds) => (milliseconds > 0 ? sleep(milliseconds) : nextTurn()),
        }),
      );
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

/** Gives a job its messages until one has ended it. */
function serve<M>(port: MessagePort, job: { handle(message: M): Promise<boolean> }): Promise<void> {
  return new Promise((resolve, reject) => {
    port.on("message", (message: M) => {
      job.handle(message).then((hasEnded) => {
        if (!hasEnded) return;
        port.close();
        resolve();
      }, reject);
    });
  });
}
