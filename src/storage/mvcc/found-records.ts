/**
 * References to put records, each with what the key index knows about it. Together they determine a response and its
 * size before any record is read.
 *
 * A reference stays valid until the key index is compacted above the revision at which it was found, or is replaced by
 * that of a snapshot. The rows are stored in chunks, so that adding one never copies millions.
 */
import { keyValueBytes } from "./key-value.js";

const chunkShift = 10;
const chunkRows = 1 << chunkShift;
const chunkMask = chunkRows - 1;
/** Initial capacity of the first chunk. It grows eightfold as needed. */
const firstChunkRows = 16;

/* A row is three doubles, followed by four words. */
const rowDoubles = 5;
const rowWords = 10;
const modMainAt = 0;
const createMainAt = 1;
const versionAt = 2;
const modSubAt = 6;
const keyAt = 7;
const keyBytesAt = 8;
const valueBytesAt = 9;

/** The revision of a key that a read of the key index has found. */
interface IndexedRevision {
  readonly modMain: number;
  readonly modSub: number;
  readonly createMain: number;
  readonly version: number;
  readonly readValueBytes: number;
}

export class FoundRecords {
  length = 0;
  readonly #doubles: Float64Array[] = [];
  readonly #words: Uint32Array[] = [];
  #capacity = 0;

  get memoryBytes(): number {
    return this.#capacity * rowWords * 4;
  }

  clear(): void {
    this.length = 0;
    if (this.#capacity <= chunkRows) return;
    this.#doubles.length = this.#words.length = 1;
    this.#capacity = chunkRows;
  }

  /** Adds a revision of the key whose record in the key index is `key`. */
  add(key: number, keyBytes: number, revision: IndexedRevision): void {
    const row = this.#allocate();
    const doubles = this.#doubles[row >>> chunkShift]!;
    const words = this.#words[row >>> chunkShift]!;
    const slot = row & chunkMask;
    doubles[slot * rowDoubles + modMainAt] = revision.modMain;
    doubles[slot * rowDoubles + createMainAt] = revision.createMain;
    doubles[slot * rowDoubles + versionAt] = revision.version;
    words[slot * rowWords + modSubAt] = revision.modSub;
    words[slot * rowWords + keyAt] = key;
    words[slot * rowWords + keyBytesAt] = keyBytes;
    words[slot * rowWords + valueBytesAt] = revision.readValueBytes;
  }

  /** Adds a copy of a row of `other`. */
  addRow(other: FoundRecords, from: number): void {
    const row = this.#allocate();
    const words = this.#words[row >>> chunkShift]!;
    for (let at = 0; at < rowWords; at++) words[(row & chunkMask) * rowWords + at] = other.#word(from, at);
  }

  modMain(row: number): number {
    return this.#double(row, modMainAt);
  }
  modSub(row: number): number {
    return this.#word(row, modSubAt);
  }
  createMain(row: number): number {
    return this.#double(row, createMainAt);
  }
  version(row: number): number {
    return this.#double(row, versionAt);
  }
  /** Returns the key's record in the key index. */
  key(row: number): number {
    return this.#word(row, keyAt);
  }
  valueBytes(row: number): number {
    return this.#word(row, valueBytesAt);
  }

  /** Returns the size of the record as a field of a response. See `keyValueBytes`. */
  fieldBytes(row: number, withValue: boolean): number {
    const doubles = this.#doubles[row >>> chunkShift]!;
    const words = this.#words[row >>> chunkShift]!;
    const slot = row & chunkMask;
    return keyValueBytes(
      words[slot * rowWords + keyBytesAt]!,
      withValue ? words[slot * rowWords + valueBytesAt]! : 0,
      doubles[slot * rowDoubles + createMainAt]!,
      doubles[slot * rowDoubles + modMainAt]!,
      doubles[slot * rowDoubles + versionAt]!,
    );
  }

  #double(row: number, at: number): number {
    return this.#doubles[row >>> chunkShift]![(row & chunkMask) * rowDoubles + at]!;
  }

  #word(row: number, at: number): number {
    return this.#words[row >>> chunkShift]![(row & chunkMask) * rowWords + at]!;
  }

  #allocate(): number {
    if (this.length === this.#capacity) this.#grow();
    return this.length++;
  }

  #grow(): void {
    const chunk = this.#capacity >>> chunkShift;
    const rows = chunk > 0 ? chunkRows : Math.max(firstChunkRows, 8 * this.#capacity);
    const words = new Uint32Array(rows * rowWords);
    if (chunk === 0 && this.#capacity > 0) words.set(this.#words[0]!);
    this.#words[chunk] = words;
    this.#doubles[chunk] = new Float64Array(words.buffer);
    this.#capacity = chunk * chunkRows + rows;
  }
}
