/** Words of 32 bits, and bytes that begin and end with a word, in one array that grows. */

const wordsMin = 1 << 12;
/** Up to here a loop is faster than a view and its copy. */
const loopBytesMax = 128;

export class WordList {
  /** Those from `length` on hold anything. Another array after each call that adds, maybe. */
  words = new Uint32Array(wordsMin);
  #bytes = new Uint8Array(this.words.buffer);
  length = 0;

  /** What was written, until more is. */
  get written(): Uint8Array {
    return this.#bytes.subarray(0, this.length * 4);
  }

  /** Forgets what comes after the first `length` words. */
  clear(length = 0): void {
    this.length = length;
  }

  /** Adds `count` words, to be filled by the caller, and returns where the first one is. */
  allocate(count: number): number {
    const at = this.length;
    this.length += count;
    if (this.length > this.words.length) this.#grow();
    return at;
  }

  /** Adds bytes, and zeros behind them up to so many words. */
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
