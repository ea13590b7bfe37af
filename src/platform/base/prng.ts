/**
 * Seeded pseudo-random numbers. Code that needs randomness is passed a `Prng`, so that one seed reproduces a whole run.
 * Not cryptographically secure.
 */
import { fail } from "./assert.js";

/** A source of pseudo-random numbers. */
export interface Prng {
  /** Returns a uniform integer in [0, 2^32). */
  uint32(): number;
  /** Returns a uniform integer in [0, bound). Requires 0 < bound <= 2^32. */
  below(bound: number): number;
}

/** One round of SplitMix32; spreads a seed over the generator's state. */
export function splitMix32(state: number): number {
  let z = (state + 0x9e3779b9) | 0;
  z = Math.imul(z ^ (z >>> 16), 0x21f0aaad);
  z = Math.imul(z ^ (z >>> 15), 0x735a2d97);
  return (z ^ (z >>> 15)) >>> 0;
}

function rotateLeft(x: number, bits: number): number {
  return (x << bits) | (x >>> (32 - bits));
}

/**
 * The xoshiro128** generator (Blackman and Vigna). It is small and fast, and gives the same results on every machine.
 */
export class Xoshiro128 {
  #a: number;
  #b: number;
  #c: number;
  #d: number;

  /** The arguments are the four 32-bit words of the initial state. */
  constructor(a: number, b: number, c: number, d: number) {
    this.#a = a;
    this.#b = b;
    this.#c = c;
    // The state must not be all zeros, or the generator would return only zeros.
    this.#d = d | 1;
  }

  uint32(): number {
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
}

export class SeededPrng extends Xoshiro128 implements Prng {
  /** `seed` must be a non-negative safe integer. Each seed gives a different sequence. */
  constructor(seed: number) {
    if (!Number.isSafeInteger(seed) || seed < 0) fail("prng: seed must be a safe non-negative integer", { seed });
    const a = splitMix32((seed % 0x100000000) | 0);
    const b = splitMix32(a ^ Math.floor(seed / 0x100000000));
    const c = splitMix32(b);
    super(a, b, c, splitMix32(c));
  }

  below(bound: number): number {
    if (!Number.isInteger(bound) || bound <= 0 || bound > 0x100000000) fail("prng: bound out of range", { bound });
    // Rejection sampling: values from the largest multiple of `bound` upward would bias the result toward small
    // numbers.
    const limit = 0x100000000 - (0x100000000 % bound);
    let drawn = this.uint32();
    while (drawn >= limit) drawn = this.uint32();
    return drawn % bound;
  }
}
