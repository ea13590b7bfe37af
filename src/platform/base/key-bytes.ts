/**
 * An arena allocator for key bytes. Each key is identified by a numeric address.
 *
 * Keys are stored in blocks of a multiple of 8 bytes, carved from 64 KiB chunks. Freed blocks are reused through one
 * free list per block size. Keys longer than `blockBytesMax` are allocated individually. Blocks never move, so there
 * are no compaction pauses.
 */
import { compareBytes, copyOf } from "./bytes.js";

const chunkBytes = 1 << 16;
const unitBytes = 8;
const unitsPerChunk = chunkBytes / unitBytes;
/** Maximum length of a key that is stored in a chunk. */
const blockBytesMax = 1024;
/** Addresses at or above this value refer to individually allocated (long) keys. */
const longBase = 0x8000_0000;
const none = 0xffff_ffff;

/**
 * Returns the FNV-1a hash of `bytes[start, end)`. `basis` is the initial state; a random one keeps clients from
 * choosing keys that collide in a hash table.
 */
export function hashOfBytes(bytes: Uint8Array, start: number, end: number, basis = 0x811c9dc5): number {
  let hash = basis;
  for (let i = start; i < end; i++) hash = Math.imul(hash ^ bytes[i]!, 0x01000193);
  return (hash ^ (hash >>> 15)) >>> 0;
}

export class KeyBytes {
  readonly #chunks: Uint8Array[] = [];
  /** Head of the free list for each block size, in units. Each free block stores the address of the next one. */
  readonly #free = new Uint32Array(blockBytesMax / unitBytes + 1).fill(none);
  readonly #long = new Map<number, Uint8Array>();
  /** Addresses of removed long keys. They are reused because only 2^31 exist. */
  readonly #freeLong: number[] = [];
  #nextLong = longBase;
  /** Index of the next unused unit in the last chunk. */
  #nextUnit = unitsPerChunk;

  /** Stores a copy of `bytes[start, end)` and returns its address. */
  add(bytes: Uint8Array, start: number, end: number): number {
    const length = end - start;
    if (length > blockBytesMax) {
      const address = this.#freeLong.pop() ?? this.#nextLong++;
      this.#long.set(address, copyOf(bytes, start, end));
      return address;
    }
    const address = this.#allocate(Math.max(1, Math.ceil(length / unitBytes)));
    const chunk = this.#chunkOf(address);
    const at = offsetOf(address);
    for (let i = 0; i < length; i++) chunk[at + i] = bytes[start + i]!;
    return address;
  }

  remove(address: number, length: number): void {
    if (address < longBase) return this.#release(address, Math.max(1, Math.ceil(length / unitBytes)));
    this.#long.delete(address);
    this.#freeLong.push(address);
  }

  equals(address: number, length: number, bytes: Uint8Array, start: number): boolean {
    const chunk = this.#chunkOf(address);
    const at = offsetOf(address);
    for (let i = 0; i < length; i++) if (chunk[at + i] !== bytes[start + i]) return false;
    return true;
  }

  /** Returns whether the first `length` bytes of two stored keys are equal. */
  areEqual(a: number, b: number, length: number): boolean {
    return this.equals(a, length, this.#chunkOf(b), offsetOf(b));
  }

  /** Compares two stored keys like `compareBytes`, given that their first `from` bytes are equal. */
  compare(a: number, aLength: number, b: number, bLength: number, from: number): number {
    const aStart = offsetOf(a);
    const bStart = offsetOf(b);
    return compareBytes(
      this.#chunkOf(a),
      this.#chunkOf(b),
      bStart + from,
      bStart + bLength,
      aStart + from,
      aStart + aLength,
    );
  }

  /** Returns the key's six bytes from offset `from` on, padded with zeros, as a big-endian number. */
  head(address: number, length: number, from: number): number {
    const chunk = this.#chunkOf(address);
    const at = offsetOf(address);
    let head = 0;
    for (let i = from; i < from + 6; i++) head = 256 * head + (i < length ? chunk[at + i]! : 0);
    return head;
  }

  /** Copies the key to the start of `target`. */
  copyInto(address: number, length: number, target: Uint8Array): void {
    const chunk = this.#chunkOf(address);
    const at = offsetOf(address);
    for (let i = 0; i < length; i++) target[i] = chunk[at + i]!;
  }

  /** Returns the length of the prefix that two stored keys share, up to `lengthMax`. */
  sharedLength(a: number, b: number, lengthMax: number): number {
    const aChunk = this.#chunkOf(a);
    const bChunk = this.#chunkOf(b);
    const aStart = offsetOf(a);
    const bStart = offsetOf(b);
    let length = 0;
    while (length < lengthMax && aChunk[aStart + length] === bChunk[bStart + length]) length++;
    return length;
  }

  /** Returns a copy of the key. */
  copy(address: number, length: number): Uint8Array {
    const at = offsetOf(address);
    return copyOf(this.#chunkOf(address), at, at + length);
  }

  /** Returns bytes `[from, to)` of the key as a Latin-1 string. */
  text(address: number, from: number, to: number): string {
    const { buffer, byteOffset } = this.#chunkOf(address);
    return Buffer.from(buffer, byteOffset + offsetOf(address) + from, to - from).toString("latin1");
  }

  /** Returns `hashOfBytes` of the key's first `length` bytes. */
  hash(address: number, length: number, basis: number): number {
    const at = offsetOf(address);
    return hashOfBytes(this.#chunkOf(address), at, at + length, basis);
  }

  #chunkOf(address: number): Uint8Array {
    return address >= longBase ? this.#long.get(address)! : this.#chunks[Math.floor(address / unitsPerChunk)]!;
  }

  #allocate(units: number): number {
    const freed = this.#free[units]!;
    if (freed !== none) {
      this.#free[units] = this.#readLink(freed);
      return freed;
    }
    if (this.#nextUnit + units > unitsPerChunk) this.#newChunk();
    const address = (this.#chunks.length - 1) * unitsPerChunk + this.#nextUnit;
    this.#nextUnit += units;
    return address;
  }

  /** Starts a new chunk. The unused tail of the previous chunk becomes a free block. */
  #newChunk(): void {
    const left = unitsPerChunk - this.#nextUnit;
    if (left > 0) this.#release((this.#chunks.length - 1) * unitsPerChunk + this.#nextUnit, left);
    this.#chunks.push(new Uint8Array(chunkBytes));
    this.#nextUnit = 0;
  }

  #release(address: number, units: number): void {
    const chunk = this.#chunkOf(address);
    const at = offsetOf(address);
    const next = this.#free[units]!;
    for (let i = 0; i < 4; i++) chunk[at + i] = next >>> (8 * i);
    this.#free[units] = address;
  }

  #readLink(address: number): number {
    const chunk = this.#chunkOf(address);
    const at = offsetOf(address);
    return (chunk[at]! | (chunk[at + 1]! << 8) | (chunk[at + 2]! << 16) | (chunk[at + 3]! << 24)) >>> 0;
  }
}

function offsetOf(address: number): number {
  return address >= longBase ? 0 : (address % unitsPerChunk) * unitBytes;
}
