/** Entry point of a rebuild's thread. The thread exits when the rebuild has ended. */
import { parentPort } from "node:worker_threads";
import type { Flagged, RebuildTask } from "./job-pool.js";
import { enterJobThread, Niceness } from "./job-thread.js";
import { serveRebuild } from "./rebuild-job.js";
import { beginJob } from "./start-flag.js";

enterJobThread(Niceness.Normal);

parentPort!.once("message", ({ init, port, startFlag }: Flagged<RebuildTask>) => {
  beginJob(startFlag);
  serveRebuild(init, port);
});
