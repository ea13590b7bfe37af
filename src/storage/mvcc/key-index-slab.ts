/**
 * A slab allocator for blocks of 32-bit words, with 1 MiB chunks and one free list per block size.
 *
 * A reference is a word offset across all chunks, so 32 bits can address 16 GiB. 0 means "none". The first chunk starts
 * small and doubles, so that a small index uses little memory. After that, growth adds a chunk and never copies, so no
 * single allocation is slow. A freed block is reused only for blocks of the same size.
 */
import { fail } from "../../platform/base/index.js";

export const slabChunkShift = 18;
const slabChunkWords = 1 << slabChunkShift;
const firstChunkWords = 1 << 11;
export const slabChunkMask = slabChunkWords - 1;

export class WordSlab {
  /** Word `ref` is `chunks[ref >>> slabChunkShift][ref & slabChunkMask]`. `allocate` may replace a chunk's array. */
  readonly chunks: Uint32Array[] = [];
  readonly #classWords: readonly number[];
  readonly #freeHeads: Uint32Array;
  /** The next unused word of the last chunk, and the chunk's size. */
  #used = 0;
  #capacity = 0;
  #usedWords = 0;

  /** `classWords[i]` is the size of the blocks of class i. */
  constructor(classWords: readonly number[]) {
    this.#classWords = classWords;
    this.#freeHeads = new Uint32Array(classWords.length);
  }

  get memoryBytes(): number {
    return (Math.max(0, this.chunks.length - 1) * slabChunkWords + this.#capacity) * 4;
  }

  /** Bytes in allocated blocks. Unlike `memoryBytes`, it decreases when a block is released. */
  get usedBytes(): number {
    return this.#usedWords * 4;
  }

  /** Allocates a block of class `cls`. It is not zeroed. */
  allocate(cls: number): number {
    const words = this.#classWords[cls]!;
    this.#usedWords += words;
    const free = this.#freeHeads[cls]!;
    if (free !== 0) {
      this.#freeHeads[cls] = this.chunks[free >>> slabChunkShift]![free & slabChunkMask]!;
      return free;
    }
    if (this.#used + words > this.#capacity) this.#grow();
    const offset = this.#used;
    this.#used += words;
    return (((this.chunks.length - 1) << slabChunkShift) | offset) >>> 0;
  }

  release(ref: number, cls: number): void {
    this.#usedWords -= this.#classWords[cls]!;
    this.chunks[ref >>> slabChunkShift]![ref & slabChunkMask] = this.#freeHeads[cls]!;
    this.#freeHeads[cls] = ref;
  }

  #grow(): void {
    if (this.chunks.length === 1 && this.#capacity < slabChunkWords) {
      this.#capacity *= 2;
      const larger = new Uint32Array(this.#capacity);
      larger.set(this.chunks[0]!);
      this.chunks[0] = larger;
      return;
    }
    const chunks = this.chunks.length;
    if (chunks >= 1 << (32 - slabChunkShift)) fail("key index slab is out of references", { chunks });
    this.#capacity = this.chunks.length === 0 ? firstChunkWords : slabChunkWords;
    this.chunks.push(new Uint32Array(this.#capacity));
    // Word 0 of the first chunk stays unused, as reference 0 means "none".
    this.#used = this.chunks.length === 1 ? 1 : 0;
  }
}
