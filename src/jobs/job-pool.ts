/** The pool of job threads, built on piscina. Thread: main. */
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import type { MessagePort } from "node:worker_threads";
import type { Piscina } from "piscina";
import {
  checkRoomForThreads,
  heapLimits,
  leaveRemovedDirectory,
  startThread,
  threadFile,
  type Logger,
} from "../platform/base/index.js";
import { hashPassword, verifyPassword } from "../platform/native/index.js";
import type { StartRebuild } from "../storage/backend/index.js";
import { SnapshotFileError, type SnapshotPosition } from "../storage/snap/index.js";
import { createRebuildStarter } from "./rebuild-client.js";
import type { BackupInit } from "./backup-messages.js";
import type { RebuildInit } from "./rebuild-messages.js";
import { abandonJob, createStartFlag, type StartFlag } from "./start-flag.js";

/** Maximum number of pool threads: one shared by all snapshots, and two for file checks. */
const threadsMax = 3;
const defaultIdleMs = 10_000;

/** A task for `job.worker.ts`. */
export type Job =
  /** `dbPath` is the path of the LMDB environment, which the apply thread has open. */
  | { readonly kind: "snapshots"; readonly dbPath: string; readonly port: MessagePort }
  | { readonly kind: "check"; readonly file: string; readonly position: SnapshotPosition; readonly freeBytes: number };

/** The task of `rebuild.worker.ts`. */
export interface RebuildTask {
  readonly init: RebuildInit;
  readonly port: MessagePort;
}

/** A task for `backup.worker.ts`. */
export interface BackupTask {
  readonly kind: "backup";
  readonly init: BackupInit;
  readonly port: MessagePort;
}

/** A task as its thread receives it. */
export type Flagged<Task> = Task & { readonly startFlag: StartFlag };

interface JobPoolOptions {
  readonly logger: Logger;
  /** Called when a job that had the database open has died. It must exit the process. */
  readonly fatal: (message: string, fields: Readonly<Record<string, unknown>>) => void;
  /** Time after which an idle thread exits. Default: 10 s. */
  readonly idleMs?: number;
}

export class JobPool {
  readonly #options: JobPoolOptions;
  readonly #running = new Set<Promise<unknown>>();
  readonly #pool: ThreadPool;
  /** The backup has its own thread, so that storage jobs and shutdown never wait for it. */
  readonly #backupPool: ThreadPool;
  #isClosed = false;

  constructor(options: JobPoolOptions) {
    this.#options = options;
    this.#pool = new ThreadPool("jobs/job.worker.js", threadsMax, options);
    this.#backupPool = new ThreadPool("jobs/backup.worker.js", 1, options);
  }

  /** Starts a job that produces the snapshots requested through `port`, until it receives "stop". */
  snapshots(dbPath: string, port: MessagePort): void {
    void this.#runOnDatabase("snapshots", port, (startFlag) =>
      this.#pool.run({ kind: "snapshots", dbPath, port, startFlag }),
    );
  }

  /**
   * Rebuilds the database as directed through `port`, on a plain worker thread, which starts with a third less CPU time
   * than one of the pool.
   */
  rebuild(init: RebuildInit, port: MessagePort): void {
    void this.#runOnDatabase("rebuild", port, (startFlag) => {
      const worker = startThread("jobs/rebuild.worker.js");
      // As `workerData`, the port would stay open if the thread cannot be created.
      worker.postMessage({ init, port, startFlag } satisfies Flagged<RebuildTask>, [port]);
      return once(worker, "exit");
    });
  }

  /** Starts rebuilds for a backend that runs on this same thread. */
  readonly startRebuild: StartRebuild = createRebuildStarter((init, port) => this.rebuild(init, port));

  /** Runs `checkSnapshotFile`. Rejects with SnapshotFileError if the file cannot be installed. */
  async checkSnapshot(file: string, position: SnapshotPosition, freeBytes = Infinity): Promise<number> {
    try {
      const checking = this.#pool.run({ kind: "check", file, position, freeBytes, startFlag: createStartFlag() });
      return Number(await this.#track(checking));
    } catch (error) {
      throw new SnapshotFileError((error as Error).message);
    }
  }

  /**
   * Runs the backup job, which fetches its data through `port`, until it receives "stop". Rejects if the thread dies.
   */
  async backup(init: BackupInit, port: MessagePort): Promise<void> {
    try {
      await this.#backupPool.run({ kind: "backup", init, port, startFlag: createStartFlag() });
    } catch (error) {
      // Closing terminates a job that is still waiting for its destination.
      if (!this.#isClosed) throw error;
    }
  }

  /** Returns the bcrypt hash of a password, as etcd stores it. */
  hashPassword(password: string, cost: number, isBackground: boolean): Promise<string> {
    return hashPassword(Buffer.from(password), cost, isBackground);
  }

  verifyPassword(password: string, hash: Uint8Array, isBackground: boolean): Promise<boolean> {
    return verifyPassword(Buffer.from(password), hash, isBackground);
  }

  /** Waits for the running jobs, which the caller must already have told to stop, and then terminates the threads. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.allSettled(this.#running);
    await this.#pool.destroy();
    await this.#backupPool.destroy();
  }

  /** Runs a job that opens the database. If the job cannot start, its requester sees the port close. */
  async #runOnDatabase(kind: string, port: MessagePort, run: (flag: StartFlag) => Promise<unknown>): Promise<void> {
    const { fatal, logger } = this.#options;
    const startFlag = createStartFlag();
    try {
      await this.#track(run(startFlag));
    } catch (error) {
      const { message, stack } = error as Error;
      if (!abandonJob(startFlag)) return fatal(`a database job failed: ${kind}`, { error: message, stack });
      logger.warn("failed to start a job", { job: kind, error: message });
      port.close();
    }
  }

  /** Makes `close` wait for the job. */
  #track(job: Promise<unknown>): Promise<unknown> {
    const running = job.finally(() => this.#running.delete(running));
    this.#running.add(running);
    return running;
  }
}

/** The threads of one entry point. The callers limit the number of tasks that can wait for one. */
class ThreadPool {
  readonly #filename: string;
  readonly #threadsMax: number;
  readonly #options: JobPoolOptions;
  readonly #tasks = new Map<StartFlag, AbortController>();
  /** Null until the first task. */
  #piscina: Piscina | null = null;
  #isDestroyed = false;

  constructor(path: string, threadsMax: number, options: JobPoolOptions) {
    this.#filename = fileURLToPath(threadFile(path));
    this.#threadsMax = threadsMax;
    this.#options = options;
  }

  async run(task: Flagged<Job | BackupTask>): Promise<unknown> {
    // Loaded lazily, because most members never need it.
    const { Piscina } = await import("piscina");
    if (this.#isDestroyed) throw new Error("the member is stopping");
    this.#piscina ??= new Piscina(this.#settings()).on("error", (error: Error) => this.#onThreadFailed(error));
    const aborter = new AbortController();
    this.#tasks.set(task.startFlag, aborter);
    try {
      if (this.#tasks.size > this.#piscina.threads.length) checkRoomForThreads(1);
      leaveRemovedDirectory();
      const transferList = "port" in task ? [task.port] : [];
      return await this.#piscina.run(task, { transferList, signal: aborter.signal });
    } catch (error) {
      throw aborter.signal.reason ?? error;
    } finally {
      this.#tasks.delete(task.startFlag);
    }
  }

  async destroy(): Promise<void> {
    this.#isDestroyed = true;
    await this.#piscina?.destroy();
  }

  /** Called when a thread fails without a task. If it was starting, piscina would leave the queued tasks waiting. */
  #onThreadFailed(error: Error): void {
    this.#options.logger.warn("an idle job thread failed", { error: error.message });
    for (const [startFlag, aborter] of this.#tasks) if (abandonJob(startFlag)) aborter.abort(error);
  }

  #settings(): ConstructorParameters<typeof Piscina>[0] {
    return {
      filename: this.#filename,
      name: "work",
      minThreads: 0,
      maxThreads: this.#threadsMax,
      idleTimeout: this.#options.idleMs ?? defaultIdleMs,
      // Jobs rely on messages and timers, so an idle thread must wait in its event loop instead of blocking in
      // Atomics.wait.
      atomics: "disabled",
      recordTiming: false,
      resourceLimits: heapLimits(),
    };
  }
}
