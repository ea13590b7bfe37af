/** A list of numbers stored in chunks, so that it can grow to any length without being copied. */

const chunkBits = 12;
const chunkLength = 1 << chunkBits;
const chunkMask = chunkLength - 1;

export class Column {
  readonly #chunks: Float64Array[] = [];
  #length = 0;

  get length(): number {
    return this.#length;
  }

  push(value: number): void {
    const at = this.#length++;
    let chunk = this.#chunks[at >>> chunkBits];
    if (chunk === undefined) {
      // Start small, because there are many lists and most are short.
      chunk = new Float64Array(at === 0 ? 8 : chunkLength);
      this.#chunks.push(chunk);
    } else if (at < chunkLength && at === chunk.length) chunk = this.#enlarge(chunk);
    chunk[at & chunkMask] = value;
  }

  dropLast(): void {
    this.#length--;
  }

  get(at: number): number {
    return this.#chunks[at >>> chunkBits]![at & chunkMask]!;
  }

  set(at: number, value: number): void {
    this.#chunks[at >>> chunkBits]![at & chunkMask] = value;
  }

  /** Empties the list, keeping the first chunk's memory. */
  clear(): void {
    this.#length = 0;
    if (this.#chunks.length > 1) this.#chunks.length = 1;
  }

  /** Grows the first chunk, which has not reached its full length yet. */
  #enlarge(chunk: Float64Array): Float64Array {
    const larger = new Float64Array(Math.min(chunkLength, 4 * chunk.length));
    larger.set(chunk);
    this.#chunks[0] = larger;
    return larger;
  }
}
