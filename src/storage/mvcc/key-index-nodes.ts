/**
 * The nodes of the key index's B+tree: their layout, and search and slot moves within a node.
 *
 * A node has up to 64 slots. In a leaf, each slot is a key's record. In an inner node, slot i is a child preceded by
 * separator i, a byte string in the arena, such that keys of child i − 1 < separator i ≤ keys of child i. Slot 0 of an
 * inner node has no separator, so its keys start at slot 1.
 *
 * All keys of a node share their first `prefix` bytes, and each slot stores the next four bytes as its "head". A search
 * therefore runs over adjacent words, and reads the arena only for the prefix and when heads are equal.
 */
import { fail } from "../../platform/base/index.js";
import { headOf, type KeyArena } from "./key-index-arena.js";
import type { GenerationTable } from "./key-index-generations.js";
import { slabChunkMask, slabChunkShift, WordSlab } from "./key-index-slab.js";

export const slotsMax = 64;
const countAt = 0;
const prefixAt = 1;
/* The neighboring leaves, or 0 at either end. */
const nextAt = 2;
const previousAt = 3;
/** Number of live keys in the node's subtree. */
const liveAt = 4;
/** Total size of the live keys in the node's subtree and of their values: the low word, then the high word. */
const liveBytesAt = 5;
const headsAt = 7;
const valuesAt = headsAt + slotsMax;
const separatorRefAt = valuesAt + slotsMax;
const separatorLengthAt = separatorRefAt + slotsMax;
const leafClass = 0;
const innerClass = 1;
const two32 = 4294967296;

/** The node kinds. Each value is also the first slot that has a key in a node of that kind. */
export const leafKind = 0;
export const innerKind = 1;
export type NodeKind = typeof leafKind | typeof innerKind;

export class KeyNodes {
  readonly #slab = new WordSlab([separatorRefAt, separatorLengthAt + slotsMax]);
  readonly #arena: KeyArena;
  readonly #records: GenerationTable;
  /** True if the last `lowerBound` found its key exactly at the returned slot. */
  matched = false;
  /** See `preload`. */
  preloaded = 0;

  constructor(arena: KeyArena, records: GenerationTable) {
    this.#arena = arena;
    this.#records = records;
  }

  get memoryBytes(): number {
    return this.#slab.memoryBytes;
  }
  get usedBytes(): number {
    return this.#slab.usedBytes;
  }

  create(kind: NodeKind): number {
    const node = this.#slab.allocate(kind === leafKind ? leafClass : innerClass);
    this.#words(node).fill(0, node & slabChunkMask, (node & slabChunkMask) + headsAt);
    return node;
  }

  release(node: number, kind: NodeKind): void {
    this.#slab.release(node, kind === leafKind ? leafClass : innerClass);
  }

  count(node: number): number {
    return this.#words(node)[(node & slabChunkMask) + countAt]!;
  }

  live(node: number): number {
    return this.#words(node)[(node & slabChunkMask) + liveAt]!;
  }

  liveBytes(node: number): number {
    const words = this.#words(node);
    const at = (node & slabChunkMask) + liveBytesAt;
    return words[at]! + words[at + 1]! * two32;
  }

  /** Adds to the node's live key count and live byte count. */
  addLive(node: number, keys: number, bytes: number): void {
    this.#setLive(node, this.live(node) + keys, this.liveBytes(node) + bytes);
  }

  /** Recomputes a node's live counts after its slots have changed. Its children's counts must be correct. */
  recountLive(node: number, kind: NodeKind): void {
    const count = this.count(node);
    this.#setLive(node, this.liveBefore(node, kind, count), this.liveBytesBefore(node, kind, count));
  }

  #setLive(node: number, keys: number, bytes: number): void {
    const words = this.#words(node);
    const at = node & slabChunkMask;
    words[at + liveAt] = keys;
    // A Uint32Array store keeps only the low 32 bits.
    words[at + liveBytesAt] = bytes;
    words[at + liveBytesAt + 1] = bytes / two32;
  }

  /** Returns the number of live (not deleted) keys under this B+tree node's slots before `slot`. */
  liveBefore(node: number, kind: NodeKind, slot: number): number {
    const words = this.#words(node);
    const values = (node & slabChunkMask) + valuesAt;
    let live = 0;
    if (kind === innerKind) for (let i = 0; i < slot; i++) live += this.live(words[values + i]!);
    else for (let i = 0; i < slot; i++) live += this.#records.isClosed(words[values + i]!) ? 0 : 1;
    return live;
  }

  /** Returns the total size of the live keys and their values under the slots before `slot`. */
  liveBytesBefore(node: number, kind: NodeKind, slot: number): number {
    const words = this.#words(node);
    const values = (node & slabChunkMask) + valuesAt;
    let bytes = 0;
    for (let i = 0; i < slot; i++) {
      const value = words[values + i]!;
      bytes += kind === innerKind ? this.liveBytes(value) : this.#records.liveBytes(value);
    }
    return bytes;
  }

  next(leaf: number): number {
    return this.#words(leaf)[(leaf & slabChunkMask) + nextAt]!;
  }

  /** Returns the record or child in a slot. */
  value(node: number, slot: number): number {
    return this.#words(node)[(node & slabChunkMask) + valuesAt + slot]!;
  }

  keyRef(node: number, slot: number, kind: NodeKind): number {
    if (kind === leafKind) return this.#records.keyRef(this.value(node, slot));
    return this.#words(node)[(node & slabChunkMask) + separatorRefAt + slot]!;
  }

  keyLength(node: number, slot: number, kind: NodeKind): number {
    if (kind === leafKind) return this.#records.keyLength(this.value(node, slot));
    return this.#words(node)[(node & slabChunkMask) + separatorLengthAt + slot]!;
  }

  /**
   * Loads the records and keys of a leaf into the CPU cache. They are scattered in memory, and in these short loops the
   * CPU waits for several at once. The result is stored only so that V8 keeps the reads.
   */
  preload(leaf: number): void {
    const count = this.count(leaf);
    let bits = 0;
    for (let slot = 0; slot < count; slot++) bits ^= this.#records.preload(this.value(leaf, slot));
    for (let slot = 0; slot < count; slot++)
      bits ^= this.#arena.preload(this.keyRef(leaf, slot, leafKind), this.keyLength(leaf, slot, leafKind));
    this.preloaded = bits & 1;
  }

  /** Returns the first slot whose key is ≥ `bytes[start, end)`, or the slot count if there is none. Sets `matched`. */
  lowerBound(node: number, kind: NodeKind, bytes: Uint8Array, start: number, end: number): number {
    this.matched = false;
    const words = this.#words(node);
    const at = node & slabChunkMask;
    const count = words[at + countAt]!;
    if (count <= kind) return kind;
    const prefix = words[at + prefixAt]!;
    const order = this.#arena.comparePrefix(this.keyRef(node, kind, kind), prefix, bytes, start, end);
    if (order !== 0) return order < 0 ? kind : count;
    const heads = at + headsAt;
    const head = headOf(bytes, start + prefix, end);
    let lo: number = kind;
    let hi = count;
    while (lo < hi) {
      const middle = (lo + hi) >>> 1;
      if (words[heads + middle]! < head) lo = middle + 1;
      else hi = middle;
    }
    while (hi < count && words[heads + hi] === head) hi++;
    while (lo < hi) {
      const middle = (lo + hi) >>> 1;
      const ref = this.keyRef(node, middle, kind);
      const compared = this.#arena.compare(ref, this.keyLength(node, middle, kind), bytes, start, end, prefix);
      if (compared === 0) {
        this.matched = true;
        return middle;
      }
      if (compared > 0) lo = middle + 1;
      else hi = middle;
    }
    return lo;
  }

  /**
   * Returns a key's record in a B+tree leaf, or 0 if it is absent. Unlike `lowerBound`, this assumes that the key
   * starts with the prefix shared by the leaf's keys, and compares the whole key at the end, which saves reading
   * another key.
   */
  find(leaf: number, bytes: Uint8Array, start: number, end: number): number {
    const words = this.#words(leaf);
    const at = leaf & slabChunkMask;
    const count = words[at + countAt]!;
    const heads = at + headsAt;
    const head = headOf(bytes, start + words[at + prefixAt]!, end);
    let lo = 0;
    let hi = count;
    while (lo < hi) {
      const middle = (lo + hi) >>> 1;
      if (words[heads + middle]! < head) lo = middle + 1;
      else hi = middle;
    }
    while (hi < count && words[heads + hi] === head) hi++;
    while (lo < hi) {
      const middle = (lo + hi) >>> 1;
      const record = words[at + valuesAt + middle]!;
      const ref = this.#records.keyRef(record);
      const compared = this.#arena.compare(ref, this.#records.keyLength(record), bytes, start, end, 0);
      if (compared === 0) return record;
      if (compared > 0) lo = middle + 1;
      else hi = middle;
    }
    return 0;
  }

  /** Returns the slot of the child whose range contains the key. */
  childSlot(inner: number, bytes: Uint8Array, start: number, end: number): number {
    const slot = this.lowerBound(inner, innerKind, bytes, start, end);
    return this.matched ? slot : slot - 1;
  }

  /** Inserts a value and its key (in a leaf, the record's key) at a slot. The node must not be full. */
  insert(node: number, kind: NodeKind, slot: number, value: number, keyRef: number, keyLength: number): void {
    const words = this.#words(node);
    const at = node & slabChunkMask;
    const count = words[at + countAt]!;
    if (count >= slotsMax) fail("mvcc: insertion into a full node", { node, count });
    if (count <= kind) words[at + prefixAt] = keyLength;
    else if (slot === kind || slot === count) this.#shortenPrefix(node, kind, keyRef, keyLength);
    const lanes = kind === leafKind ? 2 : 4;
    for (let lane = 0; lane < lanes; lane++) {
      const from = at + headsAt + lane * slotsMax + slot;
      words.copyWithin(from + 1, from, from + count - slot);
    }
    words[at + countAt] = count + 1;
    words[at + headsAt + slot] = this.#arena.head(keyRef, keyLength, words[at + prefixAt]!);
    words[at + valuesAt + slot] = value;
    if (kind === leafKind) return;
    words[at + separatorRefAt + slot] = keyRef;
    words[at + separatorLengthAt + slot] = keyLength;
  }

  /** Fills an empty leaf with records that are sorted by key. */
  fill(leaf: number, records: Uint32Array): void {
    const at = leaf & slabChunkMask;
    this.#words(leaf).set(records, at + valuesAt);
    this.#words(leaf)[at + countAt] = records.length;
    this.#rebuildHeads(leaf, leafKind);
    this.recountLive(leaf, leafKind);
  }

  /** Adds the first child, which has no separator key, to an empty inner node of the B+tree. */
  insertFirstChild(inner: number, child: number): void {
    const at = inner & slabChunkMask;
    this.#words(inner)[at + countAt] = 1;
    this.#words(inner)[at + valuesAt] = child;
  }

  /**
   * Removes a slot from a B+tree node without releasing its key bytes. The prefix shared by the node's keys remains
   * valid.
   */
  remove(node: number, kind: NodeKind, slot: number): void {
    const words = this.#words(node);
    const at = node & slabChunkMask;
    const count = words[at + countAt]!;
    const lanes = kind === leafKind ? 2 : 4;
    for (let lane = 0; lane < lanes; lane++) {
      const from = at + headsAt + lane * slotsMax + slot;
      words.copyWithin(from, from + 1, from + count - slot);
    }
    words[at + countAt] = count - 1;
  }

  /**
   * Moves the slots of B+tree node `from`, starting at slot `first`, to the end of node `to`, whose keys must all be
   * smaller.
   */
  moveTail(from: number, to: number, kind: NodeKind, first: number): void {
    const source = this.#words(from);
    const target = this.#words(to);
    const sourceAt = from & slabChunkMask;
    const targetAt = to & slabChunkMask;
    const moved = source[sourceAt + countAt]! - first;
    const held = target[targetAt + countAt]!;
    const lanes = kind === leafKind ? 2 : 4;
    for (let lane = 1; lane < lanes; lane++) {
      const fromAt = sourceAt + headsAt + lane * slotsMax + first;
      const toAt = targetAt + headsAt + lane * slotsMax + held;
      for (let i = 0; i < moved; i++) target[toAt + i] = source[fromAt + i]!;
    }
    target[targetAt + countAt] = held + moved;
    source[sourceAt + countAt] = first;
    this.#rebuildHeads(from, kind);
    this.#rebuildHeads(to, kind);
  }

  /** Gives slot 0 of an inner node a separator, so that it can be appended to another node. `moveTail` must follow. */
  setFirstSeparator(inner: number, ref: number, length: number): void {
    const at = inner & slabChunkMask;
    this.#words(inner)[at + separatorRefAt] = ref;
    this.#words(inner)[at + separatorLengthAt] = length;
  }

  /** Links a new leaf in after another. */
  linkAfter(leaf: number, added: number): void {
    const next = this.next(leaf);
    this.#words(leaf)[(leaf & slabChunkMask) + nextAt] = added;
    this.#words(added)[(added & slabChunkMask) + previousAt] = leaf;
    this.#words(added)[(added & slabChunkMask) + nextAt] = next;
    if (next !== 0) this.#words(next)[(next & slabChunkMask) + previousAt] = added;
  }

  unlink(leaf: number): void {
    const next = this.next(leaf);
    const previous = this.#words(leaf)[(leaf & slabChunkMask) + previousAt]!;
    if (previous !== 0) this.#words(previous)[(previous & slabChunkMask) + nextAt] = next;
    if (next !== 0) this.#words(next)[(next & slabChunkMask) + previousAt] = previous;
  }

  /**
   * Recomputes the longest prefix shared by the node's keys, and each slot's head (the four key bytes after that
   * prefix).
   */
  #rebuildHeads(node: number, kind: NodeKind): void {
    const count = this.count(node);
    if (count <= kind) return;
    const first = this.keyRef(node, kind, kind);
    const last = this.keyRef(node, count - 1, kind);
    const limit = Math.min(this.keyLength(node, kind, kind), this.keyLength(node, count - 1, kind));
    this.#setPrefix(node, kind, first === last ? limit : this.#arena.commonLength(first, last, limit));
  }

  /** Shortens the prefix shared by the node's keys, if necessary, so that the given key also starts with it. */
  #shortenPrefix(node: number, kind: NodeKind, keyRef: number, keyLength: number): void {
    const prefix = this.#words(node)[(node & slabChunkMask) + prefixAt]!;
    const limit = Math.min(prefix, keyLength);
    const common = this.#arena.commonLength(this.keyRef(node, kind, kind), keyRef, limit);
    if (common < prefix) this.#setPrefix(node, kind, common);
  }

  #setPrefix(node: number, kind: NodeKind, prefix: number): void {
    const words = this.#words(node);
    const at = node & slabChunkMask;
    const count = words[at + countAt]!;
    words[at + prefixAt] = prefix;
    for (let slot: number = kind; slot < count; slot++) {
      const ref = this.keyRef(node, slot, kind);
      words[at + headsAt + slot] = this.#arena.head(ref, this.keyLength(node, slot, kind), prefix);
    }
  }

  #words(node: number): Uint32Array {
    return this.#slab.chunks[node >>> slabChunkShift]!;
  }
}
