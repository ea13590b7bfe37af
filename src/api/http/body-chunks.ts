/**
 * Passes the chunks of a request body to the handler. Chunks that arrive before the handler subscribes are buffered,
 * because it may have to wait until the member is ready.
 * Invariant: at most `bytesMax` bytes are buffered.
 */
import { copyOf } from "../../platform/base/index.js";

/** Receives a chunk of a body. The chunk's memory is valid only during the call. */
export type ChunkHandler = (chunk: Uint8Array, isLast: boolean) => void;

export class BodyChunks {
  readonly #bytesMax: number;
  readonly #buffered: { readonly chunk: Uint8Array; readonly isLast: boolean }[] = [];
  #bufferedBytes = 0;
  #handler: ChunkHandler | undefined;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Passes the buffered chunks, and all later ones, to `handler`. */
  onChunk(handler: ChunkHandler): void {
    this.#handler = handler;
    for (const { chunk, isLast } of this.#buffered.splice(0)) handler(chunk, isLast);
  }

  /** Passes a chunk to the handler, or buffers a copy if there is none yet. Returns false if the buffer is full. */
  push(chunk: Uint8Array, isLast: boolean): boolean {
    if (this.#handler === undefined) {
      this.#bufferedBytes += chunk.length;
      if (this.#bufferedBytes > this.#bytesMax) return false;
      this.#buffered.push({ chunk: copyOf(chunk), isLast });
    } else this.#handler(chunk, isLast);
    return true;
  }

  /** Called when the response has been sent or the client has disconnected. Discards the body if it has no handler. */
  discardIfUnread(): void {
    if (this.#handler === undefined) this.onChunk(() => {});
  }
}
