/**
 * The batches of passes that have ended, for the next ones.
 *
 * A watcher that is behind is read up in a new pass each time that its client has taken a response. A new batch for each
 * would be several times the events' bytes of garbage, of the kind that makes V8 collect the whole heap.
 */
import type { EventBatch } from "./event-batch.js";

/** As many passes as mostly run at a time. Each keeps one block: 1 MiB at most. */
const sparesMax = 4;

export class BatchPool {
  readonly #make: () => EventBatch;
  readonly #spares: EventBatch[] = [];

  constructor(make: () => EventBatch) {
    this.#make = make;
  }

  /** An empty one. */
  acquire(): EventBatch {
    return this.#spares.pop() ?? this.#make();
  }

  /** No watcher is touched in it any more. */
  release(batch: EventBatch): void {
    if (this.#spares.length === sparesMax) return;
    batch.clear(1);
    this.#spares.push(batch);
  }
}
