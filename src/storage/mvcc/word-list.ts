/** A growable array of 32-bit words, to which word-aligned byte strings can also be appended. */

const wordsMin = 1 << 12;
/** Up to this length, a byte loop is faster than creating a subarray and copying it. */
const loopBytesMax = 128;

export class WordList {
  /** The backing array. Words from `length` on are undefined. Any call that appends may replace it. */
  words = new Uint32Array(wordsMin);
  #bytes = new Uint8Array(this.words.buffer);
  length = 0;

  /** A view of the contents, valid until the next write. */
  get written(): Uint8Array {
    return this.#bytes.subarray(0, this.length * 4);
  }

  /** Truncates the list to `length` words. */
  clear(length = 0): void {
    this.length = length;
  }

  /** Appends `count` words for the caller to fill, and returns the index of the first. */
  allocate(count: number): number {
    const at = this.length;
    this.length += count;
    if (this.length > this.words.length) this.#grow();
    return at;
  }

  /** Appends bytes, padded with zeros to `words` words. */
  addBytes(source: Uint8Array, start: number, end: number, words = (end - start + 3) >>> 2): void {
    const at = this.allocate(words);
    let to = at * 4;
    if (end - start > loopBytesMax) {
      this.#bytes.set(source.subarray(start, end), to);
      to += end - start;
    } else for (let i = start; i < end; i++) this.#bytes[to++] = source[i]!;
    this.#bytes.fill(0, to, (at + words) * 4);
  }

  #grow(): void {
    const larger = new Uint32Array(2 * this.length);
    larger.set(this.words);
    this.words = larger;
    this.#bytes = new Uint8Array(larger.buffer);
  }
}
