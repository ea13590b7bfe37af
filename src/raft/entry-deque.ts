/**
 * Holds all entries since the last compaction in memory, as a deque of batches.
 *
 * Invariants: batches are contiguous; terms never decrease; `prevIndex` is the entry before the first one, and its term
 * is still known; a partly compacted batch is kept whole.
 */
import { type EntryBatch, fail } from "../platform/base/index.js";
import { SizeBudget } from "./entry-size.js";

/** The term reported for an entry that is compacted or does not exist yet. */
export const unknownTerm = -1;

/** Estimated heap overhead of a batch's objects. For short entries it exceeds the payload. */
const batchOverheadBytes = 512;
const heldBytes = (batch: EntryBatch): number => batch.bytes.length + batchOverheadBytes;

export class EntryDeque {
  /** Reused, because V8 discards optimized code for a class when a garbage collection finds no instance of it. */
  readonly #budget = new SizeBudget();
  #batches: EntryBatch[] = [];
  /** Batches before this position are compacted. */
  #head = 0;
  #prevIndex: number;
  #prevTerm: number;
  #lastIndex: number;
  #lastTerm: number;
  /** Memory held by all batches, including their overhead. */
  #bytes = 0;

  constructor(prevIndex: number, prevTerm: number) {
    this.#prevIndex = prevIndex;
    this.#prevTerm = prevTerm;
    this.#lastIndex = prevIndex;
    this.#lastTerm = prevTerm;
  }

  get prevIndex(): number {
    return this.#prevIndex;
  }

  get lastIndex(): number {
    return this.#lastIndex;
  }

  get lastTerm(): number {
    return this.#lastTerm;
  }

  /** Discards all entries. The log continues after the snapshot at `prevIndex`. */
  reset(prevIndex: number, prevTerm: number): void {
    this.#batches = [];
    this.#bytes = 0;
    this.#head = 0;
    this.#prevIndex = prevIndex;
    this.#prevTerm = prevTerm;
    this.#lastIndex = prevIndex;
    this.#lastTerm = prevTerm;
  }

  /** Returns the term of entry `index`, or `unknownTerm`. */
  termAt(index: number): number {
    if (index === this.#lastIndex) return this.#lastTerm;
    if (index === this.#prevIndex) return this.#prevTerm;
    if (index < this.#prevIndex || index > this.#lastIndex) return unknownTerm;
    return this.#batches[this.#positionOf(index)]!.term;
  }

  push(batch: EntryBatch): void {
    const { firstIndex, term } = batch;
    if (firstIndex !== this.#lastIndex + 1) fail("log gap", { firstIndex, lastIndex: this.#lastIndex });
    if (term < this.#lastTerm) fail("term went back", { term, lastTerm: this.#lastTerm, firstIndex });
    this.#batches.push(batch);
    this.#bytes += heldBytes(batch);
    this.#lastIndex = batch.lastIndex;
    this.#lastTerm = term;
  }

  /** Drops every entry from `index` on. */
  truncateFrom(index: number): void {
    if (index <= this.#prevIndex) fail("truncation of compacted entries", { index, prevIndex: this.#prevIndex });
    if (index > this.#lastIndex) return;
    const position = this.#positionOf(index);
    const cut = this.#batches[position]!;
    for (const batch of this.#batches.splice(position)) this.#bytes -= heldBytes(batch);
    if (cut.firstIndex < index) {
      const kept = cut.slice(cut.firstIndex, index - 1);
      this.#batches.push(kept);
      this.#bytes += heldBytes(kept);
    }
    this.#lastIndex = index - 1;
    this.#lastTerm = this.#lastIndex === this.#prevIndex ? this.#prevTerm : this.#batches.at(-1)!.term;
  }

  /** Drops every entry up to and including `index`, whose term stays known. */
  compact(index: number): void {
    if (index <= this.#prevIndex || index > this.#lastIndex) {
      fail("compaction outside of the log", { index, prevIndex: this.#prevIndex, lastIndex: this.#lastIndex });
    }
    const position = this.#positionOf(index);
    this.#prevTerm = this.#batches[position]!.term;
    this.#prevIndex = index;
    const oldHead = this.#head;
    this.#head = this.#batches[position]!.lastIndex === index ? position + 1 : position;
    for (let dropped = oldHead; dropped < this.#head; dropped++) this.#bytes -= heldBytes(this.#batches[dropped]!);
    // Copy the remaining batches only once at least as many have been dropped, so that compaction has constant
    // amortized cost.
    if (this.#head * 2 >= this.#batches.length) {
      this.#batches = this.#batches.slice(this.#head);
      this.#head = 0;
    } else {
      // Overwrite the dropped slots so that their batches can be garbage collected.
      this.#batches.fill(this.#batches.at(-1)!, oldHead, this.#head);
    }
  }

  /**
   * Returns the index up to which to compact so that at most `bytes` of the log remain, including per-batch overhead.
   * Batches are not split, except that the result is at most `indexMax`.
   */
  indexBeforeNewest(bytes: number, indexMax = Infinity): number {
    let index = this.#prevIndex;
    let excess = this.#bytes - bytes;
    for (let position = this.#head; excess > 0 && index < indexMax && position < this.#batches.length; position++) {
      const batch = this.#batches[position]!;
      excess -= heldBytes(batch);
      index = batch.lastIndex;
    }
    return Math.min(index, indexMax);
  }

  /**
   * Returns as many of the entries `first..last` as fit into `bytesMax`, and at least one. The batches are shared, not
   * copied.
   */
  slice(first: number, last: number, bytesMax: number): EntryBatch[] {
    if (first <= this.#prevIndex || last > this.#lastIndex) {
      fail("log slice out of range", { first, last, prevIndex: this.#prevIndex, lastIndex: this.#lastIndex });
    }
    const taken: EntryBatch[] = [];
    if (first > last) return taken;
    const budget = this.#budget;
    budget.reset(bytesMax);
    let position = this.#positionOf(first);
    for (let next = first; next <= last; position++) {
      const batch = this.#batches[position]!;
      const wanted = Math.min(batch.lastIndex, last);
      const fitting = budget.admitEntries(batch, next, wanted);
      if (fitting >= next) taken.push(batch.slice(next, fitting));
      if (fitting < wanted) break;
      next = wanted + 1;
    }
    return taken;
  }

  /**
   * Returns the index of the first given entry that is not in this log with the same term, or 0 if all are (paper
   * §5.3). The entry that precedes them must be in this log.
   */
  findConflict(entries: readonly EntryBatch[]): number {
    for (const batch of entries) {
      for (let index = batch.firstIndex; index <= batch.lastIndex;) {
        if (index > this.#lastIndex) return index;
        const own = this.#batches[this.#positionOf(index)]!;
        if (own.term !== batch.term) return index;
        index = own.lastIndex + 1;
      }
    }
    return 0;
  }

  /**
   * Returns the highest index, at most `index`, at which this log may match another log that has `term` at `index`.
   * That is where the local term is at most `term`, or unknown. Skips a run of entries with the same term at a time
   * (the optimization near the end of paper §5.3: one rejected append per conflicting term).
   */
  findConflictByTerm(index: number, term: number): number {
    let at = index;
    while (at > this.#prevIndex && at <= this.#lastIndex) {
      const batch = this.#batches[this.#positionOf(at)]!;
      if (batch.term <= term) return at;
      at = Math.max(batch.firstIndex - 1, this.#prevIndex);
    }
    if (at === this.#prevIndex && at > 0 && this.#prevTerm > term) return at - 1;
    return at;
  }

  /** Returns whether the type of any entry in `first..last` satisfies `matches`. */
  hasType(first: number, last: number, matches: (type: number) => boolean): boolean {
    for (let index = first; index <= last;) {
      const batch = this.#batches[this.#positionOf(index)]!;
      const end = Math.min(batch.lastIndex, last);
      for (; index <= end; index++) {
        if (matches(batch.typeOf(index))) return true;
      }
    }
    return false;
  }

  /** Returns the position of the batch that holds entry `index`, which must be in the log. */
  #positionOf(index: number): number {
    let lo = this.#head;
    let hi = this.#batches.length - 1;
    // Most lookups are for the newest entries.
    if (hi >= lo && this.#batches[hi]!.firstIndex <= index) return hi;
    while (lo < hi) {
      const middle = (lo + hi + 1) >>> 1;
      if (this.#batches[middle]!.firstIndex <= index) lo = middle;
      else hi = middle - 1;
    }
    return lo;
  }
}
