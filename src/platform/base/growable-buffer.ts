/**
 * A reusable byte buffer that grows on demand.
 *
 * Replacing a large buffer is expensive: the kernel faults in and zeroes each page, and V8 runs a full collection for
 * every 64 MiB that a thread allocates. So a buffer is kept as long as it is no larger than ordinary requests need.
 *
 * Thread: the one that created it.
 */
import { memoryBudget } from "./memory-budget.js";

export class GrowableBuffer {
  /** The buffer and a view of it. `reserve` and `trim` may replace both. */
  bytes: Uint8Array;
  view: DataView;
  readonly #bytesMin: number;
  readonly #bytesKept = memoryBudget().reusedBytesMax;

  constructor(bytesMin: number) {
    this.#bytesMin = bytesMin;
    this.bytes = new Uint8Array(bytesMin);
    this.view = new DataView(this.bytes.buffer);
  }

  /** Makes the buffer at least `size` bytes long, keeps its first `usedBytes`, and returns it. */
  reserve(size: number, usedBytes: number): Uint8Array {
    const { bytes } = this;
    if (size <= bytes.length) return bytes;
    // A buffer that is large enough to keep must not grow beyond the limit just by doubling.
    const doubled = size <= this.#bytesKept ? Math.min(2 * bytes.length, this.#bytesKept) : 2 * bytes.length;
    this.#replace(Math.max(size, doubled));
    this.bytes.set(bytes.subarray(0, usedBytes));
    return this.bytes;
  }

  /** Releases the buffer if it is too large to keep. Its contents must no longer be needed. */
  trim(): void {
    if (this.bytes.length > this.#bytesKept) this.#replace(this.#bytesMin);
  }

  #replace(size: number): void {
    this.bytes = new Uint8Array(size);
    this.view = new DataView(this.bytes.buffer);
  }
}
