/**
 * Accounts for the messages of one response that its client has not read. A message occupies its whole size until its
 * last byte has been sent, and is freed then.
 */
import { freeBuffers } from "./free-buffers.js";
import type { PendingResponse, UnsentBytes } from "./unsent-bytes.js";

export class UnsentMessages implements PendingResponse {
  readonly disconnect: () => void;
  readonly #total: UnsentBytes;
  readonly #messages: Uint8Array[] = [];
  #bytes = 0;
  /** Number of bytes of the first message that have been sent. */
  #offset = 0;
  #sentSincePoll = 0;

  constructor(total: UnsentBytes, disconnect: () => void) {
    this.#total = total;
    this.disconnect = disconnect;
  }

  /** Number of bytes that have not been sent. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Takes ownership of a message's buffer. */
  add(message: Uint8Array): void {
    this.#messages.push(message);
    this.#bytes += message.length;
    this.#total.pending.add(this);
    this.#total.change(message.length);
  }

  /** Records that the socket no longer needs the next `bytes` bytes. Has no effect after `abandon`. */
  sent(bytes: number): void {
    if (this.#bytes === 0) return;
    const messages = this.#messages;
    const offsetBefore = this.#offset;
    let count = 0;
    this.#offset += bytes;
    while (count < messages.length && messages[count]!.length <= this.#offset)
      this.#offset -= messages[count++]!.length;
    freeBuffers(messages.splice(0, count));
    this.#bytes -= bytes;
    this.#sentSincePoll += bytes;
    this.#total.change(-bytes, this.#offset - offsetBefore);
    if (this.#bytes === 0) this.#total.settle(this);
  }

  /** Called when the client has disconnected. A socket may still refer to the messages, so they are not freed. */
  abandon(): void {
    this.#total.change(-this.#bytes, -this.#offset);
    this.#total.settle(this);
    this.#messages.length = this.#bytes = this.#offset = 0;
  }

  pollSentBytes(): number {
    const bytes = this.#sentSincePoll;
    this.#sentSincePoll = 0;
    return bytes;
  }
}
