/**
 * Appends that say nothing but how far the log is committed. A leader has such news for each follower after each write;
 * when the next write comes soon, its entries carry the news, and both members are spared a message and its answer.
 * A follower whose clients write or read through it waits for that news, and gets it at once.
 * Thread: main.
 */
import { MessageType, type Message } from "../raft/index.js";

/** So long news may wait for entries. */
const waitMs = 2;
/** So long after a request that a follower has passed on, its clients are taken to be busy. */
const busyMs = 1000;

export class CommitIndexCoalescer {
  readonly #send: (message: Message) => void;
  #held: Message | null = null;
  #timer: NodeJS.Timeout | undefined;
  #lastForwardedMs = -Infinity;

  /** `send` is given what has waited long enough, and must see to it that it leaves. */
  constructor(send: (message: Message) => void) {
    this.#send = send;
  }

  /** The other has sent `type`. */
  noteReceived(type: MessageType): void {
    if (type === MessageType.Prop || type === MessageType.ReadIndex) this.#lastForwardedMs = performance.now();
  }

  /** Whether `append` can wait. One that is sent now takes along what has waited, or follows on it. */
  tryHold(append: Message): boolean {
    if (this.#held !== null && !supersedes(append, this.#held)) this.#sendHeld();
    if (append.entries.length > 0 || performance.now() - this.#lastForwardedMs < busyMs) {
      this.#takeHeld();
      return false;
    }
    // What takes the place of older news leaves as soon as that would have.
    if (this.#held === null) this.#timer = setTimeout(this.#sendHeld, waitMs);
    this.#held = append;
    return true;
  }

  /** Sends what waits: it may be the news that the other is no member any more. */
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

/** Whoever takes `append` knows what `held` has to say. */
function supersedes(append: Message, held: Message): boolean {
  return append.term === held.term && append.index >= held.index && append.commit >= held.commit;
}
