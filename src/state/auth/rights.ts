/** What one user may do with keys: all ranges of all roles, merged. */
import { type Permission, PermissionType } from "../../proto/index.js";
import { BackwardRanges } from "./backward-ranges.js";
import { compareBytes } from "./compare-bytes.js";
import { type KeyRange, RangeSet } from "./range-set.js";

/** What is asked of a key or range. */
export const Access = { Read: 0, Write: 1 } as const;
export type Access = (typeof Access)[keyof typeof Access];

function rangeOf({ key, rangeEnd }: Permission): KeyRange {
  if (rangeEnd.length === 0) {
    const next = new Uint8Array(key.length + 1);
    next.set(key);
    return { start: key, end: next };
  }
  return { start: key, end: isOpenEnd(rangeEnd, 0, rangeEnd.length) ? null : rangeEnd };
}

/** The byte 0 as a range's end stands for no end. */
export function isOpenEnd(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start === 1 && bytes[start] === 0;
}

/** The ranges that one kind of access is granted on. */
class GrantedRanges {
  readonly #ranges: readonly KeyRange[];
  readonly #merged: RangeSet;
  /** Made when first asked for, which is hardly ever. */
  #backward: BackwardRanges | null = null;

  constructor(ranges: readonly KeyRange[]) {
    this.#ranges = ranges;
    this.#merged = new RangeSet(ranges);
  }

  covers(bytes: Uint8Array, start: number, end: number, endStart: number, endEnd: number): boolean {
    if (endStart === endEnd) return this.#merged.hasKey(bytes, start, end);
    if (isOpenEnd(bytes, endStart, endEnd)) return this.#merged.hasAllFrom(bytes, start, end);
    const key = bytes.subarray(start, end);
    if (compareBytes(key, bytes, endStart, endEnd) < 0) {
      return this.#merged.hasRange(bytes, start, end, endStart, endEnd);
    }
    this.#backward ??= new BackwardRanges(this.#ranges);
    return this.#backward.allow(key, bytes.subarray(endStart, endEnd));
  }
}

export class Rights {
  readonly isRoot: boolean;
  readonly #read: GrantedRanges;
  readonly #write: GrantedRanges;

  /** `permissions` in the order of the user's roles. */
  constructor(isRoot: boolean, permissions: readonly Permission[]) {
    const allowing = (type: number): KeyRange[] =>
      permissions.filter(({ permType }) => permType === type || permType === PermissionType.READWRITE).map(rangeOf);
    this.isRoot = isRoot;
    this.#read = new GrantedRanges(allowing(PermissionType.READ));
    this.#write = new GrantedRanges(allowing(PermissionType.WRITE));
  }

  /** Whether the key `bytes[start, end)`, or with a range_end in `bytes[endStart, endEnd)` that range, may be accessed. */
  allows(access: Access, bytes: Uint8Array, start: number, end: number, endStart: number, endEnd: number): boolean {
    if (this.isRoot) return true;
    return (access === Access.Read ? this.#read : this.#write).covers(bytes, start, end, endStart, endEnd);
  }
}
