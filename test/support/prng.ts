/**
 * Seeded randomness for tests: xoshiro128** seeded by splitmix32. A seed produces the same sequence on every machine,
 * so a failing run can be replayed.
 */
import { splitMix32, Xoshiro128 } from "../../src/platform/base/index.js";

/** A seeded pseudo-random number generator. Recorded regression seeds depend on its seeding and on `below`. */
export class Prng extends Xoshiro128 {
  constructor(seed: number) {
    const low = seed >>> 0;
    const high = Math.floor(seed / 2 ** 32);
    super(splitMix32(low), splitMix32(low ^ 0x85ebca6b), splitMix32(low ^ 0xc2b2ae35), splitMix32(high ^ 0x27d4eb2f));
  }

  /** Returns an integer in [0, bound). */
  below(bound: number): number {
    return this.uint32() % bound;
  }

  /** Returns an integer in [lo, hi]. */
  between(lo: number, hi: number): number {
    return lo + this.below(hi - lo + 1);
  }

  /** Returns true with probability 1/`times`. */
  oneIn(times: number): boolean {
    return this.below(times) === 0;
  }

  /** Returns one of `items`, chosen uniformly. */
  pick<T>(items: readonly [T, ...T[]] | readonly T[]): T {
    const item = items[this.below(items.length)];
    if (item === undefined) throw new Error("cannot pick from an empty list");
    return item;
  }

  /** Returns one of the keys of `weights`, with probability proportional to its weight. */
  weighted<T extends string>(weights: Readonly<Record<T, number>>): T {
    const entries = Object.entries(weights) as [T, number][];
    let at = this.below(entries.reduce((sum, [, weight]) => sum + weight, 0));
    for (const [name, weight] of entries) {
      if (at < weight) return name;
      at -= weight;
    }
    throw new Error("weights changed while choosing");
  }

  /** Returns `length` random bytes. */
  bytes(length: number): Buffer {
    const bytes = Buffer.alloc(length);
    for (let i = 0; i < length; i++) bytes[i] = this.uint32() & 0xff;
    return bytes;
  }
}
