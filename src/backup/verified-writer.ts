/** Writes files to a store, optionally throttled, and verifies each by reading it back. */
import { crc32c } from "../platform/native/index.js";
import { BackupError } from "./backup-error.js";
import type { BackupStore } from "./backup-store.js";

/** Bytes per write when throttled. A WAL fsync on the same disk waits for at most one such write, about 0.2 ms. */
const chunkBytes = 128 << 10;
/** Maximum pause between two chunks, however long the first one took. */
const pauseMsMax = 1000;

type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

class Checksum {
  bytes = 0;
  crc = 0;
  isComplete = false;
}

export class VerifiedWriter {
  readonly #store: BackupStore;
  readonly #pause: (milliseconds: number) => Promise<void>;

  constructor(store: BackupStore, pause: (milliseconds: number) => Promise<void>) {
    this.#store = store;
    this.#pause = pause;
  }

  async write(name: string, chunks: Chunks, isThrottled: boolean): Promise<void> {
    const written = new Checksum();
    try {
      await this.#store.write(name, this.#checksummed(chunks, written, isThrottled));
    } catch (error) {
      // If only the response was lost, the file is there and need not be sent again.
      if (written.isComplete && (await this.#matches(name, written, isThrottled).catch(() => false))) return;
      throw error;
    }
    if (await this.#matches(name, written, isThrottled)) return;
    // A restore skips a corrupt file that could not be deleted.
    await this.#store.remove(name).catch(() => {});
    throw new BackupError(`${name} was not read back as it was written`);
  }

  /** Reads a file at the pace of a throttled write. */
  read(name: string): AsyncIterable<Uint8Array> {
    return this.#checksummed(this.#store.read(name), new Checksum(), true);
  }

  async #matches(name: string, written: Checksum, isThrottled: boolean): Promise<boolean> {
    const read = new Checksum();
    for await (const _ of this.#checksummed(this.#store.read(name), read, isThrottled));
    return read.bytes === written.bytes && read.crc === written.crc;
  }

  /** Throttling pauses after each chunk for as long as the chunk took, which leaves half of the disk to the member. */
  async *#checksummed(chunks: Chunks, sum: Checksum, isThrottled: boolean): AsyncGenerator<Uint8Array, void> {
    let [pauseAt, tookMs] = [chunkBytes, 0];
    for await (const whole of chunks) {
      const step = isThrottled ? chunkBytes : whole.length;
      for (let at = 0; at < whole.length; at += step) {
        const startMs = performance.now();
        const chunk = whole.subarray(at, at + step);
        sum.bytes += chunk.length;
        sum.crc = crc32c(sum.crc, chunk);
        yield chunk;
        tookMs += performance.now() - startMs;
        // Reads from a network arrive in smaller chunks.
        if (!isThrottled || sum.bytes < pauseAt) continue;
        await this.#pause(Math.min(tookMs, pauseMsMax));
        [pauseAt, tookMs] = [sum.bytes + chunkBytes, 0];
      }
    }
    sum.isComplete = true;
  }
}
