/**
 * Compacts the key index, in time slices. It visits only the keys that are marked as changed. Puts, tombstones and reads
 * may happen between steps, because anything they add is newer than the revision. Two compactions must not overlap.
 */
import { RevisionSet } from "./key-index-revision-set.js";
import type { KeyIndexParts } from "./key-index-tree.js";

/** Number of slots of a revision set whose memory can be prefaulted in the time it takes to process one key. */
const slotsPerKey = 16;
/** Number of unchanged keys that can be passed over in that time. */
const skippedPerKey = 1024;

/** What a caller remembers of the previous compaction. */
export interface EarlierCompaction {
  /** Its revision, or −1 if the caller remembers none. */
  readonly revision: number;
  /** Called for each put that it kept and this compaction drops. */
  drop(main: number, sub: number): void;
}

export class KeyIndexCompaction {
  /**
   * The kept revisions after the earlier compaction, up to this one. Complete once `step` has returned false. The newest
   * such revision of each key is kept, including a tombstone exactly at the compaction's revision.
   */
  readonly available: RevisionSet;
  readonly #parts: KeyIndexParts;
  readonly #atRevision: number;
  readonly #earlier: EarlierCompaction | undefined;
  #isPrepared = false;
  /** The first generation record that has not been visited. */
  #next = 0;

  /** With `earlier`, the keys that later compactions need not visit lose their mark, so those must pass it too. */
  constructor(parts: KeyIndexParts, atRevision: number, earlier?: EarlierCompaction) {
    this.#parts = parts;
    this.#atRevision = atRevision;
    this.#earlier = earlier;
    // Each key adds at most one revision, and keys that change later add none.
    this.available = new RevisionSet(parts.records.changed.size);
  }

  /** Processes about `keysMax` keys. Returns true if more work remains. */
  step(keysMax: number): boolean {
    if (!this.#isPrepared) {
      this.#isPrepared = !this.available.prepare(keysMax * slotsPerKey);
      return true;
    }
    const { records } = this.#parts;
    const { changed } = records;
    let work = records.sweep(keysMax);
    for (; work < keysMax && this.#next < changed.end; work++) {
      const record = changed.next(this.#next, this.#next + skippedPerKey);
      this.#next = record < 0 ? this.#next + skippedPerKey : record + 1;
      if (record >= 0) this.#compactKey(record);
    }
    return work > 0;
  }

  #compactKey(record: number): void {
    const { tree, records, arena } = this.#parts;
    const earlier = this.#earlier;
    const since = earlier?.revision ?? -1;
    const hadPut = since > 0 && records.read(record, since);
    const { modMain, modSub } = records;
    const isDead = records.compact(record, this.#atRevision);
    const { keptMain, keptSub } = records;
    if (keptMain > Math.max(0, since)) this.available.add(keptMain, keptSub);
    if (hadPut && keptMain !== modMain) earlier!.drop(modMain, modSub);
    if (isDead) {
      tree.remove(record);
      arena.release(records.keyRef(record), records.keyLength(record));
      records.release(record);
    } else if (earlier !== undefined && records.isUnchangedAfter(record, this.#atRevision))
      records.changed.delete(record);
  }
}
