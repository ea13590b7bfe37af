/**
 * Holds all entries since the last compaction in memory, as a deque of batches.
 *
 * Invariants: batches are contiguous; terms never decrease; `prevIndex` is the entry before the first one, and its term
 * is still known; a partly compacted batch is kept whole.
 */
import { type EntryBatch, fail } from "../platform/base/index.js";

/** The term reported for an entry that is compacted or does not exist yet. */
export const unknownTerm = -1;

/** Estimated heap overhead of a batch's objects. For short entries it exceeds the payload. */
const batchOverheadBytes = 512;
const heldBytes = (batch: EntryBatch): number => batch.bytes.length + batchOverheadBytes;

export class EntryDeque {
  #batches: EntryBatch[] = [];
  /** For each batch, the bytes of data in it and in all batches before it. */
  #endOffsets: number[] = [];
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
    this.#endOffsets = [];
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

  /**
   * Returns the last entry, up to `indexMax`, whose term is at most `termMax`. If that entry is compacted, the result is
   * an upper bound on it, below `prevIndex`.
   */
  lastIndexWithTermAtMost(termMax: number, indexMax: number): number {
    let hi = Math.min(indexMax, this.#lastIndex);
    if (hi < this.#prevIndex) return hi;
    let lo = this.#prevIndex - 1;
    while (lo < hi) {
      const middle = hi - Math.floor((hi - lo) / 2);
      if (this.termAt(middle) <= termMax) lo = middle;
      else hi = middle - 1;
    }
    return lo;
  }

  /** Returns the bytes of data in the entries after `index` that are not compacted. */
  bytesAfter(index: number): number {
    const first = Math.max(index, this.#prevIndex) + 1;
    if (first > this.#lastIndex) return 0;
    const position = this.#positionOf(first);
    const batch = this.#batches[position]!;
    const laterBytes = this.#endOffsets[this.#endOffsets.length - 1]! - this.#endOffsets[position]!;
    return batch.bytes.length - batch.startOf(first) + laterBytes;
  }

  /**
   * Returns the end of the longest run of entries from `first` on that fits in `bytesMax`, if each entry takes
   * `framingBytes` besides its data. The result is `first - 1` if not even one fits.
   */
  lastIndexWithin(first: number, bytesMax: number, framingBytes: number): number {
    const bytes = this.bytesAfter(first - 1);
    let lo = first - 1;
    let hi = this.#lastIndex;
    if (bytes + (hi - lo) * framingBytes <= bytesMax) return hi;
    while (lo < hi) {
      const middle = hi - Math.floor((hi - lo) / 2);
      if (bytes - this.bytesAfter(middle) + (middle - first + 1) * framingBytes <= bytesMax) lo = middle;
      else hi = middle - 1;
    }
    return lo;
  }

  /** Returns the entries with `first <= index <= last`, of which there must be at least one. */
  slice(first: number, last: number): EntryBatch[] {
    if (first <= this.#prevIndex || first > last || last > this.#lastIndex) {
      fail("slice outside of the log", { first, last, prevIndex: this.#prevIndex, lastIndex: this.#lastIndex });
    }
    let position = this.#positionOf(first);
    let batch = this.#batches[position]!;
    const batches = [batch.slice(first, Math.min(last, batch.lastIndex))];
    while (batch.lastIndex < last) {
      batch = this.#batches[++position]!;
      batches.push(batch.slice(batch.firstIndex, Math.min(last, batch.lastIndex)));
    }
    return batches;
  }

  push(batch: EntryBatch): void {
    const { firstIndex, term } = batch;
    if (firstIndex !== this.#lastIndex + 1) fail("log gap", { firstIndex, lastIndex: this.#lastIndex });
    if (term < this.#lastTerm) fail("term went back", { term, lastTerm: this.#lastTerm, firstIndex });
    this.#store(batch);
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
    this.#endOffsets.length = position;
    if (cut.firstIndex < index) this.#store(cut.slice(cut.firstIndex, index - 1));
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
      const droppedBytes = this.#endOffsets[this.#head - 1] ?? 0;
      this.#endOffsets = this.#endOffsets.slice(this.#head).map((offset) => offset - droppedBytes);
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

  #store(batch: EntryBatch): void {
    this.#batches.push(batch);
    this.#endOffsets.push((this.#endOffsets.at(-1) ?? 0) + batch.bytes.length);
    this.#bytes += heldBytes(batch);
  }

  /** Returns the position of the batch that holds entry `index`, which must be in the log. */
  #positionOf(index: number): number {
    let hi = this.#batches.length - 1;
    let lo = hi;
    // Most lookups are for the newest entries, so the range is found from the end, in strides that double.
    for (let stride = 1; this.#batches[lo]!.firstIndex > index; stride *= 2) {
      hi = lo - 1;
      lo = Math.max(this.#head, lo - stride);
    }
    while (lo < hi) {
      const middle = (lo + hi + 1) >>> 1;
      if (this.#batches[middle]!.firstIndex <= index) lo = middle;
      else hi = middle - 1;
    }
    return lo;
  }
}
