/**
 * Encodes and decodes Raft entries for peers, as a sequence of length-prefixed raftpb.Entry messages. A batch usually
 * goes to several followers at once, so it is encoded only once. Buffers are reused across event loop turns, because
 * allocating a megabyte per turn would keep V8's garbage collector busy.
 */
import { ByteSlab, EntryBatch, EntryType } from "../platform/base/index.js";
import { FieldCursor, writeVarint } from "../proto/index.js";

/** Size of each entry's length prefix, a big-endian uint64, both here and in a MsgApp stream. */
export const entryLengthBytes = 8;
const EntryTag = { Type: 0x08, Term: 0x10, Index: 0x18, Data: 0x22 } as const;
/** Maximum overhead of an encoded entry: its length prefix, tags, type, term, index and data length. */
const entryHeadBytesMax = entryLengthBytes + 2 + 11 + 11 + 6;
/**
 * Maximum number of entry batches whose encoding is cached. The same batches go to every follower within one event loop
 * iteration.
 */
const cachedMax = 16;
const bytesMin = 64 << 10;
/** Maximum size of a buffer that is kept for reuse. */
const reusedBytesMax = 4 << 20;

/** Encodes the entries at offset `at` and returns the end offset. Zero values are omitted, like unset proto2 fields. */
function writeEntries(batch: EntryBatch, bytes: Buffer, at: number): number {
  const { term, firstIndex, types, ends, count } = batch;
  let start = 0;
  for (let i = 0; i < count; i++) {
    const lengthAt = at;
    const end = ends[i]!;
    at += entryLengthBytes;
    if (types[i] !== EntryType.Normal) {
      bytes[at++] = EntryTag.Type;
      bytes[at++] = types[i]!;
    }
    if (term !== 0) {
      bytes[at++] = EntryTag.Term;
      at = writeVarint(term, bytes, at);
      bytes[at++] = EntryTag.Index;
      at = writeVarint(firstIndex + i, bytes, at);
    }
    if (end > start) {
      bytes[at++] = EntryTag.Data;
      at = writeVarint(end - start, bytes, at);
      bytes.set(batch.bytes.subarray(start, end), at);
      at += end - start;
    }
    bytes.writeUInt32BE(0, lengthAt);
    bytes.writeUInt32BE(at - lengthAt - entryLengthBytes, lengthAt + 4);
    start = end;
  }
  return at;
}

/** Encodes entry batches in wire format and caches the results. */
export class EncodedEntries {
  readonly #cached: { readonly batch: EntryBatch; readonly bytes: Uint8Array }[] = [];
  #bytes = Buffer.allocUnsafeSlow(bytesMin);
  #length = 0;

  /** Returns the encoded entries. The caller must copy them before `clear`, which allows the buffer to be reused. */
  of(batch: EntryBatch): Uint8Array {
    const found = this.#cached.find((each) => each.batch === batch);
    if (found !== undefined) return found.bytes;
    // Evict only the cache, not the bytes: a message with many batches still refers to them until it is written.
    if (this.#cached.length >= cachedMax) this.#cached.length = 0;
    const needed = batch.bytes.length + batch.count * entryHeadBytesMax;
    // Views that were already returned keep the previous buffer alive.
    if (this.#length + needed > this.#bytes.length) this.#renew(Math.max(needed, 2 * this.#bytes.length));
    const end = writeEntries(batch, this.#bytes, this.#length);
    const bytes = this.#bytes.subarray(this.#length, end);
    this.#length = end;
    this.#cached.push({ batch, bytes });
    return bytes;
  }

  /** Empties the cache and reuses the buffer. Called when all pending messages have been written. */
  clear(): void {
    this.#cached.length = 0;
    this.#length = 0;
    if (this.#bytes.length > reusedBytesMax) this.#renew(bytesMin);
  }

  #renew(size: number): void {
    this.#bytes = Buffer.allocUnsafeSlow(size);
    this.#length = 0;
  }
}

/** A decoded raftpb.Entry. */
interface DecodedEntry {
  readonly Type?: number | undefined;
  readonly Term?: number | undefined;
  readonly Index?: number | undefined;
  readonly Data?: Uint8Array | undefined;
}

const noData = new Uint8Array(0);

/**
 * Groups decoded entries into batches of consecutive entries of the same term. It copies their data, so that the input
 * buffer can be reused.
 */
export class EntryCollector {
  readonly #cursor = new FieldCursor();
  /** Allocator for batch data, because a follower's Raft log retains thousands of small batches. */
  readonly #slab = new ByteSlab();
  readonly #batches: EntryBatch[] = [];
  #bytes = new Uint8Array(4 << 10);
  #ends = new Uint32Array(64);
  #types = new Uint8Array(64);
  #length = 0;
  #count = 0;
  #term = 0;
  /** Index of the current batch's first entry; 0 for proposals, which have no index yet. */
  #firstIndex = 0;

  /** Decodes and adds the entry in `bytes[start, end)`. Throws ProtoError. */
  read(bytes: Uint8Array, start: number, end: number): void {
    const cursor = this.#cursor;
    let [type, term, index, dataStart, dataEnd] = [0, 0, 0, 0, 0];
    cursor.reset(bytes, start, end);
    while (cursor.next()) {
      if (cursor.tag === EntryTag.Data) [dataStart, dataEnd] = [cursor.start, cursor.end];
      else if (cursor.tag === EntryTag.Index) index = position(cursor.int64);
      else if (cursor.tag === EntryTag.Term) term = position(cursor.int64);
      else if (cursor.tag === EntryTag.Type) type = cursor.int64;
    }
    this.#add(type, term, index, bytes, dataStart, dataEnd);
  }

  add({ Type = EntryType.Normal, Term = 0, Index = 0, Data = noData }: DecodedEntry): void {
    this.#add(Type, Term, Index, Data, 0, Data.length);
  }

  takeBatches(): readonly EntryBatch[] {
    if (this.#count > 0) this.#close();
    if (this.#bytes.length > reusedBytesMax) this.#bytes = new Uint8Array(bytesMin);
    return this.#batches.splice(0);
  }

  #add(type: number, term: number, index: number, bytes: Uint8Array, start: number, end: number): void {
    const next = this.#firstIndex === 0 ? 0 : this.#firstIndex + this.#count;
    if (this.#count > 0 && (term !== this.#term || index !== next)) this.#close();
    if (this.#count === 0) {
      this.#term = term;
      this.#firstIndex = index;
    }
    this.#reserve(end - start);
    this.#bytes.set(bytes.subarray(start, end), this.#length);
    this.#length += end - start;
    this.#types[this.#count] = Math.min(type, 0xff);
    this.#ends[this.#count++] = this.#length;
  }

  #close(): void {
    const batch = new EntryBatch({
      term: this.#term,
      firstIndex: this.#firstIndex,
      types: new Uint8Array(this.#types.subarray(0, this.#count)),
      ends: new Uint32Array(this.#ends.subarray(0, this.#count)),
      bytes: this.#slab.copy(this.#bytes, this.#length),
    });
    this.#batches.push(batch);
    this.#length = 0;
    this.#count = 0;
  }

  #reserve(bytes: number): void {
    if (this.#length + bytes > this.#bytes.length) {
      const larger = new Uint8Array(Math.max(this.#length + bytes, 2 * this.#bytes.length));
      larger.set(this.#bytes.subarray(0, this.#length));
      this.#bytes = larger;
    }
    if (this.#count < this.#ends.length) return;
    const [ends, types] = [new Uint32Array(2 * this.#count), new Uint8Array(2 * this.#count)];
    ends.set(this.#ends);
    types.set(this.#types);
    [this.#ends, this.#types] = [ends, types];
  }
}

/**
 * Converts a uint64 term or index that was read as int64. Values too large to represent exactly become 2^53 − 1, which
 * Raft rejects.
 */
const position = (value: number): number => (value < 0 ? Number.MAX_SAFE_INTEGER : value);
