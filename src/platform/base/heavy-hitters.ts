/**
 * Finds the keys with the largest totals in a stream, in bounded memory. This is the Misra-Gries summary, with purges in
 * batches so that an update takes amortized logarithmic time.
 *
 * Invariant: an amount is never overstated, and is understated by at most `2 * total / capacity`. A light key is therefore
 * never mistaken for a heavy one.
 */
export class HeavyHitters<Key> {
  readonly #capacity: number;
  readonly #amounts = new Map<Key, number>();
  #total = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** The exact sum of all amounts, including those of forgotten keys. */
  get total(): number {
    return this.#total;
  }

  get amounts(): ReadonlyMap<Key, number> {
    return this.#amounts;
  }

  add(key: Key, amount: number): void {
    this.#total += amount;
    this.#amounts.set(key, (this.#amounts.get(key) ?? 0) + amount);
    if (this.#amounts.size > this.#capacity) this.#purge();
  }

  /** Subtracts the median from all amounts, which removes at least half of the keys. */
  #purge(): void {
    const median = Float64Array.from(this.#amounts.values()).sort()[this.#amounts.size >> 1]!;
    for (const [key, amount] of this.#amounts) {
      if (amount > median) this.#amounts.set(key, amount - median);
      else this.#amounts.delete(key);
    }
  }
}

/** Adds up summaries, such as those of consecutive periods. Returns their keys and amounts, the heaviest first. */
export function heaviestOf<Key>(summaries: readonly HeavyHitters<Key>[]): [Key, number][] {
  const sums = new Map<Key, number>();
  for (const { amounts } of summaries)
    for (const [key, amount] of amounts) sums.set(key, (sums.get(key) ?? 0) + amount);
  return [...sums].sort(([, a], [, b]) => b - a);
}
