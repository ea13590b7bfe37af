/**
 * The port through which `ApplyClient` starts and reaches the apply thread, and its implementation on a worker thread.
 *
 * Thread: main.
 */
import type {
  ApplyInit,
  FromApply,
  ProfileResponse,
  RebuildRequest,
  ToApply,
  ToApplyWorker,
} from "../../apply/index.js";
import type { JobPool } from "../../jobs/index.js";
import { acquireThread, bufferBytes } from "../../platform/base/index.js";
import { hasFeature, type Config } from "../../platform/config/index.js";
import { Mailbox } from "../../platform/native/index.js";
import { minimumTtl } from "../../state/lease/index.js";
import type { Mailboxes } from "./apply-channel.js";

/** Capacity of the mailbox to the apply thread. When it is full, the main thread applies backpressure. */
const toApplyBytesMax = bufferBytes("applyMailbox");
/**
 * The mailbox from the apply thread has no effective limit, because lease events must be sent before the responses to
 * their entries. It cannot grow indefinitely: events come from entries, which this thread supplies.
 */
const toMainBytesMax = 2 ** 32 - 1;

export interface ApplyWorkerListener {
  message(message: FromApply | ProfileResponse): void;
  failed(error: Error): void;
  exited(code: number): void;
}

export interface ApplyWorker extends Mailboxes {
  start(init: Omit<ApplyInit, keyof Mailboxes>, listener: ApplyWorkerListener): void;
  /** Sends a message on a port that is ordered, but independent of the mailboxes. */
  postMessage(message: ToApply | ToApplyWorker): void;
  /** Frees the mailboxes, after the thread has stopped. */
  close(): void;
}

export class ThreadWorker implements ApplyWorker {
  readonly toApply = new Mailbox(toApplyBytesMax);
  readonly toMain = new Mailbox(toMainBytesMax);
  readonly #thread = acquireThread("apply/apply.worker.js", "apply");
  readonly #jobs: Pick<JobPool, "rebuild">;

  constructor(jobs: Pick<JobPool, "rebuild">) {
    this.#jobs = jobs;
  }

  start(init: Omit<ApplyInit, keyof Mailboxes>, listener: ApplyWorkerListener): void {
    const { worker, start } = this.#thread;
    worker.on("message", (message: FromApply | RebuildRequest | ProfileResponse) => {
      if (message.type === "rebuild") this.#jobs.rebuild(message.init, message.port);
      else listener.message(message);
    });
    worker.on("error", (error: Error) => listener.failed(error));
    worker.on("exit", (code) => listener.exited(code));
    start({ ...init, toApply: this.toApply.handle, toMain: this.toMain.handle } satisfies ApplyInit);
  }

  postMessage(message: ToApply | ToApplyWorker): void {
    this.#thread.worker.postMessage(message);
  }

  close(): void {
    this.toApply.close();
    this.toMain.close();
  }
}

/** Returns the apply thread's settings that follow from the flags, for any kind of backend. */
export function applySettings(config: Config) {
  return {
    quotaBackendBytes: config.quotaBackendBytes,
    backendBatchLimit: config.backendBatchLimit,
    containGrowth: config.containGrowth,
    metricsKeyNames: config.metricsKeyNames,
    backendBatchIntervalMs: config.backendBatchInterval,
    maxLearners: config.maxLearners,
    leaseTtlMin: minimumTtl(config),
    leaseCheckpointPersist: hasFeature(config, "LeaseCheckpointPersist"),
    warningApplyDurationMs: config.warningApplyDuration,
    compactionBatchLimit: config.compactionBatchLimit,
    compactionSleepMs: config.compactionSleepInterval,
    maxRequestBytes: config.maxRequestBytes,
    watchProgressNotifyIntervalMs: config.watchProgressNotifyInterval,
    logLevel: config.logLevel,
  } satisfies Partial<ApplyInit>;
}
