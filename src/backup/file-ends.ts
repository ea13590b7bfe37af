/**
 * Retains the first and last bytes of a streamed bbolt file. Our writer puts the meta pages at the start, and the last
 * key, the small buckets and the root at the end, so a snapshot can be identified without keeping all of it.
 */
import type { ByteSource } from "../storage/bolt/index.js";

const firstBytesMin = 64 << 10;
const lastBytesMin = 32 << 20;

/** Thrown when the requested bytes are in the middle of the file, which is not retained. */
export class NotRetainedError extends Error {}

interface Chunk {
  readonly at: number;
  readonly bytes: Uint8Array;
}

export class FileEnds implements ByteSource {
  size = 0;
  readonly #first: Chunk[] = [];
  readonly #last: Chunk[] = [];

  /** Appends bytes, which are kept by reference. */
  add(bytes: Uint8Array): void {
    (this.size < firstBytesMin ? this.#first : this.#last).push({ at: this.size, bytes });
    this.size += bytes.length;
    while (this.#last.length > 1 && this.size - this.#last[1]!.at >= lastBytesMin) this.#last.shift();
  }

  /**
   * Copies the bytes at file offset `at` into `into`. Throws NotRetainedError unless they are among the retained first
   * or last bytes of the file.
   */
  read(at: number, into: Uint8Array): void {
    let copied = 0;
    for (const chunk of [...this.#first, ...this.#last]) {
      const from = Math.max(at, chunk.at);
      const to = Math.min(at + into.length, chunk.at + chunk.bytes.length);
      if (from >= to) continue;
      into.set(chunk.bytes.subarray(from - chunk.at, to - chunk.at), from - at);
      copied += to - from;
    }
    if (copied < into.length) throw new NotRetainedError(`byte ${at} is not retained`);
  }
}
