/**
 * A pass over all keys, in time slices, that collects for HashKV the revisions that a compaction would keep. Puts,
 * tombstones and reads may happen between steps, because anything they add is newer than the scan's revision.
 */
import { arenaChunkShift, arenaUnitMask } from "./key-index-arena.js";
import { copyInto } from "./key-index-cursor.js";
import { leafKind } from "./key-index-nodes.js";
import { RevisionSet } from "./key-index-revision-set.js";
import type { KeyIndexParts } from "./key-index-tree.js";

/**
 * Number of hash table slots, in the set of kept revisions, whose memory can be prefaulted in the time it takes to
 * process one key.
 */
const slotsPerKey = 16;

export class KeyIndexScan {
  /** The kept revisions at or below the scan's revision, without tombstones. Complete once `step` has returned false. */
  readonly available: RevisionSet;
  readonly #parts: KeyIndexParts;
  readonly #atRevision: number;
  readonly #isCompacted: boolean;
  /** The first key not yet handled. */
  #position: Uint8Array = new Uint8Array(0);
  #positionLength = 0;
  #prepared = false;
  #walked = false;

  constructor(parts: KeyIndexParts, atRevision: number, isCompacted: boolean) {
    this.#parts = parts;
    this.#atRevision = atRevision;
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
    if (!this.#walked) this.#walk(keysMax);
    return !this.#walked;
  }

  /** Walks B+tree leaves from the current position until about `keysMax` keys are processed. */
  #walk(keysMax: number): void {
    const { tree, records } = this.#parts;
    const nodes = tree.nodes;
    let leaf = tree.descend(this.#position, 0, this.#positionLength);
    let slot = nodes.lowerBound(leaf, leafKind, this.#position, 0, this.#positionLength);
    for (let visited = 0; leaf !== 0 && visited < keysMax; leaf = nodes.next(leaf), slot = 0) {
      const count = nodes.count(leaf);
      visited += count - slot + 1;
      for (; slot < count; slot++)
        records.keep(nodes.value(leaf, slot), this.#atRevision, this.available, this.#isCompacted);
    }
    if (leaf === 0) this.#walked = true;
    else this.#setPosition(leaf);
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
