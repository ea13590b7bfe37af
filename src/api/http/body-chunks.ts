/**
 * The pieces of a body on their way to the handler. Those that come before it asks for them are kept, since it may have
 * to wait until the member serves.
 * Invariant: at most `bytesMax` are kept.
 */
import { copyOf } from "../../platform/base/index.js";

/** Takes a piece, which is gone when this has returned. */
export type ChunkHandler = (chunk: Uint8Array, isLast: boolean) => void;

export class BodyChunks {
  readonly #bytesMax: number;
  readonly #buffered: { readonly chunk: Uint8Array; readonly isLast: boolean }[] = [];
  #bufferedBytes = 0;
  #handler: ChunkHandler | undefined;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** `take` gets the pieces that have come, and all further ones. */
  onChunk(handler: ChunkHandler): void {
    this.#handler = handler;
    for (const { chunk, isLast } of this.#buffered.splice(0)) handler(chunk, isLast);
  }

  /** Hands a piece over, or keeps a copy of it. False: there is no room for that. */
  push(chunk: Uint8Array, isLast: boolean): boolean {
    if (this.#handler === undefined) {
      this.#bufferedBytes += chunk.length;
      if (this.#bufferedBytes > this.#bytesMax) return false;
      this.#buffered.push({ chunk: copyOf(chunk), isLast });
    } else this.#handler(chunk, isLast);
    return true;
  }

  /** The request is answered, or its client gone: pieces that nobody has asked for by now are dropped. */
  discardIfUnread(): void {
    if (this.#handler === undefined) this.onChunk(() => {});
  }
}
