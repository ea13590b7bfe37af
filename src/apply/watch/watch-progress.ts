/**
 * Schedules the periodic progress notifications of streams. Each stream has its own period, up to 10% longer than the
 * interval, so that streams opened together do not tick together. One timer serves all streams and fires at most once
 * per `timerResolutionMs`.
 */
import type { Clock, Prng } from "../../platform/base/index.js";
import type { WatchStream } from "./watch-stream.js";

const timerResolutionMs = 20;

interface WatchProgressOptions {
  /** --watch-progress-notify-interval. */
  readonly intervalMs: number;
  readonly clock: Clock;
  readonly prng: Prng;
  /** Runs a function once after the given time. */
  readonly after: (ms: number, run: () => void) => void;
  readonly tick: (stream: WatchStream) => void;
}

export class WatchProgress {
  readonly #options: WatchProgressOptions;
  readonly #streams = new Set<WatchStream>();
  #armedFor = Infinity;

  constructor(options: WatchProgressOptions) {
    this.#options = options;
  }

  /** Called when a stream opens. Its period starts now, even if no watcher wants notifications yet. */
  opened(stream: WatchStream): void {
    const { intervalMs, prng, clock } = this.#options;
    stream.progressEveryMs = intervalMs + prng.below(Math.max(1, Math.floor(intervalMs / 10)));
    stream.progressAt = clock.now() + stream.progressEveryMs;
  }

  /** Starts a stream's periodic progress notifications. Called when its first watcher requests them. */
  add(stream: WatchStream): void {
    // Skip the notification periods that passed while no watcher wanted progress notifications.
    const late = this.#options.clock.now() - stream.progressAt;
    if (late >= 0) stream.progressAt += (Math.floor(late / stream.progressEveryMs) + 1) * stream.progressEveryMs;
    this.#streams.add(stream);
    this.#arm(stream.progressAt);
  }

  delete(stream: WatchStream): void {
    this.#streams.delete(stream);
  }

  #arm(at: number): void {
    if (at >= this.#armedFor) return;
    this.#armedFor = at;
    this.#options.after(Math.max(timerResolutionMs, at - this.#options.clock.now()), () => this.#onTimer(at));
  }

  #onTimer(armedFor: number): void {
    // This timer was superseded by one with an earlier deadline.
    if (armedFor !== this.#armedFor) return;
    this.#armedFor = Infinity;
    const now = this.#options.clock.now();
    let next = Infinity;
    for (const stream of this.#streams) {
      if (stream.progressAt <= now) {
        stream.progressAt += stream.progressEveryMs;
        if (stream.progressAt <= now) stream.progressAt = now + stream.progressEveryMs;
        this.#options.tick(stream);
      }
      next = Math.min(next, stream.progressAt);
    }
    if (next !== Infinity) this.#arm(next);
  }
}
