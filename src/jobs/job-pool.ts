/** The pool of job threads, built on piscina. Thread: main. */
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { Worker, type MessagePort } from "node:worker_threads";
import type { Piscina } from "piscina";
import { heapLimits, threadFile, type Logger } from "../platform/base/index.js";
import { hashPassword, verifyPassword } from "../platform/native/index.js";
import type { StartRebuild } from "../storage/backend/index.js";
import { SnapshotFileError, type SnapshotPosition } from "../storage/snap/index.js";
import { createRebuildStarter } from "./rebuild-client.js";
import type { BackupInit } from "./backup-messages.js";
import type { RebuildInit } from "./rebuild-messages.js";

/** Maximum number of pool threads: one shared by all snapshots, and two for file checks. */
const threadsMax = 3;
/** Maximum number of queued jobs. Callers never submit this many at once. */
const waitingMax = 16;
const defaultIdleMs = 10_000;

/** A task for `job.worker.ts`. */
export type Job =
  /** `dbPath` is the path of the LMDB environment, which the apply thread has open. */
  | { readonly kind: "snapshots"; readonly dbPath: string; readonly port: MessagePort }
  | { readonly kind: "check"; readonly file: string; readonly position: SnapshotPosition; readonly freeBytes: number };

/** The `workerData` of `rebuild.worker.ts`. */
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

interface JobPoolOptions {
  readonly logger: Logger;
  /** Called when a job that had the database open has died. It must exit the process. */
  readonly fatal: (message: string, fields: Readonly<Record<string, unknown>>) => void;
  /** Time after which an idle thread exits. Default: 10 s. */
  readonly idleMs?: number;
}

function fileOf(worker: string): string {
  return fileURLToPath(threadFile(worker));
}

export class JobPool {
  readonly #options: JobPoolOptions;
  readonly #running = new Set<Promise<unknown>>();
  /** Null until the first job. */
  #pool: Promise<Piscina> | null = null;
  /** The backup has its own thread, so that storage jobs and shutdown never wait for it. */
  #backupPool: Promise<Piscina> | null = null;
  #isClosed = false;

  constructor(options: JobPoolOptions) {
    this.#options = options;
  }

  /** Starts a job that produces the snapshots requested through `port`, until it receives "stop". */
  snapshots(dbPath: string, port: MessagePort): void {
    void this.#fatalOnFailure("snapshots", this.#run({ kind: "snapshots", dbPath, port }, port));
  }

  /**
   * Rebuilds the database as directed through `port`, on a plain worker thread. Loading the pool would add half to
   * the CPU time of a small defragmentation, which must finish within etcdctl's 5 s timeout even on a busy host.
   */
  rebuild(init: RebuildInit, port: MessagePort): void {
    const workerData: RebuildTask = { init, port };
    const run = async (): Promise<unknown> => {
      const options = { workerData, transferList: [port], resourceLimits: heapLimits() };
      return once(new Worker(threadFile("jobs/rebuild.worker.js"), options), "exit");
    };
    void this.#fatalOnFailure("rebuild", this.#track(run()));
  }

  /** Starts rebuilds for a backend that runs on this same thread. */
  readonly startRebuild: StartRebuild = createRebuildStarter((init, port) => this.rebuild(init, port));

  /** Runs `checkSnapshotFile`. Rejects with SnapshotFileError if the file cannot be installed. */
  async checkSnapshot(file: string, position: SnapshotPosition, freeBytes = Infinity): Promise<number> {
    try {
      return Number(await this.#run({ kind: "check", file, position, freeBytes }));
    } catch (error) {
      throw new SnapshotFileError((error as Error).message);
    }
  }

  /**
   * Runs the backup job, which fetches its data through `port`, until it receives "stop". Rejects if the thread dies.
   */
  async backup(init: BackupInit, port: MessagePort): Promise<void> {
    const pool = await (this.#backupPool ??= this.#start(1));
    const task: BackupTask = { kind: "backup", init, port };
    try {
      await pool.run(task, { filename: fileOf("jobs/backup.worker.js"), name: "work", transferList: [port] });
    } catch (error) {
      // Closing terminates a job that is still waiting for its destination.
      if (!this.#isClosed) throw error;
    }
  }

  /** Returns the bcrypt hash of a password, as etcd stores it. */
  hashPassword(password: string, cost: number): Promise<string> {
    return hashPassword(Buffer.from(password), cost);
  }

  verifyPassword(password: string, hash: Uint8Array): Promise<boolean> {
    return verifyPassword(Buffer.from(password), hash);
  }

  /** Waits for the running jobs, which the caller must already have told to stop, and then terminates the threads. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.allSettled(this.#running);
    await (await this.#pool)?.destroy();
    await (await this.#backupPool)?.destroy();
  }

  async #fatalOnFailure(kind: string, running: Promise<unknown>): Promise<void> {
    try {
      await running;
    } catch (error) {
      const { message, stack } = error as Error;
      this.#options.fatal(`a database job failed: ${kind}`, { error: message, stack });
    }
  }

  #run(job: Job, ...transferList: MessagePort[]): Promise<unknown> {
    const options = { filename: fileOf("jobs/job.worker.js"), name: "work" };
    const run = async (): Promise<unknown> => {
      const pool = await (this.#pool ??= this.#start(threadsMax));
      return pool.run(job, { ...options, transferList });
    };
    return this.#track(run());
  }

  /** Makes `close` wait for the job. */
  #track(job: Promise<unknown>): Promise<unknown> {
    const running = job.finally(() => this.#running.delete(running));
    this.#running.add(running);
    return running;
  }

  async #start(maxThreads: number): Promise<Piscina> {
    // Loaded lazily, because most members never need it.
    const { Piscina } = await import("piscina");
    const pool = new Piscina({
      minThreads: 0,
      maxThreads,
      maxQueue: waitingMax,
      idleTimeout: this.#options.idleMs ?? defaultIdleMs,
      // Jobs rely on messages and timers, so an idle thread must wait in its event loop instead of blocking in
      // Atomics.wait.
      atomics: "disabled",
      recordTiming: false,
      resourceLimits: heapLimits(),
    });
    pool.on("error", (error: Error) =>
      this.#options.logger.warn("an idle job thread failed", { error: error.message }),
    );
    return pool;
  }
}
