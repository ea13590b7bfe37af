/**
 * A set of merged key ranges, such as those that a user's roles grant. Checks whether the set contains a key or a whole
 * range in O(log n), in place and without allocating.
 */
import { compareBytes } from "../../platform/base/index.js";

/** The half-open range of keys `[start, end)`. A null `end` means unbounded. */
export interface KeyRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array | null;
}

export class RangeSet {
  /** Sorted ranges that neither overlap nor touch. */
  readonly #ranges: readonly KeyRange[];

  constructor(ranges: readonly KeyRange[]) {
    this.#ranges = merged(ranges);
  }

  /** Returns whether the set contains the key `bytes[start, end)`. */
  hasKey(bytes: Uint8Array, start: number, end: number): boolean {
    const range = this.#floorRange(bytes, start, end);
    return range !== undefined && (range.end === null || compareBytes(range.end, bytes, start, end) > 0);
  }

  /**
   * Returns whether the set contains all keys from `bytes[start, end)` up to `bytes[endStart, endEnd)`, which must be
   * greater.
   */
  hasRange(bytes: Uint8Array, start: number, end: number, endStart: number, endEnd: number): boolean {
    const range = this.#floorRange(bytes, start, end);
    return range !== undefined && (range.end === null || compareBytes(range.end, bytes, endStart, endEnd) >= 0);
  }

  /** Returns whether the set contains all keys at or after `bytes[start, end)`. */
  hasAllFrom(bytes: Uint8Array, start: number, end: number): boolean {
    return this.#floorRange(bytes, start, end)?.end === null;
  }

  /** Returns the parts of `range` that the set contains, in order. */
  intersect({ start, end }: KeyRange): KeyRange[] {
    const clipped = this.#ranges.map((own) => ({
      start: Buffer.compare(own.start, start) > 0 ? own.start : start,
      end: own.end === null || (end !== null && Buffer.compare(end, own.end) <= 0) ? end : own.end,
    }));
    return clipped.filter((part) => part.end === null || Buffer.compare(part.start, part.end) < 0);
  }

  /** Returns the last range that starts at or before the key. */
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
