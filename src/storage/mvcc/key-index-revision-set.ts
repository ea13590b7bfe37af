/**
 * A set of revisions (main, sub) in typed arrays, used for the revisions that a compaction keeps.
 *
 * It uses open addressing with linear probing. The capacity is fixed at construction, so adding never rehashes. Main
 * revision 0 marks a free slot, since a store's first revision is 1. The arrays can be transferred to a job thread and
 * wrapped there with `RevisionSet.from`.
 */
import { fail } from "../../platform/base/index.js";

/** Hash table slots per expected element. A load factor of 2/3 keeps probe sequences short. */
const slotsPerElement = 1.5;

function slotOf(main: number, sub: number, slots: number): number {
  // Hash only the low word and the sub revision. The high word changes only once every 2^32 revisions.
  let hash = Math.imul((main % 4294967296) | 0, 0x9e3779b1) ^ Math.imul(sub, 0x85ebca6b);
  hash ^= hash >>> 15;
  hash = Math.imul(hash, 0x2c1b3c6d);
  hash ^= hash >>> 13;
  return Math.floor(((hash >>> 0) / 4294967296) * slots);
}

export class RevisionSet {
  readonly #mains: Float64Array;
  readonly #subs: Uint32Array;
  #size = 0;
  #prepared = 0;

  /** Creates a set with capacity for `elementsMax` revisions. */
  constructor(elementsMax: number, mains?: Float64Array, subs?: Uint32Array) {
    const slots = Math.ceil(elementsMax * slotsPerElement) + 1;
    this.#mains = mains ?? new Float64Array(slots);
    this.#subs = subs ?? new Uint32Array(slots);
  }

  /** Wraps the arrays of a set that came from another thread. */
  static from(parts: { mains: Float64Array; subs: Uint32Array; size: number }): RevisionSet {
    const { mains, subs, size } = parts;
    if (mains.length !== subs.length) {
      fail("revision set arrays of unequal length", { mains: mains.length, subs: subs.length });
    }
    const set = new RevisionSet(0, mains, subs);
    set.#size = size;
    set.#prepared = mains.length;
    return set;
  }

  /** Returns the underlying arrays. If their buffers are transferred to another thread, this set becomes unusable. */
  parts(): { mains: Float64Array; subs: Uint32Array; size: number } {
    return { mains: this.#mains, subs: this.#subs, size: this.#size };
  }

  get size(): number {
    return this.#size;
  }

  /**
   * Prefaults the memory of up to `slotsMax` slots, and returns true if more remains. Large arrays start as unmapped
   * pages, so scattered inserts would cause a page fault almost every time (measured: 15 ms for the first 1,000 of a
   * million).
   */
  prepare(slotsMax: number): boolean {
    const until = Math.min(this.#mains.length, this.#prepared + slotsMax);
    this.#mains.fill(0, this.#prepared, until);
    this.#subs.fill(0, this.#prepared, until);
    this.#prepared = until;
    return until < this.#mains.length;
  }

  add(main: number, sub: number): void {
    const mains = this.#mains;
    const slots = mains.length;
    if (main <= 0) fail("revision 0 in a revision set", { main, sub });
    if (this.#size + 1 >= slots) fail("revision set is full", { size: this.#size, slots });
    let slot = slotOf(main, sub, slots);
    while (mains[slot] !== 0) {
      if (mains[slot] === main && this.#subs[slot] === sub) return;
      if (++slot === slots) slot = 0;
    }
    mains[slot] = main;
    this.#subs[slot] = sub;
    this.#size++;
  }

  has(main: number, sub: number): boolean {
    const mains = this.#mains;
    const slots = mains.length;
    let slot = slotOf(main, sub, slots);
    while (mains[slot] !== 0) {
      if (mains[slot] === main && this.#subs[slot] === sub) return true;
      if (++slot === slots) slot = 0;
    }
    return false;
  }
}
