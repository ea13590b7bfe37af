/**
 * Pool of event batches, reused across catch-up passes.
 *
 * An unsynced watcher starts a new pass each time its client has read a response. Allocating a batch for each pass
 * would produce garbage several times the size of the events, of a kind that triggers full collections in V8.
 */
import type { EventBatch } from "./event-batch.js";

/**
 * Maximum number of pooled event batches: the usual number of concurrent catch-up passes (replays of history to
 * unsynced watchers). Each batch retains one memory block of at most 1 MiB.
 */
const sparesMax = 4;

export class BatchPool {
  readonly #make: () => EventBatch;
  readonly #spares: EventBatch[] = [];

  constructor(make: () => EventBatch) {
    this.#make = make;
  }

  /** Returns an empty batch. */
  acquire(): EventBatch {
    return this.#spares.pop() ?? this.#make();
  }

  /** Returns an event batch to the pool. No watcher may still have pending events (a slot) in it. */
  release(batch: EventBatch): void {
    if (this.#spares.length === sparesMax) return;
    batch.clear(1);
    this.#spares.push(batch);
  }
}
