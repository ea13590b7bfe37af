/** A snapshot's file on its way from the job that reads it to another member. Thread: main. */
import type { SnapshotState } from "../storage/snap/index.js";

export class OutgoingSnapshot {
  readonly state: SnapshotState;
  readonly #post: (type: "writable" | "cancel") => void;
  readonly #chunks: Uint8Array[] = [];
  #ended = false;
  #error: string | null = null;
  #wake: () => void = () => {};

  /** `post` tells the thread that a piece has been taken, or that no more is wanted. */
  constructor(state: SnapshotState, post: (type: "writable" | "cancel") => void) {
    this.state = state;
    this.#post = post;
  }

  /** The file's bytes in order. Throws when the file cannot be read to its end; one that is not read up is dropped. */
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

  /** No more is wanted. */
  drop(): void {
    if (!this.#ended) this.#post("cancel");
  }

  /** The thread has sent a piece. */
  addChunk(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#wake();
  }

  /** The thread has sent all, or given up. */
  end(error: string | null): void {
    this.#ended = true;
    this.#error = error;
    this.#wake();
  }
}
