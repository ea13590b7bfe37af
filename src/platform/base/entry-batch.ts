/**
 * A run of consecutive Raft entries of one term: the unit that passes from the edge through Raft and the WAL to the
 * apply thread. One contiguous block holds the data of all its entries, so a batch costs one WAL record, one message to
 * a peer and one handoff to the apply thread, and needs no object per entry.
 *
 * Invariants:
 * - `count >= 1`.
 * - `ends` is non-decreasing, and `ends[count - 1] === bytes.length`.
 * - Entry i (index `firstIndex + i`) has the data `bytes[i === 0 ? 0 : ends[i - 1], ends[i])`.
 * - A batch is immutable, and `bytes` is never a reused buffer.
 */
import { fail } from "./assert.js";

/** raftpb.EntryType. */
export const EntryType = { Normal: 0, ConfChange: 1, ConfChangeV2: 2 } as const;
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

/** Shared `types` arrays for small batches, indexed by entry count. */
const sharedNormalTypes = Array.from({ length: 64 }, (_, count) => new Uint8Array(count));

/** Returns the `types` of a batch of `count` normal entries. The array may be shared. */
export function normalEntryTypes(count: number): Uint8Array {
  return sharedNormalTypes[count] ?? new Uint8Array(count);
}

export class EntryBatch {
  readonly term: number;
  /** Index of the first entry; 0 in a proposal, which has not been assigned an index yet. */
  readonly firstIndex: number;
  readonly types: Uint8Array;
  readonly ends: Uint32Array;
  readonly bytes: Uint8Array;

  constructor(fields: { term: number; firstIndex: number; types: Uint8Array; ends: Uint32Array; bytes: Uint8Array }) {
    const { types, ends, bytes } = fields;
    const lastEnd = ends[ends.length - 1];
    if (lastEnd === undefined) fail("empty entry batch", { term: fields.term, firstIndex: fields.firstIndex });
    if (types.length !== ends.length)
      fail("entry batch: types and ends differ in length", { types: types.length, ends: ends.length });
    if (lastEnd !== bytes.length)
      fail("entry batch: bytes do not end with the last entry", { lastEnd, bytes: bytes.length });
    this.term = fields.term;
    this.firstIndex = fields.firstIndex;
    this.types = types;
    this.ends = ends;
    this.bytes = bytes;
  }

  /** Creates a batch of one entry. */
  static single(fields: { term: number; index: number; type: EntryType; data: Uint8Array }): EntryBatch {
    const types = fields.type === EntryType.Normal ? normalEntryTypes(1) : Uint8Array.of(fields.type);
    const ends = new Uint32Array(1);
    ends[0] = fields.data.length;
    return new EntryBatch({ term: fields.term, firstIndex: fields.index, types, ends, bytes: fields.data });
  }

  get count(): number {
    return this.ends.length;
  }

  get lastIndex(): number {
    return this.firstIndex + this.ends.length - 1;
  }

  /** Returns the offset in `bytes` at which entry `index` starts. */
  startOf(index: number): number {
    const i = index - this.firstIndex;
    return i === 0 ? 0 : this.ends[i - 1]!;
  }

  /** Returns the offset in `bytes` at which entry `index` ends. */
  endOf(index: number): number {
    return this.ends[index - this.firstIndex]!;
  }

  typeOf(index: number): EntryType {
    return this.types[index - this.firstIndex] as EntryType;
  }

  /** Returns the data of entry `index`, as a view. */
  dataOf(index: number): Uint8Array {
    return this.bytes.subarray(this.startOf(index), this.endOf(index));
  }

  /** Returns the entries with `first <= index <= last`, sharing this batch's bytes. */
  slice(first: number, last: number): EntryBatch {
    if (first < this.firstIndex || last > this.lastIndex || first > last)
      fail("entry batch: slice out of range", { first, last, firstIndex: this.firstIndex, lastIndex: this.lastIndex });
    if (first === this.firstIndex && last === this.lastIndex) return this;
    const from = this.startOf(first);
    const lo = first - this.firstIndex;
    const hi = last - this.firstIndex + 1;
    return new EntryBatch({
      term: this.term,
      firstIndex: first,
      types: this.types.subarray(lo, hi),
      ends: this.ends.slice(lo, hi).map((end) => end - from),
      bytes: this.bytes.subarray(from, this.endOf(last)),
    });
  }

  /** Returns the same entries with another term and first index. The leader uses this to assign them to a proposal. */
  at(term: number, firstIndex: number): EntryBatch {
    return new EntryBatch({ term, firstIndex, types: this.types, ends: this.ends, bytes: this.bytes });
  }
}
