/** Queues of items and of asynchronous tasks. */

/** A queue with amortized constant-time removal. An array's `shift` would move all remaining elements. */
export class Fifo<T> {
  readonly #items: T[] = [];
  #start = 0;

  get length(): number {
    return this.#items.length - this.#start;
  }
  get first(): T | undefined {
    return this.#items[this.#start];
  }
  get last(): T | undefined {
    return this.#items.at(-1);
  }

  /** Returns the item that is `index` places after the first. */
  at(index: number): T | undefined {
    return this.#items[this.#start + index];
  }

  push(item: T): void {
    this.#items.push(item);
  }

  dropFirst(): void {
    this.#start++;
    if (2 * this.#start < this.#items.length) return;
    this.#items.splice(0, this.#start);
    this.#start = 0;
  }
}

/** Runs asynchronous tasks one at a time, in submission order. */
export class SerialQueue {
  #last: Promise<unknown> = Promise.resolve();

  run<T>(task: () => Promise<T>): Promise<T> {
    const done = this.#last.then(task);
    this.#last = done.catch(() => {});
    return done;
  }
}
