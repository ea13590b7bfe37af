/**
 * Flushes a compaction's removals in batches, so that LMDB's writer has at most two at a time. A commit can take 100 ms
 * in a large store, so a paced compaction continues during it. On a nearly full disk it waits, and the batches are
 * smaller, because a removal needs space before it frees any.
 *
 * Slow requests make the batches smaller, but not so small that the compaction falls behind the writes. Otherwise the
 * database would keep growing on a slow disk, which makes requests and commits slow at the same time.
 *
 * Thread: apply.
 */
import type { Backend } from "../../storage/backend/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import { removalsPerFlushMax, type Pacer } from "./pacer.js";

/** Minimum number of removals in a paced batch, for each revision that was written during the previous one. */
const removalsPerRevisionMin = 8;

interface RemovalFlushesOptions {
  readonly backend: Pick<Backend, "flush" | "removalsMax">;
  readonly store: Pick<MvccStore, "currentRevision">;
}

export class RemovalFlushes {
  readonly #options: RemovalFlushesOptions;
  readonly #batch: number | Pick<Pacer, "removalsPerFlush">;
  /** Number of unflushed removals for which the disk had space at the last flush. */
  removalsMax = 1;
  /** Number of removals when the last flush began. */
  #flushed = 0;
  /** The revision when the last flush began, and by how much it had grown since the flush before. */
  #revision: number;
  #revisionsWritten = 0;
  #flushing: Promise<void> | undefined;

  /** `batch` is the fixed number of removals per flush, or the pacer that sets it. */
  constructor(options: RemovalFlushesOptions, batch: number | Pick<Pacer, "removalsPerFlush">) {
    this.#options = options;
    this.#revision = options.store.currentRevision;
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
    const pacedMin = Math.min(removalsPerFlushMax, removalsPerRevisionMin * this.#revisionsWritten);
    const size = isFixed ? batch : Math.max(batch.removalsPerFlush, pacedMin);
    if (total - this.#flushed < Math.min(this.removalsMax, size)) return;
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
    const { backend, store } = this.#options;
    this.#revisionsWritten = store.currentRevision - this.#revision;
    this.#revision = store.currentRevision;
    await backend.flush();
    this.removalsMax = (await backend.removalsMax?.(this.#wanted)) ?? this.#wanted;
  }
}
