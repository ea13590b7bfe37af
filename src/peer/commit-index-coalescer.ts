/**
 * Delays empty MsgApp messages, whose only purpose is to advance a follower's commit index. A leader produces one for
 * each follower after each write. If the next write follows soon, its MsgApp carries the commit index instead, which
 * saves a message and its response. A follower that forwards proposals or reads for its own clients is waiting for the
 * commit index, so it gets the message immediately.
 *
 * Thread: main.
 */
import { MessageType, type Message } from "../raft/index.js";

/** Maximum time that a MsgApp without entries is delayed. */
const waitMs = 2;
/** Time after a forwarded proposal or read during which a follower's appends are not delayed. */
const busyMs = 1000;

export class CommitIndexCoalescer {
  readonly #send: (message: Message) => void;
  #held: Message | null = null;
  #timer: NodeJS.Timeout | undefined;
  #lastForwardedMs = -Infinity;

  /** `send` is called with a delayed MsgApp when it can wait no longer, and must also flush it to the network. */
  constructor(send: (message: Message) => void) {
    this.#send = send;
  }

  /** Called for each message received from the follower. */
  noteReceived(type: MessageType): void {
    if (type === MessageType.Prop || type === MessageType.ReadIndex) this.#lastForwardedMs = performance.now();
  }

  /**
   * Holds `append` back if it can wait, and returns whether it did. Otherwise the caller must send it now. A previously
   * held message is dropped if `append` supersedes it, and is sent first if not.
   */
  tryHold(append: Message): boolean {
    if (this.#held !== null && !supersedes(append, this.#held)) this.#sendHeld();
    if (append.entries.length > 0 || performance.now() - this.#lastForwardedMs < busyMs) {
      this.#takeHeld();
      return false;
    }
    // A message that replaces a held one keeps the earlier deadline.
    if (this.#held === null) this.#timer = setTimeout(this.#sendHeld, waitMs);
    this.#held = append;
    return true;
  }

  /** Sends the delayed MsgApp, if any, because it may tell the peer that its own removal is committed. */
  stop(): void {
    this.#sendHeld();
  }

  readonly #sendHeld = (): void => {
    const held = this.#takeHeld();
    if (held !== null) this.#send(held);
  };

  #takeHeld(): Message | null {
    const held = this.#held;
    this.#held = null;
    if (held !== null) clearTimeout(this.#timer);
    return held;
  }
}

/** Returns whether `append` conveys everything that `held` does. */
function supersedes(append: Message, held: Message): boolean {
  return append.term === held.term && append.index >= held.index && append.commit >= held.commit;
}
