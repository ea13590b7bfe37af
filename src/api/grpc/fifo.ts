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
