/**
 * An arena allocator for key bytes. It allocates 4 MiB chunks; the first one starts small and doubles until it reaches
 * that size.
 *
 * A reference is an offset in 4-byte units across all chunks, so 32 bits can address 16 GiB. 0 means "none". The owner
 * of a block stores its length. Blocks are rounded up to a size class, and a freed block is reused within its class.
 * This wastes at most 3 bytes for keys of up to 256 bytes, and at most an eighth for longer ones. A key longer than a
 * chunk gets a dedicated chunk.
 */
import { fail } from "../../platform/base/index.js";

export const arenaChunkShift = 20;
const unitsPerChunk = 1 << arenaChunkShift;
export const arenaUnitMask = unitsPerChunk - 1;
export const chunkBytes = unitsPerChunk * 4;
const firstChunkUnits = 1 << 12;
const chunksMax = 1 << (32 - arenaChunkShift);
/** Each block size up to this many 4-byte units has its own size class. Above it, there are 8 classes per doubling. */
const exactUnits = 64;
/** Up to this length, a byte loop is faster than creating a subarray and copying it. */
const loopBytesMax = 128;
const classes = exactUnits + 8 * (arenaChunkShift - 6) + 1;

/** Returns the size class for a block of `units` 4-byte units. */
function classOf(units: number): number {
  if (units <= exactUnits) return units - 1;
  const shift = 28 - Math.clz32(units);
  const eighths = (units + (1 << shift) - 1) >>> shift;
  return exactUnits - 1 + (shift - 3) * 8 + eighths - 8;
}

/** Returns the block size of a size class, in 4-byte units. The inverse of `classOf`. */
function unitsOf(cls: number): number {
  if (cls < exactUnits) return cls + 1;
  const above = cls - exactUnits + 1;
  return (8 + (above & 7)) << ((above >>> 3) + 3);
}

/** Returns the number of 32-bit words allocated for a key of `length` bytes. */
export function blockWords(length: number): number {
  const units = Math.max(1, (length + 3) >>> 2);
  return length > chunkBytes ? units : unitsOf(classOf(units));
}

export class KeyArena {
  /**
   * The bytes of a block start at `(ref & arenaUnitMask) * 4` in `chunks[ref >>> arenaChunkShift]`. `store` may replace
   * a chunk with a larger array; the old array keeps its contents.
   */
  readonly chunks: Uint8Array[] = [];
  /** The chunks viewed as words, to access the free list links. */
  readonly #words: Uint32Array[] = [];
  readonly #freeHeads = new Uint32Array(classes);
  /** Unused indexes in `chunks`, left by released keys that had a dedicated chunk. */
  readonly #freeChunks: number[] = [];
  #bumpChunk = 0;
  #bumpUnit = 0;
  /** Capacity, in 4-byte units, of the chunk from which new blocks are allocated. */
  #bumpCapacity = 0;
  #memoryBytes = 0;
  #usedBytes = 0;

  get memoryBytes(): number {
    return this.#memoryBytes;
  }
  /** Bytes in the blocks of stored keys. */
  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** Copies `bytes[start, end)` and returns its reference. */
  store(bytes: Uint8Array, start: number, end: number): number {
    const length = end - start;
    this.#usedBytes += blockWords(length) * 4;
    if (length > chunkBytes) return this.#storeOversized(bytes, start, end);
    const ref = this.#allocate(classOf(Math.max(1, (length + 3) >>> 2)));
    const chunk = this.chunks[ref >>> arenaChunkShift]!;
    const to = (ref & arenaUnitMask) << 2;
    if (length > loopBytesMax) chunk.set(bytes.subarray(start, end), to);
    else for (let i = 0; i < length; i++) chunk[to + i] = bytes[start + i]!;
    return ref;
  }

  /**
   * Copies consecutive keys into the arena, each already padded to `blockWords`, and returns the reference of the
   * first. Together they must fit in one arena chunk.
   */
  storeBlocks(blocks: Uint8Array): number {
    if (blocks.length > chunkBytes) fail("mvcc: keys do not fit in an arena chunk", { bytes: blocks.length });
    this.#usedBytes += blocks.length;
    const ref = this.#bumpAllocate(blocks.length >>> 2);
    this.chunks[ref >>> arenaChunkShift]!.set(blocks, (ref & arenaUnitMask) << 2);
    return ref;
  }

  release(ref: number, length: number): void {
    this.#usedBytes -= blockWords(length) * 4;
    const chunkIndex = ref >>> arenaChunkShift;
    if (length > chunkBytes) {
      this.#memoryBytes -= this.chunks[chunkIndex]!.length;
      this.chunks[chunkIndex] = new Uint8Array(0);
      this.#words[chunkIndex] = new Uint32Array(0);
      this.#freeChunks.push(chunkIndex);
      return;
    }
    const cls = classOf(Math.max(1, (length + 3) >>> 2));
    this.#words[chunkIndex]![ref & arenaUnitMask] = this.#freeHeads[cls]!;
    this.#freeHeads[cls] = ref;
  }

  /**
   * Compares `bytes[start, end)` with the key stored at `ref`, and returns a negative number if it sorts before that
   * key. The first `from` bytes must be known to be equal.
   */
  compare(ref: number, length: number, bytes: Uint8Array, start: number, end: number, from: number): number {
    const chunk = this.chunks[ref >>> arenaChunkShift]!;
    const base = (ref & arenaUnitMask) << 2;
    const common = Math.min(length, end - start);
    for (let i = from; i < common; i++) {
      const difference = bytes[start + i]! - chunk[base + i]!;
      if (difference !== 0) return difference;
    }
    return end - start - length;
  }

  /**
   * Compares `bytes[start, end)` with the first `length` bytes of the key stored at `ref`. Returns 0 if it starts with
   * them.
   */
  comparePrefix(ref: number, length: number, bytes: Uint8Array, start: number, end: number): number {
    const chunk = this.chunks[ref >>> arenaChunkShift]!;
    const base = (ref & arenaUnitMask) << 2;
    const common = Math.min(length, end - start);
    for (let i = 0; i < common; i++) {
      const difference = bytes[start + i]! - chunk[base + i]!;
      if (difference !== 0) return difference;
    }
    return common === length ? 0 : -1;
  }

  /** Reads both ends of a key's block, and returns a meaningless number. See `KeyNodes.preload`. */
  preload(ref: number, length: number): number {
    const words = this.#words[ref >>> arenaChunkShift]!;
    const at = ref & arenaUnitMask;
    return words[at]! ^ words[at + (Math.max(0, length - 1) >>> 2)]!;
  }

  /** Returns the length of the common prefix of two stored keys, up to `limit`. */
  commonLength(refA: number, refB: number, limit: number): number {
    const a = this.chunks[refA >>> arenaChunkShift]!;
    const b = this.chunks[refB >>> arenaChunkShift]!;
    const baseA = (refA & arenaUnitMask) << 2;
    const baseB = (refB & arenaUnitMask) << 2;
    let i = 0;
    while (i < limit && a[baseA + i] === b[baseB + i]) i++;
    return i;
  }

  /**
   * Returns the stored key's four bytes at offset `from` as a big-endian number, padded with zeros. These numbers
   * ("heads") sort like their keys, except for ties.
   */
  head(ref: number, length: number, from: number): number {
    const base = (ref & arenaUnitMask) << 2;
    return headOf(this.chunks[ref >>> arenaChunkShift]!, base + from, base + length);
  }

  #allocate(cls: number): number {
    const free = this.#freeHeads[cls]!;
    if (free !== 0) {
      this.#freeHeads[cls] = this.#words[free >>> arenaChunkShift]![free & arenaUnitMask]!;
      return free;
    }
    return this.#bumpAllocate(unitsOf(cls));
  }

  /** Allocates memory that has never been used. */
  #bumpAllocate(units: number): number {
    while (this.#bumpUnit + units > this.#bumpCapacity) this.#grow();
    const ref = ((this.#bumpChunk << arenaChunkShift) | this.#bumpUnit) >>> 0;
    this.#bumpUnit += units;
    return ref;
  }

  #grow(): void {
    if (this.#bumpCapacity > 0 && this.#bumpCapacity < unitsPerChunk) {
      this.#memoryBytes += this.#bumpCapacity * 4;
      this.#bumpCapacity *= 2;
      const larger = new Uint8Array(this.#bumpCapacity * 4);
      larger.set(this.chunks[this.#bumpChunk]!);
      this.chunks[this.#bumpChunk] = larger;
      this.#words[this.#bumpChunk] = new Uint32Array(larger.buffer);
      return;
    }
    this.#bumpCapacity = this.chunks.length === 0 ? firstChunkUnits : unitsPerChunk;
    this.#bumpChunk = this.#addChunk(this.#bumpCapacity * 4);
    // The arena's first 4 bytes stay unused, as reference 0 means "none".
    this.#bumpUnit = this.#bumpChunk === 0 ? 1 : 0;
  }

  #storeOversized(bytes: Uint8Array, start: number, end: number): number {
    if (this.chunks.length === 0) this.#grow();
    const chunkIndex = this.#addChunk((end - start + 3) & ~3);
    this.chunks[chunkIndex]!.set(bytes.subarray(start, end));
    return (chunkIndex << arenaChunkShift) >>> 0;
  }

  #addChunk(size: number): number {
    const place = this.#freeChunks.pop() ?? this.chunks.length;
    if (place >= chunksMax) fail("key arena is out of references", { place, chunksMax });
    const chunk = new Uint8Array(size);
    this.chunks[place] = chunk;
    this.#words[place] = new Uint32Array(chunk.buffer);
    this.#memoryBytes += size;
    return place;
  }
}

/**
 * Returns the first four bytes of `bytes[from, end)` as a big-endian number, padded with zeros, for comparison with
 * `KeyArena.head`. `from` may be past the end.
 */
export function headOf(bytes: Uint8Array, from: number, end: number): number {
  if (end - from >= 4) {
    return ((bytes[from]! << 24) | (bytes[from + 1]! << 16) | (bytes[from + 2]! << 8) | bytes[from + 3]!) >>> 0;
  }
  let head = 0;
  for (let i = 0; i < 4; i++) head = (head << 8) | (from + i < end ? bytes[from + i]! : 0);
  return head >>> 0;
}
