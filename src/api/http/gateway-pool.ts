/**
 * Starts further threads for the JSON gateway while the HTTP thread is busy, and ends them when the load has passed.
 * The edge spreads the gateway's clients over the HTTP thread and these (`native/core/src/edge/gateway.rs`).
 *
 * Invariants: a thread ends only when no client is assigned to it. One that cannot start costs only capacity. Without
 * further threads, the pool has no timer.
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import { httpThreadsMax } from "../../platform/native/index.js";

/** A thread whose load the pool observes. */
interface LoadedThread {
  /** Number of gateway clients that the edge has assigned to the thread. */
  readonly clients: number;
  /** Returns the fraction of the time since the last call for which the thread ran on a core. */
  pollUtilization(): number;
}

/** A draining thread finishes its requests, but gets no new ones. */
export type ThreadState = "stopped" | "starting" | "open" | "draining" | "stopping";

/** A thread that can be started and stopped repeatedly. */
export interface PooledThread extends LoadedThread {
  readonly state: ThreadState;
  /** Whether a profile or a scrape is waiting for the thread. */
  readonly isInspected: boolean;
  /** Opens a stopped or draining thread to clients. Rejects if it cannot be started. */
  open(): Promise<void>;
  drain(): void;
  stop(): Promise<void>;
}

export const reviewIntervalMs = 250;
/** Utilization for which the pool is sized. A request then rarely waits for another, and a burst finds spare capacity. */
const utilizationTarget = 0.2;
/** Number of reviews for which a peak of the load determines the size, because a new thread runs cold code. */
const peakReviews = 10_000 / reviewIntervalMs;
/** Number of reviews for which no thread is started after one has failed to. */
const backoffReviews = 60_000 / reviewIntervalMs;

/** Number of descriptors that a further thread may use for its event loop and its socket. */
export const descriptorsPerGatewayThread = 16;
/** Memory that a limit must allow for each thread, whatever GOMAXPROCS says. */
const memoryBytesPerThread = 512 << 20;

interface Resources {
  readonly cores: number;
  /** Number of descriptors available to clients. The threads take at most 1% of them. */
  readonly descriptors: number;
  readonly memoryBytes: number;
  readonly addressSpaceBytes: number;
}

/** Returns the maximum number of further threads. Half of the cores are left for the rest of each call. */
export function gatewayThreadsMax({ cores, descriptors, memoryBytes, addressSpaceBytes }: Resources): number {
  // V8 aborts the process if it cannot reserve the address space for a thread.
  if (addressSpaceBytes !== Infinity) return 0;
  const threads = Math.min(cores / 2, memoryBytes / memoryBytesPerThread, httpThreadsMax);
  const count = Math.min(threads - 1, descriptors / 100 / descriptorsPerGatewayThread);
  return Math.max(0, Math.floor(count));
}

export class GatewayPool {
  readonly #first: LoadedThread;
  readonly #threads: readonly PooledThread[];
  readonly #logger: Logger;
  /** The numbers of further threads that the latest reviews called for. */
  readonly #demands: number[] = [];
  /** Whether the HTTP thread has reported that it is busy since the last review. */
  #isFirstBusy = false;
  #backoff = 0;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  /** `first` is the HTTP thread. */
  constructor(first: LoadedThread, threads: readonly PooledThread[], logger: Logger) {
    this.#first = first;
    this.#threads = threads;
    this.#logger = logger;
  }

  /** Called when the HTTP thread reports that it is busy. */
  wake(): void {
    this.#isFirstBusy = true;
    if (this.#timer !== undefined || this.#isClosed) return;
    this.#first.pollUtilization();
    this.#timer = setTimeout(() => this.#review(), reviewIntervalMs);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    await Promise.all(this.#threads.map((thread) => thread.stop()));
  }

  #review(): void {
    if (this.#backoff > 0) this.#backoff--;
    if (this.#demands.push(this.#demand()) > peakReviews) this.#demands.shift();
    this.#isFirstBusy = false;
    const wanted = Math.max(...this.#demands);
    for (const thread of this.#threads.slice(0, wanted))
      if (thread.state === "draining" || (thread.state === "stopped" && this.#backoff === 0)) this.#open(thread);
    for (const thread of this.#threads.slice(wanted)) {
      if (thread.state === "open") thread.drain();
      if (thread.state === "draining" && thread.clients === 0 && !thread.isInspected) void thread.stop();
    }
    const isAtRest = this.#backoff === 0 && this.#threads.every(({ state }) => state === "stopped");
    this.#timer = isAtRest ? undefined : setTimeout(() => this.#review(), reviewIntervalMs);
  }

  /**
   * Returns the number of further threads that the current load calls for. Beyond the first, it follows CPU time: threads
   * that are busy only because they wait for a core would be slowed by more. A client uses one thread at a time.
   */
  #demand(): number {
    let utilization = 0;
    let clients = 0;
    for (const thread of [this.#first, ...this.#threads.filter(({ state }) => state === "open")]) {
      utilization += thread.pollUtilization();
      clients += thread.clients;
    }
    const threads = Math.max(Math.ceil(utilization / utilizationTarget), this.#isFirstBusy ? 2 : 1);
    return Math.max(0, Math.min(threads, clients) - 1);
  }

  #open(thread: PooledThread): void {
    thread.open().catch((error: unknown) => {
      if (this.#backoff === 0) this.#logger.warn("failed to start another thread for the JSON gateway", { error });
      this.#backoff = backoffReviews;
    });
  }
}
