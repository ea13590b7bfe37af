/**
 * A slab allocator that packs many short, long-lived byte strings into one allocation. With an allocation per string,
 * the overhead (a buffer object, its external memory record and the allocator's header) would cost the garbage
 * collector more than the data.
 */
import { fail } from "./assert.js";

/**
 * Sizes of the blocks, which double, because a slab may be used only once. A block lives as long as any string in it, so
 * little is wasted if strings are released in allocation order.
 */
const blockBytesMin = 4 << 10;
const blockBytesMax = 256 << 10;
/** Maximum length of a string in a block. Longer strings get their own allocation. */
const shortBytesMax = 32 << 10;

const uninitialized = (length: number): Uint8Array => new Uint8Array(Buffer.allocUnsafeSlow(length).buffer);

export class ByteSlab {
  #block: Uint8Array = new Uint8Array(0);
  #length = 0;

  /** Returns a copy of `bytes[0, length)` that is never overwritten. */
  copy(bytes: Uint8Array, length: number): Uint8Array {
    if (length > bytes.length) fail("slab: the source is shorter than the copy", { length, sourceBytes: bytes.length });
    const copy = this.allocate(length);
    copy.set(bytes.subarray(0, length));
    return copy;
  }

  /** Returns `length` uninitialized bytes, which the caller must fill completely. They are never reused. */
  allocate(length: number): Uint8Array {
    if (length > shortBytesMax) return uninitialized(length);
    if (this.#length + length > this.#block.length) {
      this.#block = uninitialized(Math.min(blockBytesMax, Math.max(blockBytesMin, length, 2 * this.#block.length)));
      this.#length = 0;
    }
    const start = this.#length;
    this.#length += length;
    return this.#block.subarray(start, this.#length);
  }
}
