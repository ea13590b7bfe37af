/**
 * A pass over all keys, in time slices, that either compacts the key index or, for HashKV, only collects the revisions
 * that a compaction would keep (the keep set). Puts, tombstones and reads may happen between steps, because anything
 * they add is newer than the scan's revision. Two compactions must not overlap.
 */
import { arenaChunkShift, arenaUnitMask } from "./key-index-arena.js";
import { copyInto } from "./key-index-cursor.js";
import { leafKind, slotsMax } from "./key-index-nodes.js";
import { RevisionSet } from "./key-index-revision-set.js";
import type { KeyIndexParts } from "./key-index-tree.js";

/**
 * Number of hash table slots, in the set of kept revisions, whose memory can be prefaulted in the time it takes to
 * process one key.
 */
const slotsPerKey = 16;
/**
 * Maximum number of dropped generation records and revision history blocks to free after compacting each B+tree leaf.
 */
const sweepAfterLeaf = 4 * slotsMax;

export class KeyIndexScan {
  /**
   * The kept revisions at or below the scan's revision. Complete once `step` has returned false. A compaction keeps the
   * newest such revision of each key, including a tombstone exactly at the scan's revision. HashKV's set contains no
   * tombstones.
   */
  readonly available: RevisionSet;
  readonly #parts: KeyIndexParts;
  readonly #atRevision: number;
  readonly #drop: boolean;
  readonly #isCompacted: boolean;
  /** The first key not yet handled. */
  #position: Uint8Array = new Uint8Array(0);
  #positionLength = 0;
  #prepared = false;
  #walked = false;
  readonly #dead = new Uint8Array(slotsMax);
  readonly #deadRecords = new Uint32Array(slotsMax);

  /**
   * Compacts the key index if `drop` is set. Otherwise only collects the revisions that a compaction would keep, for
   * HashKV.
   */
  constructor(
    parts: KeyIndexParts,
    atRevision: number,
    { drop, isCompacted }: { drop: boolean; isCompacted: boolean },
  ) {
    this.#parts = parts;
    this.#atRevision = atRevision;
    this.#drop = drop;
    this.#isCompacted = isCompacted;
    // Each key adds at most one revision, and keys created later add none.
    this.available = new RevisionSet(parts.tree.size);
  }

  /** Processes about `keysMax` keys. Returns true if more work remains. */
  step(keysMax: number): boolean {
    if (!this.#prepared) {
      this.#prepared = !this.available.prepare(keysMax * slotsPerKey);
      return true;
    }
    let visited = 0;
    while (!this.#walked && visited < keysMax) visited += this.#walk(keysMax - visited);
    if (!this.#walked) return true;
    return this.#drop && this.#parts.records.sweep(keysMax) === keysMax;
  }

  /**
   * Walks B+tree leaves from the current position until about `keysMax` keys are processed or keys are removed, which
   * may move other keys within the tree. Returns the amount of work done.
   */
  #walk(keysMax: number): number {
    const { tree, records } = this.#parts;
    const nodes = tree.nodes;
    let leaf = tree.descend(this.#position, 0, this.#positionLength);
    let slot = nodes.lowerBound(leaf, leafKind, this.#position, 0, this.#positionLength);
    let visited = 0;
    for (;;) {
      visited += nodes.count(leaf) - slot + 1;
      const dead = this.#drop ? this.#compactLeaf(leaf, slot) : this.#keepLeaf(leaf, slot);
      const next = nodes.next(leaf);
      if (next === 0) this.#walked = true;
      else if (dead > 0 || visited >= keysMax) this.#setPosition(next);
      if (dead > 0) this.#removeDead(leaf, dead);
      if (this.#drop) visited += records.sweep(sweepAfterLeaf);
      if (next === 0 || dead > 0 || visited >= keysMax) return visited;
      leaf = next;
      slot = 0;
    }
  }

  #keepLeaf(leaf: number, firstSlot: number): number {
    const { tree, records } = this.#parts;
    const count = tree.nodes.count(leaf);
    for (let slot = firstSlot; slot < count; slot++) {
      records.keep(tree.nodes.value(leaf, slot), this.#atRevision, this.available, this.#isCompacted);
    }
    return 0;
  }

  /** Compacts the keys of a leaf. Marks those with no revisions left, and returns how many there are. */
  #compactLeaf(leaf: number, firstSlot: number): number {
    const { tree, records } = this.#parts;
    const count = tree.nodes.count(leaf);
    let dead = 0;
    this.#dead.fill(0);
    for (let slot = firstSlot; slot < count; slot++) {
      const record = tree.nodes.value(leaf, slot);
      if (!records.compact(record, this.#atRevision, this.available)) continue;
      this.#dead[slot] = 1;
      this.#deadRecords[dead++] = record;
    }
    return dead;
  }

  #removeDead(leaf: number, dead: number): void {
    const { tree, records, arena } = this.#parts;
    tree.removeMarked(leaf, this.#dead);
    for (let i = 0; i < dead; i++) {
      const record = this.#deadRecords[i]!;
      arena.release(records.keyRef(record), records.keyLength(record));
      records.release(record);
    }
  }

  /** Saves the leaf's first key as the position at which the scan resumes. */
  #setPosition(leaf: number): void {
    const { tree, arena } = this.#parts;
    const ref = tree.nodes.keyRef(leaf, 0, leafKind);
    const start = (ref & arenaUnitMask) << 2;
    this.#positionLength = tree.nodes.keyLength(leaf, 0, leafKind);
    const chunk = arena.chunks[ref >>> arenaChunkShift]!;
    this.#position = copyInto(this.#position, chunk, start, start + this.#positionLength);
  }
}
