/**
 * An ordered map from key bytes to record IDs, implemented as a B+tree of `KeyNodes`.
 *
 * Invariants: all leaves have the same depth and are linked in key order. No node is empty, except the root leaf of an
 * empty tree. `moves` is incremented whenever a slot may have moved, which invalidates (leaf, slot) positions.
 *
 * Appending to the end of a full leaf starts a new leaf instead of splitting it, so keys inserted in order fill their
 * leaves completely.
 */
import { arenaChunkShift, arenaUnitMask, type KeyArena } from "./key-index-arena.js";
import type { GenerationTable } from "./key-index-generations.js";
import type { LivenessLog } from "./key-index-liveness-log.js";
import { innerKind, KeyNodes, leafKind, slotsMax, type NodeKind } from "./key-index-nodes.js";

const half = slotsMax / 2;
/** A B+tree node with at most this many used slots is merged with a neighbor, if the result has at most `mergedMax`. */
const mergeBelow = slotsMax / 4;
const mergedMax = (slotsMax * 3) / 4;
/** Maximum tree height. With 64 slots per node, at least a quarter full, this is far more than 2^32 records need. */
const heightMax = 32;

/** The data structures shared by the index, its cursors and its scans. */
export interface KeyIndexParts {
  readonly arena: KeyArena;
  readonly records: GenerationTable;
  readonly tree: KeyTree;
  readonly livenessLog: LivenessLog;
}

export class KeyTree {
  readonly nodes: KeyNodes;
  readonly #arena: KeyArena;
  readonly #records: GenerationTable;
  #root: number;
  /** Levels of inner nodes above the leaves. */
  #height = 0;
  moves = 0;
  /** Number of records in the tree. */
  size = 0;
  /** The path taken by the last `descend`: the inner nodes from the root down, and the child slot chosen in each. */
  readonly #pathNodes = new Uint32Array(heightMax);
  readonly #pathSlots = new Uint8Array(heightMax);
  /** The leaf at the end of that path, or 0 if the tree has changed since. */
  lastLeaf = 0;

  constructor(arena: KeyArena, records: GenerationTable) {
    this.nodes = new KeyNodes(arena, records);
    this.#arena = arena;
    this.#records = records;
    this.#root = this.nodes.create(leafKind);
  }

  /** Returns the leaf whose range contains the key, and records the path to it. */
  descend(bytes: Uint8Array, start: number, end: number): number {
    let node = this.#root;
    for (let depth = 0; depth < this.#height; depth++) {
      const slot = this.nodes.childSlot(node, bytes, start, end);
      this.#pathNodes[depth] = node;
      this.#pathSlots[depth] = slot;
      node = this.nodes.value(node, slot);
    }
    return (this.lastLeaf = node);
  }

  /**
   * Returns the key's record, or 0 if it is absent, and has the effect of `descend`. It tries the last leaf first, because
   * a transaction looks up the same key several times, and a delete visits keys in order.
   */
  find(bytes: Uint8Array, start: number, end: number): number {
    const nearby = this.lastLeaf === 0 ? 0 : this.nodes.find(this.lastLeaf, bytes, start, end);
    return nearby !== 0 ? nearby : this.nodes.find(this.descend(bytes, start, end), bytes, start, end);
  }

  /**
   * Updates the live counts along the path of the last `descend`. `keys` is 1 for a creation, −1 for a deletion and 0
   * for an update. `bytes` is the change in the total size of live keys and values.
   */
  addLive(leaf: number, keys: 1 | 0 | -1, bytes: number): void {
    for (let depth = 0; depth < this.#height; depth++) this.nodes.addLive(this.#pathNodes[depth]!, keys, bytes);
    this.nodes.addLive(leaf, keys, bytes);
  }

  /** Returns the number of live keys that sort before `bytes[start, end)`, including that key if `inclusive` is set. */
  liveBefore(bytes: Uint8Array, start: number, end: number, inclusive: boolean): number {
    const leaf = this.descend(bytes, start, end);
    const slot = this.nodes.lowerBound(leaf, leafKind, bytes, start, end);
    let live = this.nodes.liveBefore(leaf, leafKind, this.nodes.matched && inclusive ? slot + 1 : slot);
    for (let depth = 0; depth < this.#height; depth++)
      live += this.nodes.liveBefore(this.#pathNodes[depth]!, innerKind, this.#pathSlots[depth]!);
    return live;
  }

  /** Returns the total size of the live keys that sort before `bytes[start, end)`, and of their values. */
  liveBytesBefore(bytes: Uint8Array, start: number, end: number): number {
    const leaf = this.descend(bytes, start, end);
    let live = this.nodes.liveBytesBefore(leaf, leafKind, this.nodes.lowerBound(leaf, leafKind, bytes, start, end));
    for (let depth = 0; depth < this.#height; depth++)
      live += this.nodes.liveBytesBefore(this.#pathNodes[depth]!, innerKind, this.#pathSlots[depth]!);
    return live;
  }

  /** Returns a view of the live key at `offset` in the sequence of all live keys and values. `offset` is below `liveBytes`. */
  keyAtLiveByte(offset: number): Uint8Array {
    let child = this.#root;
    for (let depth = 0; depth <= this.#height; depth++) {
      const node = child;
      for (let slot = 0; slot < this.nodes.count(node); slot++) {
        child = this.nodes.value(node, slot);
        const bytes = depth < this.#height ? this.nodes.liveBytes(child) : this.#records.liveBytes(child);
        if (offset < bytes) break;
        offset -= bytes;
      }
    }
    return this.keyOf(child);
  }

  /** Returns a view of a record's key. */
  keyOf(record: number): Uint8Array {
    const ref = this.#records.keyRef(record);
    const start = (ref & arenaUnitMask) << 2;
    return this.#arena.chunks[ref >>> arenaChunkShift]!.subarray(start, start + this.#records.keyLength(record));
  }

  /** Number of live keys. */
  get live(): number {
    return this.nodes.live(this.#root);
  }

  /** Total size of the live keys and their values. */
  get liveBytes(): number {
    return this.nodes.liveBytes(this.#root);
  }

  /** Inserts the record of a new key. `leaf` must be the result of the last `descend`, for that key. */
  insert(leaf: number, record: number): void {
    this.#invalidatePositions();
    this.size++;
    if (!this.#records.isClosed(record)) this.addLive(leaf, 1, this.#records.liveBytes(record));
    const ref = this.#records.keyRef(record);
    const length = this.#records.keyLength(record);
    const chunk = this.#arena.chunks[ref >>> arenaChunkShift]!;
    const start = (ref & arenaUnitMask) << 2;
    const slot = this.nodes.lowerBound(leaf, leafKind, chunk, start, start + length);
    if (this.nodes.count(leaf) < slotsMax) {
      this.nodes.insert(leaf, leafKind, slot, record, ref, length);
      return;
    }
    const right = this.nodes.create(leafKind);
    this.nodes.linkAfter(leaf, right);
    if (slot < slotsMax) this.nodes.moveTail(leaf, right, leafKind, half);
    if (slot <= half) this.nodes.insert(leaf, leafKind, slot, record, ref, length);
    else this.nodes.insert(right, leafKind, slot === slotsMax ? 0 : slot - half, record, ref, length);
    this.nodes.recountLive(leaf, leafKind);
    this.nodes.recountLive(right, leafKind);
    this.#insertAfterLeaf(leaf, right);
  }

  /** Appends up to `slotsMax` records as a new leaf. They must be sorted by key, and greater than all existing keys. */
  appendLeaf(records: Uint32Array): void {
    const ref = this.#records.keyRef(records[0]!);
    const start = (ref & arenaUnitMask) << 2;
    const end = start + this.#records.keyLength(records[0]!);
    const last = this.descend(this.#arena.chunks[ref >>> arenaChunkShift]!, start, end);
    this.#invalidatePositions();
    this.size += records.length;
    if (this.nodes.count(last) === 0) return this.nodes.fill(last, records);
    const leaf = this.nodes.create(leafKind);
    this.nodes.linkAfter(last, leaf);
    this.nodes.fill(leaf, records);
    const [keys, bytes] = [this.nodes.live(leaf), this.nodes.liveBytes(leaf)];
    for (let depth = 0; depth < this.#height; depth++) this.nodes.addLive(this.#pathNodes[depth]!, keys, bytes);
    this.#insertAfterLeaf(last, leaf);
  }

  /**
   * Removes a deleted key, and merges nodes that have become small. The record and its key bytes must still be valid,
   * and the caller releases them afterwards.
   */
  remove(record: number): void {
    const ref = this.#records.keyRef(record);
    const chunk = this.#arena.chunks[ref >>> arenaChunkShift]!;
    const start = (ref & arenaUnitMask) << 2;
    const end = start + this.#records.keyLength(record);
    const leaf = this.descend(chunk, start, end);
    this.#invalidatePositions();
    this.nodes.remove(leaf, leafKind, this.nodes.lowerBound(leaf, leafKind, chunk, start, end));
    this.size--;
    this.#rebalance(leaf, this.#height - 1, leafKind);
  }

  #invalidatePositions(): void {
    this.moves++;
    this.lastLeaf = 0;
  }

  /** Inserts the new leaf `right` into the parent after `leaf`, with a separator between them. */
  #insertAfterLeaf(leaf: number, right: number): void {
    const last = this.nodes.count(leaf) - 1;
    const lastRef = this.nodes.keyRef(leaf, last, leafKind);
    const firstRef = this.nodes.keyRef(right, 0, leafKind);
    const firstLength = this.nodes.keyLength(right, 0, leafKind);
    const limit = Math.min(this.nodes.keyLength(leaf, last, leafKind), firstLength);
    // Use the shortest prefix of the right leaf's first key that is greater than the left leaf's last key.
    const length = this.#arena.commonLength(lastRef, firstRef, limit) + 1;
    const start = (firstRef & arenaUnitMask) << 2;
    const separator = this.#arena.store(this.#arena.chunks[firstRef >>> arenaChunkShift]!, start, start + length);
    this.#insertChild(this.#height - 1, right, separator, length);
  }

  /**
   * Inserts a child and its separator key after the slot that the last `descend` chose at `depth`, splitting full nodes
   * upward.
   */
  #insertChild(depth: number, child: number, separator: number, length: number): void {
    if (depth < 0) {
      this.#growRoot(child, separator, length);
      return;
    }
    const node = this.#pathNodes[depth]!;
    const slot = this.#pathSlots[depth]! + 1;
    if (this.nodes.count(node) < slotsMax) {
      this.nodes.insert(node, innerKind, slot, child, separator, length);
      return;
    }
    const right = this.nodes.create(innerKind);
    if (slot === slotsMax) {
      this.nodes.insertFirstChild(right, child);
      this.#recountLive(node, right);
      this.#insertChild(depth - 1, right, separator, length);
      return;
    }
    const middle = this.nodes.keyRef(node, half, innerKind);
    const middleLength = this.nodes.keyLength(node, half, innerKind);
    this.nodes.moveTail(node, right, innerKind, half);
    if (slot <= half) this.nodes.insert(node, innerKind, slot, child, separator, length);
    else this.nodes.insert(right, innerKind, slot - half, child, separator, length);
    this.#recountLive(node, right);
    this.#insertChild(depth - 1, right, middle, middleLength);
  }

  #recountLive(...inner: readonly number[]): void {
    for (const node of inner) this.nodes.recountLive(node, innerKind);
  }

  #growRoot(child: number, separator: number, length: number): void {
    const root = this.nodes.create(innerKind);
    this.nodes.insertFirstChild(root, this.#root);
    this.nodes.insert(root, innerKind, 1, child, separator, length);
    this.#recountLive(root);
    this.#root = root;
    this.#height++;
  }

  /**
   * Merges a small node with a sibling, or removes it if it is empty. Its parent is the node that the last `descend`
   * visited at `depth`.
   */
  #rebalance(node: number, depth: number, kind: NodeKind): void {
    if (depth < 0) {
      this.#shrinkRoot();
      return;
    }
    const count = this.nodes.count(node);
    if (count > mergeBelow) return;
    const parent = this.#pathNodes[depth]!;
    const slot = this.#pathSlots[depth]!;
    if (count === 0) this.#removeChild(parent, slot, kind);
    else if (this.#fits(count, parent, slot + 1)) this.#merge(parent, slot, kind);
    else if (this.#fits(count, parent, slot - 1)) this.#merge(parent, slot - 1, kind);
    else return;
    this.#rebalance(parent, depth - 1, innerKind);
  }

  #fits(count: number, parent: number, slot: number): boolean {
    if (slot < 0 || slot >= this.nodes.count(parent)) return false;
    return count + this.nodes.count(this.nodes.value(parent, slot)) <= mergedMax;
  }

  /** Merges the child at `slot` + 1 into the child at `slot`. */
  #merge(parent: number, slot: number, kind: NodeKind): void {
    const left = this.nodes.value(parent, slot);
    const right = this.nodes.value(parent, slot + 1);
    const separator = this.nodes.keyRef(parent, slot + 1, innerKind);
    const length = this.nodes.keyLength(parent, slot + 1, innerKind);
    // When merging inner nodes, the separator moves down with the first child. Leaves no longer need it.
    if (kind === innerKind) this.nodes.setFirstSeparator(right, separator, length);
    this.nodes.moveTail(right, left, kind, 0);
    this.nodes.addLive(left, this.nodes.live(right), this.nodes.liveBytes(right));
    if (kind === leafKind) {
      this.nodes.unlink(right);
      this.#arena.release(separator, length);
    }
    this.nodes.remove(parent, innerKind, slot + 1);
    this.nodes.release(right, kind);
  }

  /** Removes an empty child from its parent, which may become empty in turn. */
  #removeChild(parent: number, slot: number, kind: NodeKind): void {
    const child = this.nodes.value(parent, slot);
    const separatorSlot = slot === 0 ? 1 : slot;
    if (separatorSlot < this.nodes.count(parent)) {
      const length = this.nodes.keyLength(parent, separatorSlot, innerKind);
      this.#arena.release(this.nodes.keyRef(parent, separatorSlot, innerKind), length);
    }
    if (kind === leafKind) this.nodes.unlink(child);
    this.nodes.remove(parent, innerKind, slot);
    this.nodes.release(child, kind);
  }

  #shrinkRoot(): void {
    while (this.#height > 0 && this.nodes.count(this.#root) <= 1) {
      const root = this.#root;
      const empty = this.nodes.count(root) === 0;
      this.#root = empty ? this.nodes.create(leafKind) : this.nodes.value(root, 0);
      this.#height = empty ? 0 : this.#height - 1;
      this.nodes.release(root, innerKind);
    }
  }
}
