/**
 * The simulation's event queue and clock, in milliseconds. Events scheduled for the same time run in the order in which
 * they were scheduled, so a run is determined by its seed.
 */
import type { LoopTimer } from "../../src/platform/native/index.js";

interface Event {
  readonly at: number;
  readonly order: number;
  readonly run: () => void;
}

export class Timeline {
  /** A binary heap. */
  readonly #events: Event[] = [];
  #now = 0;
  #order = 0;
  /** Number of events that have run. */
  count = 0;

  get now(): number {
    return this.#now;
  }
  get size(): number {
    return this.#events.length;
  }
  /** Time of the next event, or Infinity if there is none. */
  get nextAt(): number {
    return this.#events[0]?.at ?? Infinity;
  }

  /** Schedules `run` for `delayMs` from now. */
  after(delayMs: number, run: () => void): void {
    this.at(this.#now + delayMs, run);
  }

  at(time: number, run: () => void): void {
    this.#push({ at: Math.max(time, this.#now), order: this.#order++, run });
  }

  /** Advances to the next event and runs it. */
  step(): void {
    const event = this.#pop();
    this.#now = event.at;
    this.count++;
    event.run();
  }

  /** Advances the clock without running any event. */
  skipTo(time: number): void {
    this.#now = Math.max(this.#now, time);
  }

  #push(event: Event): void {
    const heap = this.#events;
    let at = heap.push(event) - 1;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (!before(event, heap[parent]!)) break;
      heap[at] = heap[parent]!;
      at = parent;
    }
    heap[at] = event;
  }

  #pop(): Event {
    const heap = this.#events;
    const top = heap[0]!;
    const last = heap.pop()!;
    if (heap.length === 0) return top;
    let at = 0;
    for (;;) {
      let child = at * 2 + 1;
      if (child >= heap.length) break;
      if (child + 1 < heap.length && before(heap[child + 1]!, heap[child]!)) child++;
      if (!before(heap[child]!, last)) break;
      heap[at] = heap[child]!;
      at = child;
    }
    heap[at] = last;
    return top;
  }
}

function before(a: Event, b: Event): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order);
}

/** A simulated thread. Its tasks are deferred while it is paused, and dropped once it is killed. */
export class Thread {
  readonly #timeline: Timeline;
  readonly #failed: (error: unknown) => void;
  #alive = true;
  #pausedUntil = 0;
  /** Tasks that became due while the thread was paused, in order. */
  #held: (() => void)[] = [];

  /** `failed` is called when a task throws. */
  constructor(timeline: Timeline, failed: (error: unknown) => void) {
    this.#timeline = timeline;
    this.#failed = failed;
  }

  get alive(): boolean {
    return this.#alive;
  }

  get isPaused(): boolean {
    return this.#timeline.now < this.#pausedUntil;
  }

  kill(): void {
    this.#alive = false;
  }

  pause(forMs: number): void {
    this.#pausedUntil = Math.max(this.#pausedUntil, this.#timeline.now + forMs);
    this.#timeline.after(forMs, () => this.#release());
  }

  resume(): void {
    this.#pausedUntil = 0;
    this.#release();
  }

  /** Schedules each deferred task as a separate event, if the pause is over. */
  #release(): void {
    if (this.isPaused) return;
    for (const run of this.#held.splice(0)) this.#timeline.after(0, () => this.#runTask(run));
  }

  /** Runs a task on this thread after `delayMs`, or when the thread resumes if it is paused then. */
  run(delayMs: number, run: () => void): void {
    this.#timeline.after(delayMs, () => this.#runTask(run));
  }

  runAt(timeMs: number, run: () => void): void {
    this.#timeline.at(timeMs, () => this.#runTask(run));
  }

  /** Creates a timer that fires on this thread. `clock.rate` is the speed of the clock that measures its delays. */
  createTimer(callback: () => void, clock: { readonly rate: number }): LoopTimer {
    let generation = 0;
    let isClosed = false;
    return {
      start: (delayMs) => {
        const started = ++generation;
        this.run(delayMs / clock.rate, () => {
          if (started === generation && !isClosed) callback();
        });
      },
      stop: () => void generation++,
      close: () => void (isClosed = true),
    };
  }

  #runTask(run: () => void): void {
    if (!this.#alive) return;
    if (this.isPaused) {
      this.#held.push(run);
      return;
    }
    try {
      run();
    } catch (error) {
      this.#failed(error);
    }
  }
}
