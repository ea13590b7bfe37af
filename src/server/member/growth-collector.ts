/**
 * Frees garbage whenever the process has grown by a given amount, for a member with a small memory limit.
 *
 * Raft entries and responses are in typed arrays, whose bytes lie outside the JavaScript heap. V8 lets each thread
 * accumulate 64 MiB of them before it collects, and malloc then keeps what was freed. Both would use up a small limit,
 * and leave no page cache for the database. A collection runs concurrently, and saturating writes can outpace it, so
 * the member pauses its intake during one if memory is short.
 *
 * Thread: main.
 */
import { readFileSync } from "node:fs";
import { memoryBudget } from "../../platform/base/index.js";
import { collectGarbage, releaseHeap } from "../../platform/native/index.js";

/** Saturating writes allocate about 10 MiB in this time. */
export const growthPollMs = 20;
/** Number of polls for which a collection counts as in progress. This bounds a pause if the memory is not garbage. */
const collectionPolls = 10;

interface GrowthCollectorOptions {
  readonly growthBytesMax: number;
  /** Usage above which the member pauses during a collection. */
  readonly pauseBytes: number;
  /** Returns the process's memory that the kernel cannot reclaim. */
  readonly usedBytes: () => number;
  /** Starts a garbage collection, which continues after the call returns. */
  readonly collect: () => void;
  readonly release: () => void;
}

export class GrowthCollector {
  readonly #options: GrowthCollectorOptions;
  /** The lowest usage since the last collection began. */
  #lowBytes = Infinity;
  #pollsLeft = 0;
  #isPaused = false;

  constructor(options: GrowthCollectorOptions) {
    this.#options = options;
  }

  /** Returns the collector for this process, or undefined if its memory limit does not call for one. */
  static forProcess(): GrowthCollector | undefined {
    const { garbageBytesMax: growthBytesMax, limitBytes } = memoryBudget();
    if (growthBytesMax === Infinity) return undefined;
    return new GrowthCollector({
      growthBytesMax,
      pauseBytes: limitBytes / 2,
      usedBytes: anonymousBytes,
      collect: collectGarbage,
      release: () => void releaseHeap(),
    });
  }

  /** Whether the member should accept no calls and no Raft entries for now. */
  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** Must be called every `growthPollMs`. */
  poll(): void {
    const { growthBytesMax, pauseBytes, usedBytes, collect, release } = this.#options;
    if (this.#pollsLeft > 0) {
      this.#pollsLeft--;
      release();
    }
    const bytes = usedBytes();
    if (bytes - this.#lowBytes > growthBytesMax) {
      this.#lowBytes = bytes;
      this.#pollsLeft = collectionPolls;
      collect();
    }
    this.#lowBytes = Math.min(bytes, this.#lowBytes);
    this.#isPaused = this.#pollsLeft > 0 && bytes > pauseBytes;
  }
}

function anonymousBytes(): number {
  return Number(/^RssAnon:\s+(\d+) kB/m.exec(readFileSync("/proc/self/status", "latin1"))?.[1] ?? 0) * 1024;
}
