/**
 * Maps lease IDs to slots, using an open-addressing hash table on typed arrays. A slot is a small integer with which
 * users of the table index their own per-lease arrays. Freed slots are reused.
 *
 * Invariant: at most half of the buckets are in use, which keeps probe sequences short.
 */
import { fail } from "../../platform/base/index.js";

const slotsMin = 16;
const noSlot = -1;

/** Returns a longer copy of a typed array. */
export function grown<T extends Uint8Array | Uint32Array | Int32Array | Float64Array>(array: T, length: number): T {
  const longer = new (array.constructor as new (length: number) => T)(length);
  longer.set(array);
  return longer;
}

/**
 * Hashes a lease ID to 32 bits. The seed is also mixed in between the two halves; otherwise some IDs would collide
 * under every seed.
 */
export function hashOf(low: number, high: number, seed: number): number {
  let hash = Math.imul(low ^ seed, 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 15), seed | 1) ^ high;
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  hash = Math.imul(hash ^ (hash >>> 13) ^ seed, 0x27d4eb2f);
  return (hash ^ (hash >>> 16)) >>> 0;
}

export class IdTable {
  /** The int64 IDs by slot, in two unsigned halves. */
  low = new Uint32Array(slotsMin);
  high = new Uint32Array(slotsMin);
  /** Indexed by slot: 1 if it is in use. */
  #used = new Uint8Array(slotsMin);
  #buckets = new Int32Array(2 * slotsMin).fill(noSlot);
  /** The free list: for each freed slot, the next free one. */
  #nextFree = new Int32Array(slotsMin);
  #firstFree = noSlot;
  /** High-water mark: slots below this have been allocated at least once. */
  #end = 0;
  #count = 0;
  readonly #hashSeed: number;

  /**
   * `hashSeed` should be random, so that clients cannot predict which IDs collide. Slot assignment does not depend on
   * it.
   */
  constructor(hashSeed: number) {
    this.#hashSeed = hashSeed;
  }

  get count(): number {
    return this.#count;
  }
  /** The length that arrays indexed by slot must have. */
  get capacity(): number {
    return this.low.length;
  }
  /** All slots in use are below this. */
  get end(): number {
    return this.#end;
  }

  isUsed(slot: number): boolean {
    return this.#used[slot] === 1;
  }

  /** Returns the slot of an ID, or −1 if it is not in the table. */
  find(low: number, high: number): number {
    const mask = this.#buckets.length - 1;
    for (let at = hashOf(low, high, this.#hashSeed) & mask; ; at = (at + 1) & mask) {
      const slot = this.#buckets[at]!;
      if (slot === noSlot || (this.low[slot] === low && this.high[slot] === high)) return slot;
    }
  }

  /** Allocates a slot for an ID that is not yet in the table. */
  add(low: number, high: number): number {
    const slot = this.#allocateSlot();
    this.low[slot] = low;
    this.high[slot] = high;
    this.#used[slot] = 1;
    this.#count++;
    this.#link(slot);
    return slot;
  }

  remove(slot: number): void {
    if (!this.isUsed(slot)) fail("lease: slot freed twice", { slot, count: this.#count });
    this.#unlink(slot);
    this.#used[slot] = 0;
    this.#nextFree[slot] = this.#firstFree;
    this.#firstFree = slot;
    this.#count--;
  }

  #allocateSlot(): number {
    const freed = this.#firstFree;
    if (freed !== noSlot) {
      this.#firstFree = this.#nextFree[freed]!;
      return freed;
    }
    if (this.#end === this.capacity) this.#grow();
    return this.#end++;
  }

  #grow(): void {
    const capacity = 2 * this.capacity;
    this.low = grown(this.low, capacity);
    this.high = grown(this.high, capacity);
    this.#used = grown(this.#used, capacity);
    this.#nextFree = grown(this.#nextFree, capacity);
    this.#buckets = new Int32Array(2 * capacity).fill(noSlot);
    for (let slot = 0; slot < this.#end; slot++) if (this.isUsed(slot)) this.#link(slot);
  }

  #hashAt(slot: number): number {
    return hashOf(this.low[slot]!, this.high[slot]!, this.#hashSeed);
  }

  #link(slot: number): void {
    const mask = this.#buckets.length - 1;
    let at = this.#hashAt(slot) & mask;
    while (this.#buckets[at] !== noSlot) at = (at + 1) & mask;
    this.#buckets[at] = slot;
  }

  /** Removes the slot by backward-shift deletion, so that no probe stops early at the emptied bucket. */
  #unlink(slot: number): void {
    const buckets = this.#buckets;
    const mask = buckets.length - 1;
    let gap = this.#hashAt(slot) & mask;
    while (buckets[gap] !== slot) gap = (gap + 1) & mask;
    for (let at = (gap + 1) & mask; buckets[at] !== noSlot; at = (at + 1) & mask) {
      const home = this.#hashAt(buckets[at]!) & mask;
      // An entry whose home bucket is after the gap must stay where it is.
      if (((at - home) & mask) < ((at - gap) & mask)) continue;
      buckets[gap] = buckets[at]!;
      gap = at;
    }
    buckets[gap] = noSlot;
  }
}
