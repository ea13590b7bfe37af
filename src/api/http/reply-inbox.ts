/** Drains replies from the gateway's mailbox. A single reply may be as large as a whole range response. */
import { InboxBuffer, mailboxPrefixBytes } from "../../platform/native/index.js";

/** The part of a Mailbox that `ReplyInbox` needs. */
interface Inbox {
  receive(into: Uint8Array): number;
}

export class ReplyInbox {
  readonly #mailbox: Inbox;
  readonly #onReplies: (bytes: Uint8Array, start: number, end: number) => void;
  readonly #inbox = new InboxBuffer();

  /** `onReplies` receives each mailbox message, a sequence of reply records, in a buffer that is reused. */
  constructor(mailbox: Inbox, onReplies: (bytes: Uint8Array, start: number, end: number) => void) {
    this.#mailbox = mailbox;
    this.#onReplies = onReplies;
  }

  /** Delivers all pending messages. */
  drain(): void {
    const inbox = this.#inbox;
    for (;;) {
      const length = inbox.receive((into) => this.#mailbox.receive(into));
      const { bytes, view } = inbox;
      for (let at = 0; at < length;) {
        const start = at + mailboxPrefixBytes;
        const end = start + view.getUint32(at, true);
        this.#onReplies(bytes, start, end);
        at = (end + 7) & ~7;
      }
      inbox.done(length);
      if (length === 0) return;
    }
  }
}
