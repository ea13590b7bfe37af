/**
 * A self-sizing buffer into which a thread receives batches. It starts small, grows to `inboxBytesUsual` under load,
 * and grows beyond that for oversized records. Like a `GrowableBuffer`, it shrinks only if it is too large to keep.
 *
 * A batch is at most `inboxBytesUsual` or one record long, which bounds the work that its thread does in one turn.
 *
 *   const length = inbox.receive((into) => mailbox.receive(into));   // then read `inbox.bytes[0, length)`
 *   inbox.done(length);                                              // the contents are no longer needed
 *
 * Thread: the receiving thread.
 */
import { memoryBudget } from "../base/index.js";

const bytesMin = 1 << 15;
/** Buffer size under load. It holds a few thousand requests and still fits in the CPU cache. */
export const inboxBytesUsual = 1 << 18;

/**
 * Copies whole records into `into` and returns the number of bytes copied, or -n if the first record needs n bytes and
 * does not fit.
 */
type Receive = (into: Uint8Array) => number;

export class InboxBuffer {
  readonly #bytesKept = memoryBudget().reusedBytesMax;
  #bytes = new Uint8Array(bytesMin);
  #view = new DataView(this.#bytes.buffer);
  /** The part of the buffer that a batch of ordinary records may fill. */
  #usual = this.#bytes;

  get bytes(): Uint8Array {
    return this.#bytes;
  }
  get view(): DataView {
    return this.#view;
  }

  /** Receives into the buffer, which grows when the first record does not fit. */
  receive(receive: Receive): number {
    const length = receive(this.#usual);
    if (length >= 0) return length;
    if (-length > this.#bytes.length) this.#replace(2 ** Math.ceil(Math.log2(-length)));
    return receive(this.#bytes.subarray(0, Math.max(-length, inboxBytesUsual)));
  }

  /** Called after a batch of `length` bytes has been processed. Grows or shrinks the buffer to suit the load. */
  done(length: number): void {
    const size = this.#bytes.length;
    if (size > this.#bytesKept && length <= inboxBytesUsual) this.#replace(inboxBytesUsual);
    else if (size < inboxBytesUsual && 2 * length > size) this.#replace(2 * size);
  }

  /** Switches to a new buffer, so that the caller can keep reading the current one. */
  renew(): void {
    this.#replace(Math.min(this.#bytes.length, inboxBytesUsual));
  }

  #replace(size: number): void {
    this.#bytes = new Uint8Array(size);
    this.#view = new DataView(this.#bytes.buffer);
    this.#usual = this.#bytes.subarray(0, inboxBytesUsual);
  }
}
