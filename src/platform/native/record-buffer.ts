/** Call-batch records gathered in one growing buffer. Thread: the one that made it. */

const bytesMin = 1 << 14;
/** A buffer that has grown larger is not kept once it is empty. */
const bytesKept = 1 << 20;
const noBytes = new Uint8Array(0);

export class RecordBuffer {
  #bytes = new Uint8Array(bytesMin);
  #copied = 0;
  // Records that lie one behind the other in what they came in are copied together: `source[start, end)`.
  #source: Uint8Array = noBytes;
  #start = 0;
  #end = 0;

  get length(): number {
    return this.#copied + this.#end - this.#start;
  }
  /** The records are `bytes[0, length)`. */
  get bytes(): Uint8Array {
    this.copy();
    return this.#bytes;
  }

  /** Adds the record `source[start, end)`, which must stay as it is until `copy`. */
  append(source: Uint8Array, start: number, end: number): void {
    if (source !== this.#source || start !== this.#end) {
      this.copy();
      this.#source = source;
      this.#start = start;
    }
    this.#end = end;
  }

  /** Copies what was added. */
  copy(): void {
    const { length } = this;
    if (length === this.#copied) return;
    if (length > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(length, this.#bytes.length * 2));
      grown.set(this.#bytes.subarray(0, this.#copied));
      this.#bytes = grown;
    }
    this.#bytes.set(this.#source.subarray(this.#start, this.#end), this.#copied);
    this.#forgetSource();
    this.#copied = length;
  }

  clear(): void {
    this.#forgetSource();
    this.#copied = 0;
    if (this.#bytes.length > bytesKept) this.#bytes = new Uint8Array(bytesMin);
  }

  #forgetSource(): void {
    this.#source = noBytes;
    this.#start = this.#end = 0;
  }
}
