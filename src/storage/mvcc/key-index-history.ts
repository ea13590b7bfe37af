/**
 * Stores the revisions of a generation except its newest, oldest first, in typed arrays. The owner keeps each history
 * as a pair (reference, count):
 * - Count 0: no block, and the reference is 0.
 * - Up to `plainMax` revisions: one plain block with four words per revision (main low, main high, sub, and the
 *   length of the value).
 * - More: a chain of long blocks from newest to oldest, each with a header (previous block, count).
 *
 * A dropped chain may have hundreds of thousands of blocks, so `sweep` releases it incrementally.
 */
import { slabChunkMask, slabChunkShift, WordSlab } from "./key-index-slab.js";
import type { WordList } from "./word-list.js";

const two32 = 4294967296;
export const revisionWords = 4;
const plainMax = 32;
/**
 * Size classes, in revisions, for a history that fits in a single ("plain") block. A growing history moves from each to
 * the next.
 */
const capacities = [1, 2, 3, 4, 6, 8, 12, 16, 24, plainMax] as const;
const longCapacity = 64;
const longHeaderWords = 2;
const longClass = capacities.length;
/** For each number of revisions, the size class of the single block that holds them. */
const classOfCount = Uint8Array.from({ length: plainMax + 1 }, (_, count) => capacities.findIndex((c) => c >= count));

/** Appends a revision to `into` in the format that `RevisionHistory` uses. */
export function addRevision(into: WordList, main: number, sub: number, valueBytes: number): void {
  const at = into.allocate(revisionWords);
  into.words[at] = main >>> 0;
  into.words[at + 1] = Math.floor(main / two32);
  into.words[at + 2] = sub;
  into.words[at + 3] = valueBytes;
}

export class RevisionHistory {
  readonly #slab = new WordSlab([
    ...capacities.map((c) => c * revisionWords),
    longHeaderWords + longCapacity * revisionWords,
  ]);
  /**
   * First block of each linked chain of revision blocks that is waiting to be freed by `sweep`. Long chains are rare,
   * so this array stays small.
   */
  readonly #dropped: number[] = [];
  /** Result of the last `find`. */
  foundMain = 0;
  foundSub = 0;
  foundValueBytes = 0;

  get memoryBytes(): number {
    return this.#slab.memoryBytes;
  }
  get usedBytes(): number {
    return this.#slab.usedBytes;
  }

  /**
   * Appends a revision to the history at `ref`, which holds `count` revisions, and returns the history's new reference.
   */
  append(ref: number, count: number, main: number, sub: number, valueBytes: number): number {
    const to = count < plainMax ? this.#reservePlain(ref, count) : this.#reserveLong(ref, count);
    const words = this.#slab.chunks[to >>> slabChunkShift]!;
    let at = to & slabChunkMask;
    at += count < plainMax ? count * revisionWords : longHeaderWords + words[at + 1]!++ * revisionWords;
    words[at] = main >>> 0;
    words[at + 1] = Math.floor(main / two32);
    words[at + 2] = sub;
    words[at + 3] = valueBytes;
    return to;
  }

  /**
   * Finds the newest revision with main ≤ `atMain` and sets the `found…` fields. Returns the number of newer
   * revisions in the history, or −1 if no revision matches.
   */
  find(ref: number, count: number, atMain: number): number {
    if (count <= plainMax) return this.#findInBlock(ref, 0, count, atMain);
    let newer = 0;
    let block = ref;
    while (block !== 0) {
      const words = this.#slab.chunks[block >>> slabChunkShift]!;
      const blockCount = words[(block & slabChunkMask) + 1]!;
      const found = this.#findInBlock(block, longHeaderWords, blockCount, atMain);
      if (found >= 0) return newer + found;
      newer += blockCount;
      block = words[block & slabChunkMask]!;
    }
    return -1;
  }

  /** Adds all but the `newer` newest revisions to `into`, newest first. */
  list(ref: number, count: number, newer: number, into: WordList): void {
    let skip = newer;
    let left = count;
    for (let block = ref; left > 0;) {
      const words = this.#slab.chunks[block >>> slabChunkShift]!;
      const start = block & slabChunkMask;
      const isPlain = count <= plainMax;
      const held = isPlain ? count : words[start + 1]!;
      const first = isPlain ? start : start + longHeaderWords;
      const listed = Math.max(0, held - skip);
      let to = into.allocate(revisionWords * listed);
      for (let at = first + revisionWords * (listed - 1); at >= first; at -= revisionWords) {
        for (let word = 0; word < revisionWords; word++) into.words[to++] = words[at + word]!;
      }
      skip -= held - listed;
      left -= held;
      block = words[start]!;
    }
  }

  /** Returns the total length of the values of all revisions in the history. */
  sumValueBytes(ref: number, count: number): number {
    const isPlain = count <= plainMax;
    let sum = 0;
    for (let block = ref, left = count; left > 0;) {
      const words = this.#slab.chunks[block >>> slabChunkShift]!;
      const start = block & slabChunkMask;
      const held = isPlain ? count : words[start + 1]!;
      const first = isPlain ? start : start + longHeaderWords;
      for (let i = 0; i < held; i++) sum += words[first + i * revisionWords + 3]!;
      left -= held;
      block = words[start]!;
    }
    return sum;
  }

  /** Keeps the newest `keep` of `count` revisions and returns the new reference. */
  trim(ref: number, count: number, keep: number): number {
    if (keep === count) return ref;
    if (keep > plainMax) {
      this.#trimChain(ref, keep);
      return ref;
    }
    const to = keep === 0 ? 0 : this.#slab.allocate(classOfCount[keep]!);
    if (keep > 0) this.#copyNewest(ref, count, to, keep);
    this.release(ref, count);
    return to;
  }

  release(ref: number, count: number): void {
    if (count === 0) return;
    if (count <= plainMax) this.#slab.release(ref, classOfCount[count]!);
    else this.#dropped.push(ref);
  }

  /** Frees up to `blocksMax` blocks of the long revision histories that compaction dropped, and returns how many. */
  sweep(blocksMax: number): number {
    let swept = 0;
    while (swept < blocksMax && this.#dropped.length > 0) {
      const block = this.#dropped.pop()!;
      const previous = this.#slab.chunks[block >>> slabChunkShift]![block & slabChunkMask]!;
      this.#slab.release(block, longClass);
      if (previous !== 0) this.#dropped.push(previous);
      swept++;
    }
    return swept;
  }

  /**
   * Returns a single block that holds the history's `count` revisions and has space for one more, moving them to a
   * larger block if needed.
   */
  #reservePlain(ref: number, count: number): number {
    const cls = classOfCount[count + 1]!;
    if (count === 0) return this.#slab.allocate(cls);
    const clsNow = classOfCount[count]!;
    if (cls === clsNow) return ref;
    const to = this.#slab.allocate(cls);
    this.#copyWords(ref & slabChunkMask, ref, to & slabChunkMask, to, count * revisionWords);
    this.#slab.release(ref, clsNow);
    return to;
  }

  /**
   * Returns the newest block in a long history's linked chain, with space for one more revision. Converts a full
   * single-block history into a chain.
   */
  #reserveLong(ref: number, count: number): number {
    const words = this.#slab.chunks[ref >>> slabChunkShift]!;
    if (count > plainMax && words[(ref & slabChunkMask) + 1]! < longCapacity) return ref;
    const to = this.#slab.allocate(longClass);
    const at = to & slabChunkMask;
    const toWords = this.#slab.chunks[to >>> slabChunkShift]!;
    if (count > plainMax) {
      toWords[at] = ref;
      toWords[at + 1] = 0;
      return to;
    }
    toWords[at] = 0;
    toWords[at + 1] = count;
    this.#copyWords(ref & slabChunkMask, ref, at + longHeaderWords, to, count * revisionWords);
    this.#slab.release(ref, classOfCount[count]!);
    return to;
  }

  #findInBlock(ref: number, header: number, count: number, atMain: number): number {
    if (count === 0) return -1;
    const words = this.#slab.chunks[ref >>> slabChunkShift]!;
    const base = (ref & slabChunkMask) + header;
    let lo = 0;
    let hi = count;
    while (lo < hi) {
      const middle = (lo + hi) >>> 1;
      const at = base + middle * revisionWords;
      if (words[at]! + words[at + 1]! * two32 <= atMain) lo = middle + 1;
      else hi = middle;
    }
    if (lo === 0) return -1;
    const at = base + (lo - 1) * revisionWords;
    this.foundMain = words[at]! + words[at + 1]! * two32;
    this.foundSub = words[at + 2]!;
    this.foundValueBytes = words[at + 3]!;
    return count - lo;
  }

  /**
   * Shortens a history stored as a linked chain of blocks to its newest `keep` revisions. The result is still a chain.
   */
  #trimChain(ref: number, keep: number): void {
    let block = ref;
    let reached = 0;
    for (;;) {
      const words = this.#slab.chunks[block >>> slabChunkShift]!;
      const at = block & slabChunkMask;
      const count = words[at + 1]!;
      reached += count;
      if (reached < keep) {
        block = words[at]!;
        continue;
      }
      if (words[at] !== 0) this.#dropped.push(words[at]!);
      words[at] = 0;
      const left = count - (reached - keep);
      const first = at + longHeaderWords + (count - left) * revisionWords;
      words.copyWithin(at + longHeaderWords, first, at + longHeaderWords + count * revisionWords);
      words[at + 1] = left;
      return;
    }
  }

  /** Copies the newest `keep` revisions of a history, at most `plainMax`, into the single block `to`. */
  #copyNewest(ref: number, count: number, to: number, keep: number): void {
    const toAt = to & slabChunkMask;
    if (count <= plainMax) {
      this.#copyWords((ref & slabChunkMask) + (count - keep) * revisionWords, ref, toAt, to, keep * revisionWords);
      return;
    }
    let left = keep;
    let block = ref;
    while (left > 0) {
      const words = this.#slab.chunks[block >>> slabChunkShift]!;
      const at = block & slabChunkMask;
      const blockCount = words[at + 1]!;
      const copied = Math.min(left, blockCount);
      left -= copied;
      this.#copyWords(
        at + longHeaderWords + (blockCount - copied) * revisionWords,
        block,
        toAt + left * revisionWords,
        to,
        copied * revisionWords,
      );
      block = words[at]!;
    }
  }

  /** Copies words between the chunks of two blocks, given the offsets inside them. */
  #copyWords(fromOffset: number, from: number, toOffset: number, to: number, count: number): void {
    const source = this.#slab.chunks[from >>> slabChunkShift]!;
    const target = this.#slab.chunks[to >>> slabChunkShift]!;
    for (let i = 0; i < count; i++) target[toOffset + i] = source[fromOffset + i]!;
  }
}
