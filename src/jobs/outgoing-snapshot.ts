/** Streams a snapshot file from the job that reads it to a consumer, such as a peer. Thread: main. */
import type { SnapshotState } from "../storage/snap/index.js";

export class OutgoingSnapshot {
  readonly state: SnapshotState;
  readonly #post: (type: "writable" | "cancel") => void;
  readonly #chunks: Uint8Array[] = [];
  #ended = false;
  #error: string | null = null;
  #wake: () => void = () => {};

  /** `post` notifies the job that a chunk was consumed ("writable"), or that no more are wanted ("cancel"). */
  constructor(state: SnapshotState, post: (type: "writable" | "cancel") => void) {
    this.state = state;
    this.#post = post;
  }

  /**
   * Yields the file's bytes in order. Throws if the job cannot read the file to its end. Stopping the iteration early
   * cancels the snapshot.
   */
  async *chunks(): AsyncGenerator<Uint8Array, void> {
    try {
      for (;;) {
        while (this.#chunks.length === 0 && !this.#ended) await new Promise<void>((resolve) => (this.#wake = resolve));
        const chunk = this.#chunks.shift();
        if (chunk === undefined) break;
        yield chunk;
        this.#post("writable");
      }
      if (this.#error !== null) throw new Error(this.#error);
    } finally {
      this.drop();
    }
  }

  /** Cancels the snapshot, unless it has already ended. */
  drop(): void {
    if (!this.#ended) this.#post("cancel");
  }

  /** Called when the job has sent a chunk. */
  addChunk(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#wake();
  }

  /** Called when the job has sent the whole file, or has failed with `error`. */
  end(error: string | null): void {
    this.#ended = true;
    this.#error = error;
    this.#wake();
  }
}
