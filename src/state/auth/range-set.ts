/**
 * Ranges of keys, and whether together they hold a key or a whole range: what a user's roles allow, merged.
 * Any number of granted ranges is looked through in O(log n), in place, without an object a question.
 */
import { compareBytes } from "./compare-bytes.js";

/** Keys from `start` up to `end`, which is not among them; null: there is no end. */
export interface KeyRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array | null;
}

export class RangeSet {
  /** In order; between two of them there is a gap. */
  readonly #ranges: readonly KeyRange[];

  constructor(ranges: readonly KeyRange[]) {
    this.#ranges = merged(ranges);
  }

  /** Whether it holds the key `bytes[start, end)`. */
  hasKey(bytes: Uint8Array, start: number, end: number): boolean {
    const range = this.#floorRange(bytes, start, end);
    return range !== undefined && (range.end === null || compareBytes(range.end, bytes, start, end) > 0);
  }

  /** Whether it holds all keys from `bytes[start, end)` up to `bytes[endStart, endEnd)`, which must lie behind. */
  hasRange(bytes: Uint8Array, start: number, end: number, endStart: number, endEnd: number): boolean {
    const range = this.#floorRange(bytes, start, end);
    return range !== undefined && (range.end === null || compareBytes(range.end, bytes, endStart, endEnd) >= 0);
  }

  /** The same of all keys from `bytes[start, end)` on. */
  hasAllFrom(bytes: Uint8Array, start: number, end: number): boolean {
    return this.#floorRange(bytes, start, end)?.end === null;
  }

  /** The last range that begins at or before the key. */
  #floorRange(bytes: Uint8Array, start: number, end: number): KeyRange | undefined {
    let lo = 0;
    let hi = this.#ranges.length;
    while (lo < hi) {
      const middle = (lo + hi) >>> 1;
      if (compareBytes(this.#ranges[middle]!.start, bytes, start, end) <= 0) lo = middle + 1;
      else hi = middle;
    }
    return this.#ranges[lo - 1];
  }
}

function merged(ranges: readonly KeyRange[]): KeyRange[] {
  const result: KeyRange[] = [];
  for (const range of ranges.toSorted((a, b) => Buffer.compare(a.start, b.start))) {
    const last = result.at(-1);
    if (last === undefined || (last.end !== null && Buffer.compare(last.end, range.start) < 0)) result.push(range);
    else if (last.end !== null && (range.end === null || Buffer.compare(range.end, last.end) > 0))
      result[result.length - 1] = { start: last.start, end: range.end };
  }
  return result;
}
