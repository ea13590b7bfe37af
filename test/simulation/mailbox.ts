/** Simulates the addon's mailbox, which delivers complete messages in order from one thread to another. */
import { mailboxPrefixBytes } from "../../src/platform/native/index.js";
import type { Random } from "./random.js";
import type { Thread } from "./timeline.js";

export class SimulatedMailbox {
  readonly #receiver: Thread;
  readonly #random: Random;
  readonly #capacityBytes: number;
  #onWake = (): void => {};
  readonly #messages: Uint8Array[] = [];
  #bytes = 0;
  #woken = false;

  constructor(receiver: Thread, random: Random, capacityBytes = Infinity) {
    this.#receiver = receiver;
    this.#random = random;
    this.#capacityBytes = capacityBytes;
  }

  onWake(callback: () => void): void {
    this.#onWake = callback;
  }

  send(bytes: Uint8Array, length: number): boolean {
    return this.sendParts(bytes, length, new Uint8Array(0), false);
  }

  sendParts(head: Uint8Array, length: number, body: Uint8Array, isQuiet: boolean): boolean {
    const message = Buffer.concat([head.subarray(0, length), body]);
    const fits = this.#bytes === 0 || this.#bytes + message.length <= this.#capacityBytes;
    if (fits) {
      this.#messages.push(message);
      this.#bytes += message.length;
    }
    if (!isQuiet) this.wake();
    return fits;
  }

  wake(): void {
    if (this.#woken || this.#messages.length === 0) return;
    this.#woken = true;
    this.#receiver.run(this.#random.around(0.02), this.#onWake);
  }

  /**
   * Copies messages into `into` in the addon's format: each is prefixed by its length and padded to 8 bytes. Returns
   * the number of bytes copied, or -n if the first message needs n bytes and does not fit.
   */
  receive(into: Uint8Array): number {
    const view = new DataView(into.buffer, into.byteOffset, into.byteLength);
    let at = 0;
    let taken = 0;
    while (taken < this.#messages.length) {
      const message = this.#messages[taken]!;
      const end = at + mailboxPrefixBytes + Math.ceil(message.length / 8) * 8;
      if (end > into.length) break;
      view.setUint32(at, message.length, true);
      view.setUint32(at + 4, 0, true);
      into.fill(0, at + mailboxPrefixBytes + message.length, end);
      into.set(message, at + mailboxPrefixBytes);
      this.#bytes -= message.length;
      at = end;
      taken++;
    }
    const [first] = this.#messages;
    if (taken === 0 && first !== undefined) return -(mailboxPrefixBytes + Math.ceil(first.length / 8) * 8);
    this.#messages.splice(0, taken);
    if (at === 0) this.#woken = false;
    return at;
  }
}
