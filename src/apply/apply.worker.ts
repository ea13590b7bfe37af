/**
 * Entry point of the apply thread. Supplies `ApplyThread` with its mailboxes, the port to the main thread, a clock and
 * the addon's functions.
 */
import { parentPort } from "node:worker_threads";
import { endLoadingMode, loadingModeMs } from "./loading-mode.js";
import { registry } from "../platform/metrics/index.js";
import {
  bulkReplyBatch,
  crc32c,
  Mailbox,
  majorPageFaults,
  pendingReplyBytes,
  replyBatch,
  usableCores,
} from "../platform/native/index.js";
import { nameThread, profileThread, sampleHeap, SeededPrng, threadTask, timerMsMax } from "../platform/base/index.js";
import { createRebuildStarter } from "../jobs/index.js";
import { ApplyThread, postFatal } from "./apply-thread.js";
import type {
  ApplyInit,
  FromApply,
  ProfileResponse,
  RebuildRequest,
  ToApply,
  ToApplyWorker,
} from "./messages/control.js";
import { PortLogger } from "./messages/port-logger.js";

/** The edge, main, wal and apply threads. */
const pipelineThreads = 4;

nameThread("apply");
setTimeout(endLoadingMode, loadingModeMs).unref();
const port = parentPort!;
const post = (message: FromApply): void => port.postMessage(message);

/** Handles a message about the worker itself (log level, profiling). Returns false if it is meant for `ApplyThread`. */
function handleWorkerMessage(message: ToApply | ToApplyWorker, logger: PortLogger): message is ToApplyWorker {
  if (message.type === "logLevel") logger.level = message.level;
  if (message.type === "profile") {
    const { id, request } = message;
    const respond = (profile: string | null): void =>
      port.postMessage({ type: "profile", id, profile } satisfies ProfileResponse);
    profileThread("apply", request).then(respond, () => respond(null));
  }
  return message.type === "logLevel" || message.type === "profile";
}

async function start(init: ApplyInit): Promise<void> {
  const fromMain = Mailbox.attach(init.toApply);
  const logger = new PortLogger(post, init.logLevel, "apply");
  if (init.samplesHeap === true) await sampleHeap();
  const thread = await ApplyThread.start(init, {
    post,
    fromMain,
    toMain: Mailbox.attach(init.toMain),
    reply: replyBatch,
    replyInBulk: bulkReplyBatch,
    pendingReplyBytes,
    majorPageFaults,
    hasSpareCores: usableCores() > pipelineThreads,
    crc32c,
    schedule: (run) => void setImmediate(run),
    sleep: (milliseconds) => new Promise((resolve) => void setTimeout(resolve, milliseconds)),
    clock: performance,
    after: (milliseconds, run) => void setTimeout(run, Math.min(milliseconds, timerMsMax)).unref(),
    prng: new SeededPrng(Math.floor(Math.random() * 2 ** 32)),
    registry,
    startRebuild: createRebuildStarter((init, job) => {
      const request: RebuildRequest = { type: "rebuild", init, port: job };
      port.postMessage(request, [job]);
    }),
    logger,
  });
  fromMain.onWake(() => thread.runNow());
  port.on("message", (message: ToApply | ToApplyWorker) => {
    if (handleWorkerMessage(message, logger)) return;
    // Entries may be in the mailbox without a wake-up, and the response must reflect them.
    thread.runNow();
    void thread.handle(message).then((ended) => {
      if (!ended) return;
      fromMain.clearWake();
      port.close();
    });
  });
  thread.wake();
}

threadTask<ApplyInit>()
  .then(start)
  .catch((error: unknown) => postFatal({ post }, error, false));
