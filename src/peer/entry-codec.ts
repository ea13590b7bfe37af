/** Encodes and decodes raftpb.Entry messages, directly from and to entry batches. */
import { ByteSlab, copyOf, EntryBatch, EntryType, normalEntryTypes } from "../platform/base/index.js";
import { FieldCursor, sizeVarint, writeVarint } from "../proto/index.js";

const typeTag = 0x08;
const termTag = 0x10;
const indexTag = 0x18;
const dataTag = 0x22;
/** Maximum overhead of an encoded entry: the framing that precedes it, tags, type, term, index and data length. */
const entryOverheadMax = 8 + 2 + 11 + 11 + 6;
const countMin = 64;
/** Maximum number of entries for which a collector keeps its arrays. */
const reusedCountMax = 1 << 16;

/** Returns an upper bound on the encoded size of the batches, including the framing of each entry. */
export function entriesBytesMax(batches: readonly EntryBatch[]): number {
  let size = 0;
  for (let i = 0; i < batches.length; i++)
    size += batches[i]!.bytes.length + batches[i]!.ends.length * entryOverheadMax;
  return size;
}

/** Returns the encoded size of the batch's entry number `i`. */
export function entrySize({ term, firstIndex, types, ends }: EntryBatch, i: number): number {
  const length = ends[i]! - (i === 0 ? 0 : ends[i - 1]!);
  const typeSize = types[i] === EntryType.Normal ? 0 : 2;
  const positionSize = term === 0 ? 0 : 2 + sizeVarint(term) + sizeVarint(firstIndex + i);
  return typeSize + positionSize + (length === 0 ? 0 : 1 + sizeVarint(length) + length);
}

/**
 * Encodes the batch's entry number `i` at offset `at`, and returns the end offset. Zero values are omitted, like unset
 * proto2 fields.
 */
export function writeEntry(batch: EntryBatch, i: number, into: Uint8Array, at: number): number {
  const { term, types, ends, bytes } = batch;
  const start = i === 0 ? 0 : ends[i - 1]!;
  const end = ends[i]!;
  if (types[i] !== EntryType.Normal) {
    into[at++] = typeTag;
    into[at++] = types[i]!;
  }
  if (term !== 0) {
    into[at++] = termTag;
    at = writeVarint(term, into, at);
    into[at++] = indexTag;
    at = writeVarint(batch.firstIndex + i, into, at);
  }
  if (end === start) return at;
  into[at++] = dataTag;
  at = writeVarint(end - start, into, at);
  into.set(ends.length === 1 ? bytes : bytes.subarray(start, end), at);
  return at + end - start;
}

/**
 * Decodes the entries of one message at a time, and groups them into batches of consecutive entries of the same term.
 * The batches hold copies of the data, so that the input buffer can be reused.
 */
export class EntryCollector {
  readonly #cursor = new FieldCursor();
  /** Allocator for batch data, because a follower's Raft log retains thousands of small batches. */
  readonly #slab = new ByteSlab();
  #batches: EntryBatch[] | null = null;
  /** For each entry of the current batch: where its data starts in the input, and where it ends in the batch. */
  #starts = new Uint32Array(countMin);
  #ends = new Uint32Array(countMin);
  #types = new Uint8Array(countMin);
  #isAllNormal = true;
  #length = 0;
  #count = 0;
  #term = 0;
  /** Index of the current batch's first entry; 0 for proposals, which have no index yet. */
  #firstIndex = 0;

  /**
   * Decodes and adds the entry in `bytes[start, end)`. All entries up to the next `takeBatches` must be in the same
   * buffer. Throws ProtoError.
   */
  read(bytes: Uint8Array, start: number, end: number): void {
    const cursor = this.#cursor;
    let type = 0;
    let term = 0;
    let index = 0;
    let dataStart = 0;
    let dataEnd = 0;
    cursor.reset(bytes, start, end);
    while (cursor.next()) {
      const { tag } = cursor;
      if (tag === dataTag) {
        dataStart = cursor.start;
        dataEnd = cursor.end;
      } else if (tag === indexTag) index = positionOf(cursor);
      else if (tag === termTag) term = positionOf(cursor);
      else if (tag === typeTag) type = Math.min(positionOf(cursor), 0xff);
    }
    const next = this.#firstIndex === 0 ? 0 : this.#firstIndex + this.#count;
    if (this.#count > 0 && (term !== this.#term || index !== next)) this.#closeBatch(bytes);
    if (this.#count === 0) {
      this.#term = term;
      this.#firstIndex = index;
    }
    if (this.#count === this.#ends.length) this.#resize(2 * this.#count);
    if (type !== EntryType.Normal) this.#isAllNormal = false;
    const i = this.#count++;
    this.#types[i] = type;
    this.#starts[i] = dataStart;
    this.#ends[i] = this.#length += dataEnd - dataStart;
  }

  /** Returns the entries that were read from `bytes`, or null if there were none. */
  takeBatches(bytes: Uint8Array): readonly EntryBatch[] | null {
    if (this.#count === 0) return null;
    this.#closeBatch(bytes);
    if (this.#ends.length > reusedCountMax) this.#resize(countMin);
    const batches = this.#batches;
    this.#batches = null;
    return batches;
  }

  #closeBatch(source: Uint8Array): void {
    const count = this.#count;
    const ends = this.#ends.slice(0, count);
    const bytes = this.#slab.allocate(this.#length);
    for (let i = 0, at = 0; i < count; at = ends[i++]!) {
      const start = this.#starts[i]!;
      bytes.set(source.subarray(start, start + ends[i]! - at), at);
    }
    const types = this.#isAllNormal ? normalEntryTypes(count) : copyOf(this.#types, 0, count);
    const batch = new EntryBatch({ term: this.#term, firstIndex: this.#firstIndex, types, ends, bytes });
    if (this.#batches === null) this.#batches = [batch];
    else this.#batches.push(batch);
    this.#isAllNormal = true;
    this.#length = 0;
    this.#count = 0;
  }

  #resize(capacity: number): void {
    const [starts, ends, types] = [new Uint32Array(capacity), new Uint32Array(capacity), new Uint8Array(capacity)];
    starts.set(this.#starts.subarray(0, this.#count));
    ends.set(this.#ends.subarray(0, this.#count));
    types.set(this.#types.subarray(0, this.#count));
    [this.#starts, this.#ends, this.#types] = [starts, ends, types];
  }
}

/**
 * Returns the cursor's uint64 as a term or index. Values too large to represent exactly become 2^53 − 1, which Raft
 * rejects.
 */
export function positionOf(cursor: FieldCursor): number {
  const { low, high } = cursor;
  if (high === 0 && low >= 0) return low;
  return high < 0 ? Number.MAX_SAFE_INTEGER : cursor.int64;
}
