/**
 * Paces a compaction by the delay that this member's requests see. At full speed, the compaction sleeps as long as it
 * has worked, and so takes at most half of the thread. While more requests than usual are slow, it gradually falls back
 * to etcd's pace. It never goes below that, so it finishes whatever the cause of the delay. `RemovalFlushes` also keeps
 * it ahead of the writes.
 *
 * Thread: apply.
 */
import type { Clock } from "../../platform/base/index.js";

/** etcd's defaults, and the slowest pace: a sleep and a flush after each batch of records. */
export const slowestPace = { records: 1000, sleepMs: 10 } as const;
/** Number of removals between two flushes at full speed. */
export const removalsPerFlushMax = 8000;

/** A request is slow if it takes this many times the 99th percentile from before the compaction. */
const slowFactor = 1.5;
/** The share of requests that may exceed the percentile, and that may be slow. */
const tailShare = 0.01;
/** Relative change of the estimated percentile after a request that exceeds it. */
const estimateStep = 0.05;
/** Change of the caution after a slow request. Each other request, and each batch of records, undoes `tailShare` of it. */
const cautionStep = 0.1;
/** Timers are no more precise than this. */
const sleepMsMin = 1;
/** Maximum time for which `share` lets time slices follow each other, and the least that it counts for one. */
const creditMsMax = 2;
const sliceMsMin = 0.1;

interface PacerOptions {
  readonly clock: Clock;
  readonly sleep: (milliseconds: number) => Promise<void>;
}

export class Pacer {
  readonly #options: PacerOptions;
  #percentileMs = 10;
  /** From 0 for full speed to 1 for the slowest pace. */
  #caution = 0;
  #owedMs = 0;
  /** The time that other tasks have had in the last `share`, less the work since. */
  #creditMs = 0;
  /** True while a compaction runs. The percentile is estimated only at other times. */
  isActive = false;

  constructor(options: PacerOptions) {
    this.#options = options;
  }

  /** Called with the latency of each request. */
  observe(milliseconds: number): void {
    if (this.isActive) this.#adjust(milliseconds > slowFactor * this.#percentileMs ? 1 : -tailShare);
    else if (milliseconds > this.#percentileMs) this.#percentileMs *= 1 + estimateStep;
    else if (milliseconds > 0) this.#percentileMs *= 1 - estimateStep * tailShare;
  }

  /** Number of removals after which to flush. A large commit delays the syncs of the WAL. */
  get removalsPerFlush(): number {
    return Math.round(removalsPerFlushMax - this.#caution * (removalsPerFlushMax - slowestPace.records));
  }

  /**
   * Called after a time slice that took `workMs` on this thread, and read `records` from the disk. Sleeps once enough
   * time is owed.
   */
  async pause(workMs: number, records = 0): Promise<void> {
    const { clock, sleep } = this.#options;
    const batches = records / slowestPace.records;
    this.#owedMs += Math.max(workMs * (1 + this.#caution), this.#caution * batches * slowestPace.sleepMs);
    this.#adjust(-tailShare * batches);
    if (this.#owedMs < sleepMsMin) return;
    const [startedAt, sleepMs] = [clock.now(), Math.min(Math.floor(this.#owedMs), slowestPace.sleepMs)];
    await sleep(sleepMs);
    // A late timer counts toward the next sleep, but does not allow a long burst of work.
    this.#owedMs = Math.max(-sleepMsMin, (this.#owedMs % 1) + sleepMs - Math.max(sleepMs, clock.now() - startedAt));
  }

  /**
   * Like `pause`, for work that is divided into very short slices. It calls `yieldNow` too, unless other tasks have just
   * had the thread for longer. With one slice per turn, a busy member would leave the compaction almost no time.
   */
  async share(workMs: number, yieldNow: () => Promise<unknown>): Promise<void> {
    const { clock } = this.#options;
    const unpaidMs = workMs - this.#creditMs;
    this.#creditMs -= Math.max(sliceMsMin, workMs);
    if (this.#creditMs > 0) return;
    await this.pause(Math.max(0, unpaidMs));
    const startedAt = clock.now();
    await yieldNow();
    this.#creditMs = Math.min(creditMsMax, clock.now() - startedAt) / (1 + this.#caution);
  }

  #adjust(steps: number): void {
    this.#caution = Math.min(1, Math.max(0, this.#caution + steps * cautionStep));
  }
}
