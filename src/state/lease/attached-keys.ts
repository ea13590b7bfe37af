/**
 * A two-way index between keys and leases: a hash table from key to lease, and a linked list of keys for each lease. It
 * uses only typed arrays, so it needs about 60 bytes per key in addition to the key itself and gives the garbage
 * collector nothing to trace.
 */
import { ascending, hashOfBytes, KeyBytes, sortInSlices } from "../../platform/base/index.js";
import { grown, type IdTable } from "./id-table.js";

const sizeMin = 16;
const none = -1;
/** Number of keys that are collected or compared per time slice (under 1 ms). */
const stepsPerSlice = 10_000;

/**
 * A cursor over a lease's keys. It records its index because installing a snapshot replaces the table's `AttachedKeys`.
 */
export interface KeyWalk {
  readonly keys: AttachedKeys;
  item: number;
}

export type KeyVisitor = (bytes: Uint8Array, length: number) => void;

export class AttachedKeys {
  readonly #ids: IdTable;
  readonly #hashSeed: number;
  readonly #names = new KeyBytes();
  /** Indexed by lease slot: the first item of the lease's list, and the list's length. */
  #first = new Int32Array(0);
  #counts = new Uint32Array(0);
  // Indexed by item. Each item is one attached key.
  #address = new Uint32Array(sizeMin);
  #length = new Uint32Array(sizeMin);
  #hash = new Uint32Array(sizeMin);
  #slot = new Int32Array(sizeMin);
  #next = new Int32Array(sizeMin);
  #previous = new Int32Array(sizeMin);
  #buckets = new Int32Array(2 * sizeMin).fill(none);
  #firstFree = none;
  #end = 0;
  #count = 0;
  #keyBytes = 0;
  /** The buffer that `readAt` returns. */
  #key = new Uint8Array(0);
  readonly #walks = new Set<KeyWalk>();
  /**
   * Cache for `every`, by lease slot: all keys from list item `from` onward have passed the check identified by `by`.
   */
  readonly #approved = new Map<number, { readonly by: object; from: number }>();

  /** `ids` provides the lease slots. For `hashSeed`, see `IdTable`. */
  constructor(ids: IdTable, hashSeed: number) {
    this.#ids = ids;
    this.#hashSeed = hashSeed;
  }

  /** Number of keys attached to any lease. */
  get count(): number {
    return this.#count;
  }
  get keyBytes(): number {
    return this.#keyBytes;
  }

  countOf(slot: number): number {
    return this.#counts[slot]!;
  }

  /** Initializes the empty key list of a new lease at `slot`. */
  addLease(slot: number): void {
    if (slot >= this.#first.length) {
      this.#first = grown(this.#first, this.#ids.capacity);
      this.#counts = grown(this.#counts, this.#ids.capacity);
    }
    this.#first[slot] = none;
    this.#counts[slot] = 0;
  }

  /** Detaches all keys of the removed lease at `slot`. */
  removeLease(slot: number): void {
    this.#approved.delete(slot);
    while (this.#first[slot] !== none) this.#remove(this.#first[slot]!);
  }

  /**
   * Attaches the key `bytes[start, end)` to the lease at `slot`, or detaches it if `slot` is −1. Returns its previous
   * slot, or −1.
   */
  attach(bytes: Uint8Array, start: number, end: number, slot: number): number {
    if (slot === none && this.#count === 0) return none;
    const hash = hashOfBytes(bytes, start, end, this.#hashSeed);
    const item = this.#find(hash, bytes, start, end);
    const previous = item === none ? none : this.#slot[item]!;
    if (item === none) {
      if (slot !== none) this.#add(hash, bytes, start, end, slot);
    } else if (slot === none) {
      this.#remove(item);
    } else if (previous !== slot) {
      this.#unlinkFromLease(item);
      this.#linkToLease(item, slot);
    }
    return previous;
  }

  /** Returns copies of the keys of the lease at `slot`, most recently attached first. */
  keysOf(slot: number): Uint8Array[] {
    const keys: Uint8Array[] = [];
    for (let item = this.#first[slot]!; item !== none; item = this.#next[item]!) {
      keys.push(this.#names.copy(this.#address[item]!, this.#length[item]!));
    }
    return keys;
  }

  /**
   * Returns whether every key of the lease at `slot` satisfies `predicate`, whose results must be stable for a given
   * `by`. Success is cached, so a repeated call with the same `by` checks only the keys attached since.
   */
  every(slot: number, by: object, predicate: (key: Uint8Array) => boolean): boolean {
    const approved = this.#approved.get(slot);
    const end = approved?.by === by ? approved.from : none;
    const first = this.#first[slot]!;
    for (let item = first; item !== end; item = this.#next[item]!)
      if (!predicate(this.#names.copy(this.#address[item]!, this.#length[item]!))) return false;
    this.#approved.set(slot, { by, from: first });
    return true;
  }

  /**
   * Starts iterating over the keys of the lease at `slot`, which may change during the walk. Each key that stays
   * attached from the start to the end of the walk is visited exactly once. The caller must call `endWalk`.
   */
  walk(slot: number): KeyWalk {
    const walk = { keys: this, item: this.#first[slot]! };
    this.#walks.add(walk);
    return walk;
  }

  /** Returns a copy of the next key, or null at the end. */
  nextOf(walk: KeyWalk): Uint8Array | null {
    const { item } = walk;
    if (item === none) return null;
    walk.item = this.#next[item]!;
    return this.#names.copy(this.#address[item]!, this.#length[item]!);
  }

  endWalk(walk: KeyWalk): void {
    this.#walks.delete(walk);
  }

  /**
   * Returns a copy of the key at `position`, or null if it is unused. Positions range from 0 to `positionCount`, and
   * keys never move.
   */
  keyAt(position: number): Uint8Array | null {
    return this.#slot[position] === none ? null : this.#names.copy(this.#address[position]!, this.#length[position]!);
  }
  /** Like `keyAt` for a used position, but returns a buffer that starts with the key, and that the next call reuses. */
  readAt(position: number): Uint8Array {
    const length = this.#length[position]!;
    if (length > this.#key.length) this.#key = new Uint8Array(2 * length);
    this.#names.copyInto(this.#address[position]!, length, this.#key);
    return this.#key;
  }
  lengthAt(position: number): number {
    return this.#length[position]!;
  }
  get positionCount(): number {
    return this.#end;
  }
  /** Returns the lease slot of the key at `position`, or −1 if it is unused. */
  slotAt(position: number): number {
    return this.#slot[position]!;
  }

  /**
   * Passes the keys of the lease at `slot` to `visit` in key order, as `bytes[0, length)`. Yields after `visitsMax` keys,
   * and while it sorts. `visit` may detach its key, but no other key may be attached or detached until the end.
   */
  *visitInOrder(slot: number, visitsMax: number, visit: KeyVisitor): Generator<undefined, void> {
    const items = this.#counts[slot] === 1 ? [this.#first[slot]!] : yield* this.#sortedItems(slot);
    for (let i = 0; i < items.length; i++) {
      if (i > 0 && i % visitsMax === 0) yield;
      visit(this.readAt(items[i]!), this.lengthAt(items[i]!));
    }
  }

  /**
   * Most comparisons use only the first bytes after the prefix that all keys share. The sort starts from the order of
   * attachment, which is often close to key order.
   */
  *#sortedItems(slot: number): Generator<undefined, Uint32Array> {
    const [names, address, length, first] = [this.#names, this.#address, this.#length, this.#first[slot]!];
    const items = new Uint32Array(this.#counts[slot]!);
    let shared = length[first] ?? 0;
    for (let item = first, count = 0; item !== none; item = this.#next[item]!) {
      items[items.length - ++count] = item;
      shared = names.sharedLength(address[first]!, address[item]!, Math.min(shared, length[item]!));
      if (count % stepsPerSlice === 0) yield;
    }
    const heads = new Float64Array(items.length);
    for (let at = 0; at < items.length; at++) {
      heads[at] = names.head(address[items[at]!]!, length[items[at]!]!, shared);
      if ((at + 1) % stepsPerSlice === 0) yield;
    }
    const compare = (a: number, b: number): number =>
      names.compare(address[a]!, length[a]!, address[b]!, length[b]!, shared);
    const before = (a: number, b: number): boolean => (heads[a]! - heads[b]! || compare(items[a]!, items[b]!)) < 0;
    const order = yield* sortInSlices(ascending(items.length), before, stepsPerSlice);
    for (let at = 0; at < order.length; at++) order[at] = items[order[at]!]!;
    return order;
  }

  #find(hash: number, bytes: Uint8Array, start: number, end: number): number {
    const mask = this.#buckets.length - 1;
    for (let at = hash & mask; ; at = (at + 1) & mask) {
      const item = this.#buckets[at]!;
      if (item === none) return none;
      if (this.#hash[item] !== hash || this.#length[item] !== end - start) continue;
      if (this.#names.equals(this.#address[item]!, end - start, bytes, start)) return item;
    }
  }

  #add(hash: number, bytes: Uint8Array, start: number, end: number, slot: number): void {
    const item = this.#allocateItem();
    this.#address[item] = this.#names.add(bytes, start, end);
    this.#length[item] = end - start;
    this.#hash[item] = hash;
    this.#count++;
    this.#keyBytes += end - start;
    this.#linkToTable(item);
    this.#linkToLease(item, slot);
  }

  #remove(item: number): void {
    this.#unlinkFromLease(item);
    this.#unlinkFromTable(item);
    this.#names.remove(this.#address[item]!, this.#length[item]!);
    this.#slot[item] = none;
    this.#next[item] = this.#firstFree;
    this.#firstFree = item;
    this.#count--;
    this.#keyBytes -= this.#length[item]!;
  }

  #linkToLease(item: number, slot: number): void {
    const first = this.#first[slot]!;
    this.#slot[item] = slot;
    this.#next[item] = first;
    this.#previous[item] = none;
    if (first !== none) this.#previous[first] = item;
    this.#first[slot] = item;
    this.#counts[slot]!++;
  }

  #unlinkFromLease(item: number): void {
    const slot = this.#slot[item]!;
    const next = this.#next[item]!;
    const previous = this.#previous[item]!;
    if (this.#walks.size > 0) for (const walk of this.#walks) if (walk.item === item) walk.item = next;
    const approved = this.#approved.get(slot);
    if (approved?.from === item) approved.from = next;
    if (previous === none) this.#first[slot] = next;
    else this.#next[previous] = next;
    if (next !== none) this.#previous[next] = previous;
    this.#counts[slot]!--;
  }

  #allocateItem(): number {
    const freed = this.#firstFree;
    if (freed !== none) {
      this.#firstFree = this.#next[freed]!;
      return freed;
    }
    if (this.#end === this.#address.length) this.#grow();
    return this.#end++;
  }

  /** Doubles the capacity. Only called when the free list is empty, so every item is in the table. */
  #grow(): void {
    const size = 2 * this.#address.length;
    this.#address = grown(this.#address, size);
    this.#length = grown(this.#length, size);
    this.#hash = grown(this.#hash, size);
    this.#slot = grown(this.#slot, size);
    this.#next = grown(this.#next, size);
    this.#previous = grown(this.#previous, size);
    this.#buckets = new Int32Array(2 * size).fill(none);
    for (let item = 0; item < this.#end; item++) this.#linkToTable(item);
  }

  #linkToTable(item: number): void {
    const mask = this.#buckets.length - 1;
    let at = this.#hash[item]! & mask;
    while (this.#buckets[at] !== none) at = (at + 1) & mask;
    this.#buckets[at] = item;
  }

  /** Removes the item from the hash table by backward-shift deletion, as in `IdTable`. */
  #unlinkFromTable(item: number): void {
    const buckets = this.#buckets;
    const mask = buckets.length - 1;
    let gap = this.#hash[item]! & mask;
    while (buckets[gap] !== item) gap = (gap + 1) & mask;
    for (let at = (gap + 1) & mask; buckets[at] !== none; at = (at + 1) & mask) {
      const home = this.#hash[buckets[at]!]! & mask;
      if (((at - home) & mask) < ((at - gap) & mask)) continue;
      buckets[gap] = buckets[at]!;
      gap = at;
    }
    buckets[gap] = none;
  }
}
