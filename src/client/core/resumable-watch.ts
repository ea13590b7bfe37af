/**
 * One watch, read at its consumer's pace. When its buffer is full, it leaves the shared stream, and it resumes once the
 * consumer has caught up. A slow consumer therefore neither uses unbounded memory nor delays other watches.
 */
import type { WatchCreateRequestInit, WatchResponse } from "../../proto/index.js";
import { WatchBuffer } from "./watch-buffer.js";
import type { MultiplexedWatch, WatchMultiplexer } from "./watch-multiplexer.js";

const defaultWatchBufferBytes = 8 << 20;

export class ResumableWatch implements MultiplexedWatch {
  readonly #multiplexer: WatchMultiplexer;
  readonly #buffer: WatchBuffer;
  #state: "active" | "paused" | "ended" = "active";
  #failure: { readonly error: unknown } | undefined;
  #isCanceled = false;
  #nextRevision: number;
  #wake: (() => void) | undefined;

  /** Starts the watch. */
  constructor(multiplexer: WatchMultiplexer, request: WatchCreateRequestInit, bufferBytes = defaultWatchBufferBytes) {
    this.#multiplexer = multiplexer;
    this.#buffer = new WatchBuffer(request, bufferBytes);
    this.#nextRevision = request.startRevision ?? 0;
    multiplexer.add(this);
  }

  /** `next` has returned all events before this revision. */
  get nextRevision(): number {
    return this.#nextRevision;
  }

  /**
   * Returns the next response, or null at the end. The first one confirms or rejects the creation, and one with
   * `canceled` set is the last. Rejects after the buffered responses if the watch has failed. Calls must not overlap.
   */
  async next(): Promise<WatchResponse | null> {
    while (!this.#isCanceled) {
      const item = this.#buffer.take();
      if (this.#state === "paused" && this.#buffer.isEmpty) {
        this.#state = "active";
        this.#multiplexer.add(this);
      }
      if (item !== undefined) {
        this.#nextRevision = item.nextRevision;
        return item.response;
      }
      if (this.#failure !== undefined) throw this.#failure.error;
      if (this.#state === "ended") break;
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    return null;
  }

  /** Ends the watch, and discards the buffered responses. */
  cancel(): void {
    this.#isCanceled = true;
    this.#leave("ended");
  }

  fail(error: unknown): void {
    if (this.#state !== "ended") this.#failure = { error };
    this.#leave("ended");
  }

  // The remaining members are for the multiplexer.

  get key(): Uint8Array | undefined {
    return this.#buffer.key;
  }

  restart(): WatchCreateRequestInit {
    return this.#buffer.restart();
  }

  receive(response: WatchResponse): void {
    this.#buffer.add(response);
    if (response.canceled) this.#leave("ended");
    else if (this.#buffer.isFull) this.#leave("paused");
    else this.#wake?.();
  }

  #leave(state: "paused" | "ended"): void {
    this.#state = state;
    this.#multiplexer.remove(this);
    this.#wake?.();
  }
}
