/**
 * Counts the bytes of Raft log entries that have not yet been passed to the apply thread. Entries that are overwritten
 * by a new leader or replaced by a snapshot will never be applied, and stop counting.
 *
 * Thread: main. Holds references to the Raft log's batches, not copies.
 */
import type { EntryBatch } from "../../platform/base/index.js";

export class UnappliedBytes {
  /** Consecutive batches of Raft entries. Those before `#first` have already been passed to the apply thread. */
  readonly #batches: EntryBatch[] = [];
  #first = 0;
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** Records an appended batch, which overwrites any entries at or after its first index. */
  appended(batch: EntryBatch): void {
    while (this.#batches.length > this.#first && this.#batches.at(-1)!.lastIndex >= batch.firstIndex) {
      const replaced = this.#batches.pop()!;
      this.#bytes -= replaced.bytes.length;
      if (replaced.firstIndex < batch.firstIndex) this.#push(replaced.slice(replaced.firstIndex, batch.firstIndex - 1));
    }
    this.#push(batch);
  }

  /** Records that all entries up to `index` have been passed to the apply thread. */
  releaseUpTo(index: number): void {
    for (; this.#first < this.#batches.length; this.#first++) {
      const batch = this.#batches[this.#first]!;
      if (batch.firstIndex > index) break;
      this.#bytes -= batch.bytes.length;
      if (batch.lastIndex <= index) continue;
      const rest = batch.slice(index + 1, batch.lastIndex);
      this.#batches[this.#first] = rest;
      this.#bytes += rest.bytes.length;
      break;
    }
    // Compact the array only once half of it is consumed, which keeps the amortized cost constant.
    if (this.#first * 2 < this.#batches.length) return;
    this.#batches.splice(0, this.#first);
    this.#first = 0;
  }

  /** Resets the count when a snapshot replaces the whole Raft log. */
  clear(): void {
    this.#batches.length = 0;
    this.#first = 0;
    this.#bytes = 0;
  }

  #push(batch: EntryBatch): void {
    this.#batches.push(batch);
    this.#bytes += batch.bytes.length;
  }
}
