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
    const bytes = this.#bytes;
    for (let word = (end - start) >>> 2; word < words; word++) this.words[at + word] = 0;
    if (end - start > loopBytesMax) bytes.set(source.subarray(start, end), at * 4);
    else for (let i = start, to = at * 4; i < end; i++) bytes[to++] = source[i]!;
  }

  #grow(): void {
    const larger = new Uint32Array(2 * this.length);
    larger.set(this.words);
    this.words = larger;
    this.#bytes = new Uint8Array(larger.buffer);
  }
}
