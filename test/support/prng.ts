/**
 * Seeded randomness for tests: xoshiro128** seeded by splitmix32. A seed produces the same sequence on every machine,
 * so a failing run can be replayed.
 */

const splitmix = (state: number): number => {
  let z = (state + 0x9e3779b9) | 0;
  z = Math.imul(z ^ (z >>> 16), 0x21f0aaad);
  z = Math.imul(z ^ (z >>> 15), 0x735a2d97);
  return (z ^ (z >>> 15)) >>> 0;
};

const rotateLeft = (x: number, bits: number): number => (x << bits) | (x >>> (32 - bits));

/** A seeded pseudo-random number generator. */
export class Prng {
  #a: number;
  #b: number;
  #c: number;
  #d: number;

  constructor(seed: number) {
    const s = seed >>> 0;
    this.#a = splitmix(s);
    this.#b = splitmix(s ^ 0x85ebca6b);
    this.#c = splitmix(s ^ 0xc2b2ae35);
    this.#d = splitmix(Math.floor(seed / 2 ** 32) ^ 0x27d4eb2f) | 1;
  }

  /** Returns a random unsigned 32-bit integer. */
  u32(): number {
    const result = Math.imul(rotateLeft(Math.imul(this.#b, 5), 7), 9) >>> 0;
    const t = this.#b << 9;
    this.#c ^= this.#a;
    this.#d ^= this.#b;
    this.#b ^= this.#c;
    this.#a ^= this.#d;
    this.#c ^= t;
    this.#d = rotateLeft(this.#d, 11);
    return result;
  }

  /** Returns an integer in [0, bound). */
  below(bound: number): number {
    return this.u32() % bound;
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
    for (let i = 0; i < length; i++) bytes[i] = this.u32() & 0xff;
    return bytes;
  }
}

/** Parses a value of the SEED environment variable: a number, or "new" for a random seed. */
const seedFrom = (given: string): number => {
  if (given === "new") return Math.floor(Math.random() * 2 ** 32);
  const seed = Number(given);
  if (!Number.isSafeInteger(seed) || seed < 0)
    throw new Error(`SEED=${given} is neither a non-negative integer nor "new"`);
  return seed;
};

/** Returns the seed for a test. It is fixed unless SEED is set, so that a commit that passed once passes again. */
export const chooseSeed = (): number => seedFrom(process.env["SEED"] ?? "1");

/** Returns the first seed for a search for new bugs. It is random unless SEED is set. */
export const newSeed = (): number => seedFrom(process.env["SEED"] ?? "new");
