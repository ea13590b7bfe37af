/**
 * Decides when to return unused memory to the OS: once after each busy period, as soon as the member is idle, and
 * periodically during a long one. Startup counts as a busy period.
 *
 * After a busy period, the threads' heaps are garbage collected and memory is released. It is released again one
 * interval later, to include what the collection freed. If the process stays idle, it is released a last time about ten
 * seconds later, when V8's own collections have finished.
 *
 * None of this is free. A collection pauses its thread for 4 to 10 ms in small steps, a release briefly blocks every
 * thread that allocates (about 1 ms per 20 MiB), and memory that is needed again must be requested again. So it is
 * avoided under load and not repeated while idle.
 *
 * Thread: main. Has no clock or timer of its own.
 */

/** An interval counts as busy if the CPU time of all threads is at least this fraction of it. */
const busyCpuShareMin = 0.1;
/** An interval counts as idle below this fraction. A few hundred requests per second lie between the two. */
const idleCpuShareMax = 0.025;
/** Number of busy intervals after which memory is released despite the load. */
const busyIntervalsMax = 60;
/** Minimum number of intervals between collections, so that an intermittent load is not paused repeatedly. */
const collectionIntervalsMin = 15;
/** Number of idle intervals between the second release after a busy period and the final one. */
const finalReleaseIntervals = 12;

interface IdleMemoryOptions {
  readonly intervalMs: number;
  /** Returns the CPU time that the process has used, in milliseconds. */
  readonly cpuMs: () => number;
  /** Starts a garbage collection, which may continue after the call returns. */
  readonly collect: () => void;
  readonly release: () => void;
}

export class IdleMemory {
  readonly #options: IdleMemoryOptions;
  #cpuMs: number;
  /** Number of busy intervals since the last release. */
  #busyIntervals = 1;
  /** Whether the previous tick started a collection. */
  #collected = false;
  /** Number of ticks since the last collection. */
  #sinceCollection = collectionIntervalsMin;
  /** Number of intervals until the final release; 0 if none is scheduled. */
  #untilFinalRelease = 0;

  constructor(options: IdleMemoryOptions) {
    this.#options = options;
    this.#cpuMs = options.cpuMs();
  }

  /** Must be called once per interval. */
  tick(): void {
    const { intervalMs, cpuMs, collect } = this.#options;
    const now = cpuMs();
    const share = (now - this.#cpuMs) / intervalMs;
    this.#cpuMs = now;
    this.#sinceCollection++;
    // The CPU time of a collection does not count as load, or it would trigger another collection.
    if (this.#collected) {
      this.#collected = false;
      this.#untilFinalRelease = finalReleaseIntervals;
      this.#release();
    } else if (share >= busyCpuShareMin || (share >= idleCpuShareMax && this.#busyIntervals > 0)) {
      this.#untilFinalRelease = 0;
      if (++this.#busyIntervals >= busyIntervalsMax) this.#release();
    } else if (this.#busyIntervals > 0) {
      if (this.#sinceCollection < collectionIntervalsMin) return;
      this.#sinceCollection = 0;
      this.#collected = true;
      collect();
      this.#release();
    } else if (this.#untilFinalRelease > 0 && --this.#untilFinalRelease === 0) this.#release();
  }

  #release(): void {
    this.#busyIntervals = 0;
    this.#options.release();
  }
}
