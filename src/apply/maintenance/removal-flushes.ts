/**
 * Flushes a compaction's removals in batches, so that LMDB's writer has at most two at a time. A commit can take 100 ms
 * in a large store, so a paced compaction continues during it. On a nearly full disk it waits, and the batches are
 * smaller, because a removal needs space before it frees any.
 *
 * Thread: apply.
 */
import type { Backend } from "../../storage/backend/index.js";
import { removalsPerFlushMax, type Pacer } from "./pacer.js";

export class RemovalFlushes {
  readonly #backend: Backend;
  readonly #batch: number | Pacer;
  /** Number of unflushed removals for which the disk had space at the last flush. */
  removalsMax = 1;
  /** Number of removals when the last flush began. */
  #flushed = 0;
  #flushing: Promise<void> | undefined;

  /** `batch` is the fixed number of removals per flush, or the pacer that sets it. */
  constructor(backend: Backend, batch: number | Pacer) {
    this.#backend = backend;
    this.#batch = batch;
  }

  /** Flushes everything that precedes the removals. */
  begin(): Promise<void> {
    return this.#flush();
  }

  /** Called after each time slice with the total number of removals. Resolves when more may follow. */
  async removed(total: number): Promise<void> {
    const batch = this.#batch;
    const isFixed = typeof batch === "number";
    if (total - this.#flushed < Math.min(this.removalsMax, isFixed ? batch : batch.removalsPerFlush)) return;
    this.#flushed = total;
    const previous = this.#flushing;
    this.#flushing = this.#flush();
    // If the compaction ends first, its last flush reports the error.
    this.#flushing.catch(() => {});
    await (isFixed || this.removalsMax < this.#wanted ? this.#flushing : previous);
  }

  get #wanted(): number {
    return typeof this.#batch === "number" ? this.#batch : 2 * removalsPerFlushMax;
  }

  async #flush(): Promise<void> {
    await this.#backend.flush();
    this.removalsMax = (await this.#backend.removalsMax?.(this.#wanted)) ?? this.#wanted;
  }
}
