/**
 * A mailbox is a bounded queue of binary messages from any number of JavaScript threads to one receiver. Its handle is
 * a number, which can be passed to a worker so that it can attach to the same mailbox.
 *
 * Invariants: messages arrive whole and in the order sent. The queued bytes are limited to the capacity, beyond which
 * `send` returns false. The receiver is woken once for all messages that have arrived since it last found the mailbox
 * empty.
 *
 * Thread: any thread may send, and one thread receives.
 */
import { addon } from "./addon.js";

/** As declared in native/addon/src/mailbox.rs. */
interface MailboxHandle {
  readonly handle: number;
  send(bytes: Uint8Array, length: number): boolean;
  sendParts(head: Uint8Array, length: number, body: Uint8Array, isQuiet: boolean): boolean;
  wake(): void;
  receive(into: Uint8Array): number;
  onWake(callback: () => void): void;
  clearWake(): void;
  close(): void;
}
interface MailboxHandleClass {
  new (capacityBytes: number): MailboxHandle;
  attach(handle: number): MailboxHandle;
}

// The cast is safe because the addon is built from this tree or published with this version.
const { MailboxHandle: NativeMailboxClass } = addon as { MailboxHandle: MailboxHandleClass };

/** Size of the `{u32 length, u32 0}` prefix of each received message. */
export const mailboxPrefixBytes = 8;

export class Mailbox {
  readonly #native: MailboxHandle;

  /** Creates a mailbox with the given capacity in bytes, or attaches to an existing one. */
  constructor(capacityBytes: number | { attachTo: number }) {
    this.#native =
      typeof capacityBytes === "number"
        ? new NativeMailboxClass(capacityBytes)
        : NativeMailboxClass.attach(capacityBytes.attachTo);
  }

  /** Attaches to a mailbox that another thread created. Throws if it has been closed. */
  static attach(handle: number): Mailbox {
    return new Mailbox({ attachTo: handle });
  }

  /** Identifies this mailbox in every thread of the process. */
  get handle(): number {
    return this.#native.handle;
  }

  /**
   * Sends a copy of `bytes[0, length)`. Returns false if the mailbox is full or closed. An empty mailbox accepts a
   * message of any size.
   */
  send(bytes: Uint8Array, length: number): boolean {
    return this.#native.send(bytes, length);
  }

  /**
   * Like `send`, for a message that is `head[0, length)` followed by `body`. With `isQuiet`, the receiver is not woken
   * until the next `send` or `wake`.
   */
  sendParts(head: Uint8Array, length: number, body: Uint8Array, isQuiet: boolean): boolean {
    return this.#native.sendParts(head, length, body, isQuiet);
  }

  /** Wakes the receiver if it is waiting and messages are queued. */
  wake(): void {
    this.#native.wake();
  }

  /**
   * Copies whole messages into `into`, each as `{u32 length, u32 0, bytes, zero padding to a multiple of 8}`, and
   * returns the number of bytes written. Call it until it returns 0, which means that the mailbox is empty and re-arms
   * the wake-up. A result of -n means that nothing was copied because the first message needs n bytes; `InboxBuffer`
   * handles that case.
   */
  receive(into: Uint8Array): number {
    return this.#native.receive(into);
  }

  /** Runs `callback` on this thread when messages arrive. Keeps the thread alive until `close` or `clearWake`. */
  onWake(callback: () => void): void {
    this.#native.onWake(callback);
  }

  /** Removes the callback set by `onWake`. */
  clearWake(): void {
    this.#native.clearWake();
  }

  /** Rejects further messages from all threads, and removes the wake-up callback. */
  close(): void {
    this.#native.close();
  }
}
