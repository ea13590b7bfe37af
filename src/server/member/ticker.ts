/**
 * Runs a member's periodic work once per heartbeat interval. A follower ticks when its leader's heartbeat arrives, so an
 * idle one wakes up once per interval instead of twice. Its timer then fires only if a heartbeat is missing.
 *
 * A tick may therefore be up to half an interval early or late. That does not accumulate, so timeouts that are counted
 * in ticks keep their length.
 *
 * Thread: main.
 */
import type { LoopTimer } from "../../platform/native/index.js";

interface TickerOptions {
  readonly intervalMs: number;
  readonly tick: () => void;
  readonly nowMs: () => number;
  readonly createTimer: (callback: () => void) => LoopTimer;
}

export class Ticker {
  readonly #options: TickerOptions;
  readonly #timer: LoopTimer;
  #dueMs: number;
  /** Whether a heartbeat has arrived since the last tick. */
  #hasHeartbeat = false;

  constructor(options: TickerOptions) {
    this.#options = options;
    this.#timer = options.createTimer(() => this.#tick(options.nowMs()));
    this.#dueMs = options.nowMs() + options.intervalMs;
    this.#timer.start(options.intervalMs);
  }

  /** Called after a heartbeat has been processed. */
  heartbeatReceived(): void {
    const { intervalMs, nowMs } = this.#options;
    const now = nowMs();
    this.#hasHeartbeat = true;
    if (now >= this.#dueMs - intervalMs / 2) this.#tick(now);
  }

  stop(): void {
    this.#dueMs = Number.POSITIVE_INFINITY;
    this.#timer.close();
  }

  #tick(nowMs: number): void {
    const { intervalMs, tick } = this.#options;
    // Ticks that were missed while the process was paused are not made up.
    const wasPaused = nowMs >= this.#dueMs + intervalMs;
    this.#dueMs = (wasPaused ? nowMs : this.#dueMs) + intervalMs;
    this.#timer.start(Math.ceil(this.#dueMs - nowMs + (this.#hasHeartbeat ? intervalMs / 2 : 0)));
    this.#hasHeartbeat = false;
    tick();
  }
}
