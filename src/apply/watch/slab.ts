/**
 * Storage for 64-byte records, each the size of a CPU cache line, in blocks that never move once they reach full size.
 * The garbage collector has nothing to trace, and growth causes no pause.
 *
 * A record has 16 fields of 32 bits. A double occupies two fields.
 */

const fieldBits = 4;
const recordBits = 10;
const recordsPerBlock = 1 << recordBits;
const recordMask = recordsPerBlock - 1;
const recordsMin = 16;
const bytesPerRecord = 64;

export class Slab {
  readonly #ints: Int32Array[] = [];
  readonly #doubles: Float64Array[] = [];
  #capacity = 0;

  /** Makes the records below `count` usable. Newly allocated records are zeroed. */
  reserve(count: number): void {
    while (count > this.#capacity) this.#grow();
  }

  /** Frees the blocks that hold only records from `count` on. */
  trim(count: number): void {
    const blocks = Math.max(1, Math.ceil(count / recordsPerBlock));
    if (blocks >= this.#ints.length) return;
    this.#ints.length = this.#doubles.length = blocks;
    this.#capacity = blocks * recordsPerBlock;
  }

  /** Returns the int32 in `field`, which is 0 to 15. */
  int(record: number, field: number): number {
    return this.#ints[record >>> recordBits]![((record & recordMask) << fieldBits) | field]!;
  }
  setInt(record: number, field: number, value: number): void {
    this.#ints[record >>> recordBits]![((record & recordMask) << fieldBits) | field] = value;
  }

  /** Returns the double that occupies the int32 fields 2 × `field` and 2 × `field` + 1. */
  double(record: number, field: number): number {
    return this.#doubles[record >>> recordBits]![((record & recordMask) << (fieldBits - 1)) | field]!;
  }
  setDouble(record: number, field: number, value: number): void {
    this.#doubles[record >>> recordBits]![((record & recordMask) << (fieldBits - 1)) | field] = value;
  }

  /**
   * Adds capacity. The first block starts small, because most slabs are small, and is the only one that is ever copied.
   */
  #grow(): void {
    if (this.#capacity >= recordsPerBlock)
      return this.#setBlock(this.#ints.length, new Int32Array(recordsPerBlock << fieldBits));
    const records = this.#capacity === 0 ? recordsMin : Math.min(recordsPerBlock, 4 * this.#capacity);
    const block = new Int32Array(records << fieldBits);
    if (this.#capacity > 0) block.set(this.#ints[0]!);
    this.#setBlock(0, block);
  }

  #setBlock(at: number, block: Int32Array): void {
    this.#ints[at] = block;
    this.#doubles[at] = new Float64Array(block.buffer);
    this.#capacity = at * recordsPerBlock + block.byteLength / bytesPerRecord;
  }
}
