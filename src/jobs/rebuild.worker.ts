/** Entry point of a rebuild's thread. The thread exits when the rebuild has ended. */
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { workerData } from "node:worker_threads";
import type { RebuildTask } from "./job-pool.js";
import { enterJobThread, Niceness, serve } from "./job-thread.js";
import { RebuildJob } from "./rebuild-job.js";

enterJobThread(Niceness.Normal);

const { init, port } = workerData as RebuildTask;
const job = new RebuildJob(init, {
  post: (message) => port.postMessage(message),
  sleep: (milliseconds) => (milliseconds > 0 ? sleep(milliseconds) : nextTurn()),
});
// A rejection is unhandled, and reaches the main thread as the worker's error.
void serve(port, job);
