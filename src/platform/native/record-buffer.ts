/** Accumulates call batch records in a growable buffer. Thread: the one that created it. */
import { GrowableBuffer } from "../base/index.js";

const bytesMin = 1 << 14;
const noBytes = new Uint8Array(0);

export class RecordBuffer {
  readonly #buffer = new GrowableBuffer(bytesMin);
  #copied = 0;
  // The pending range `source[start, end)`. Copying is deferred, so that records that are adjacent in their source are
  // copied at once.
  #source: Uint8Array = noBytes;
  #start = 0;
  #end = 0;

  get length(): number {
    return this.#copied + this.#end - this.#start;
  }
  /** The buffer, which holds the records in `bytes[0, length)`. */
  get bytes(): Uint8Array {
    this.copy();
    return this.#buffer.bytes;
  }

  /** Appends the record `source[start, end)`, which must not be modified until `copy` has been called. */
  append(source: Uint8Array, start: number, end: number): void {
    if (source !== this.#source || start !== this.#end) {
      this.copy();
      this.#source = source;
      this.#start = start;
    }
    this.#end = end;
  }

  /** Copies the pending records into the buffer, after which their source can be reused. */
  copy(): void {
    const { length } = this;
    if (length === this.#copied) return;
    this.#buffer.reserve(length, this.#copied).set(this.#source.subarray(this.#start, this.#end), this.#copied);
    this.#forgetSource();
    this.#copied = length;
  }

  clear(): void {
    this.#forgetSource();
    this.#copied = 0;
    this.#buffer.trim();
  }

  #forgetSource(): void {
    this.#source = noBytes;
    this.#start = this.#end = 0;
  }
}
