/**
 * Queues a watch's responses for a consumer that reads at its own pace. The sender pauses while they are not consumed.
 */
import type { EtcdError } from "../../proto/errors/index.js";
import type { StreamListener } from "./call-client.js";

export class WatchInbox implements StreamListener {
  #responses: Uint8Array[] = [];
  #wantsWritable = false;
  /** Null while the watch is still open. */
  #end: { readonly error: EtcdError | undefined } | null = null;
  #wake: () => void = () => {};

  message(bytes: Uint8Array, wantsWritable: boolean): void {
    this.#responses.push(new Uint8Array(bytes));
    this.#wantsWritable ||= wantsWritable;
    this.#wake();
  }

  end(error: EtcdError | undefined): void {
    this.#end = { error };
    this.#wake();
  }

  /**
   * Waits for at least one response and returns all that are queued. Once the queue is empty, returns undefined if the
   * watch ended normally, or throws its error.
   */
  async next(): Promise<readonly Uint8Array[] | undefined> {
    while (this.#responses.length === 0) {
      if (this.#end?.error !== undefined) throw this.#end.error;
      if (this.#end !== null) return undefined;
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    return this.#responses.splice(0);
  }

  /** Returns true, once per request, if the sender is waiting for a writable notification. */
  consumeWritableRequest(): boolean {
    const wantsWritable = this.#wantsWritable;
    this.#wantsWritable = false;
    return wantsWritable;
  }
}
