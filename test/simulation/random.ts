/**
 * Seeded randomness for a run. Each component uses its own stream derived from the seed, so that drawing more numbers
 * in one component does not affect the others.
 */
import { SeededPrng, type Prng } from "../../src/platform/base/index.js";

export class Random {
  readonly #prng: Prng;

  /** `stream` identifies the component that uses this generator. */
  constructor(seed: number, stream: number) {
    this.#prng = new SeededPrng((seed % 2 ** 32) * 2 ** 16 + stream);
  }

  /** The underlying generator, for code that requires a `Prng`. */
  get prng(): Prng {
    return this.#prng;
  }

  /** Returns an integer in [0, bound). */
  below(bound: number): number {
    return this.#prng.below(bound);
  }

  /** Returns an integer in [lo, hi]. */
  between(lo: number, hi: number): number {
    return lo + this.#prng.below(hi - lo + 1);
  }

  /** Returns a number in [0, 1). */
  fraction(): number {
    return this.#prng.uint32() / 2 ** 32;
  }

  /** Returns true with probability 1/`times`. Always false if `times` is 0. */
  oneIn(times: number): boolean {
    return times > 0 && this.#prng.below(times) === 0;
  }

  /**
   * Returns a disk or network delay: a shifted exponential distribution with the given mean, capped at 10 times the
   * mean.
   */
  around(mean: number): number {
    return mean * Math.min(10, 0.2 - 0.8 * Math.log(1 - this.fraction()));
  }

  pick<T>(items: readonly T[]): T {
    const item = items[this.#prng.below(items.length)];
    if (item === undefined) throw new Error("cannot pick from an empty list");
    return item;
  }

  shuffled<T>(items: readonly T[]): T[] {
    const left = [...items];
    const out: T[] = [];
    while (left.length > 0) out.push(...left.splice(this.#prng.below(left.length), 1));
    return out;
  }
}
