/**
 * A sliding window of the unacknowledged append messages to one follower. Each message is identified by the index of
 * its last entry. The window is bounded by a message count and, optionally, by bytes.
 *
 * Invariant: indexes in the window never decrease.
 */
import { assert, fail } from "../platform/base/index.js";

const initialCapacity = 16;

export class Inflights {
  readonly #countMax: number;
  readonly #bytesMax: number;
  // A ring buffer. It grows on demand by doubling, because most followers never fill the window.
  #indexes = new Float64Array(0);
  #sizes = new Float64Array(0);
  #start = 0;
  #count = 0;
  #bytes = 0;

  /** `bytesMax` is a soft limit: the message that crosses it is still allowed. */
  constructor(countMax: number, bytesMax: number) {
    if (countMax <= 0) fail("inflights: the message limit must be positive", { countMax });
    this.#countMax = countMax;
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#count;
  }

  get full(): boolean {
    return this.#count === this.#countMax || this.#bytes >= this.#bytesMax;
  }

  /** Records a message whose last entry is `index`. */
  add(index: number, bytes: number): void {
    assert(!this.full, "inflights: add to a full window");
    if (this.#count === this.#indexes.length) this.#grow();
    let at = this.#start + this.#count;
    if (at >= this.#indexes.length) at -= this.#indexes.length;
    this.#indexes[at] = index;
    this.#sizes[at] = bytes;
    this.#count += 1;
    this.#bytes += bytes;
  }

  /** Frees every message whose last entry is at or before `index`. */
  freeTo(index: number): void {
    while (this.#count > 0 && this.#indexes[this.#start]! <= index) {
      this.#bytes -= this.#sizes[this.#start]!;
      this.#start += 1;
      if (this.#start === this.#indexes.length) this.#start = 0;
      this.#count -= 1;
    }
  }

  clear(): void {
    this.#start = 0;
    this.#count = 0;
    this.#bytes = 0;
  }

  #grow(): void {
    const capacity = Math.max(initialCapacity, this.#indexes.length * 2);
    const indexes = new Float64Array(capacity);
    const sizes = new Float64Array(capacity);
    for (let i = 0; i < this.#count; i++) {
      const from = (this.#start + i) % this.#indexes.length;
      indexes[i] = this.#indexes[from]!;
      sizes[i] = this.#sizes[from]!;
    }
    this.#indexes = indexes;
    this.#sizes = sizes;
    this.#start = 0;
  }
}
