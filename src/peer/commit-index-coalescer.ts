/**
 * Delays empty MsgApp messages, whose only purpose is to advance a follower's commit index. A leader produces one for
 * each follower after each write. If the next write follows soon, its MsgApp carries the commit index instead, which
 * saves the follower a wake-up.
 *
 * A follower can use the commit index only for entries that it has synced, so it is sent once the follower has
 * acknowledged them, unless the acknowledgment says that no client of the follower is waiting (`withCommitCanWait`).
 * etcd members never say that.
 *
 * Thread: main.
 */
import type { LoopTimer } from "../platform/native/index.js";
import { lastIndexOf, MessageType, type Message } from "../raft/index.js";

/** Maximum time that a commit index is delayed. */
const waitMs = 10;
/** The value of `rejectHint` that marks an acknowledgment. Raft reads that field only in a rejection. */
const canWaitMark = 1;

/** Returns the acknowledgment with a mark that allows the leader to delay the commit index of its entries. */
export function withCommitCanWait(acknowledgment: Message): Message {
  return { ...acknowledgment, rejectHint: canWaitMark };
}

export class CommitIndexCoalescer {
  readonly #send: (message: Message) => void;
  readonly #timer: LoopTimer;
  #held: Message | null = null;
  /** Term, last index and commit index of the last MsgApp that was sent. */
  #sentTerm = 0;
  #sentIndex = 0;
  #sentCommit = 0;
  /** The follower waits to learn that this index is committed. */
  #awaitedIndex = 0;

  /** `send` is called with a delayed MsgApp when it can wait no longer, and must also flush it to the network. */
  constructor(send: (message: Message) => void, createTimer: (callback: () => void) => LoopTimer) {
    this.#send = send;
    this.#timer = createTimer(() => this.release());
  }

  /** Called for each message received from the follower. */
  noteReceived({ type, reject, rejectHint, index }: Message): void {
    if (type !== MessageType.AppResp || reject || rejectHint === canWaitMark) return;
    this.#awaitedIndex = index;
    if (index > this.#sentCommit) this.release();
  }

  /**
   * Holds `append` back if it can wait, and returns whether it did. Otherwise the caller must send it now. A previously
   * held message is dropped if `append` supersedes it, and is sent first if not.
   */
  tryHold(append: Message): boolean {
    const continues = append.term === this.#sentTerm && append.index === this.#sentIndex;
    if (!continues) this.release();
    const isOnlyCommit = continues && append.entries.length === 0 && append.commit > this.#sentCommit;
    if (isOnlyCommit && this.#awaitedIndex <= this.#sentCommit) {
      // A message that replaces a held one keeps the earlier deadline.
      if (this.#held === null) this.#timer.start(waitMs);
      this.#held = append;
      return true;
    }
    this.#noteSent(append);
    return false;
  }

  /** Sends the delayed MsgApp, if any. */
  release(): void {
    const held = this.#held;
    if (held === null) return;
    this.#noteSent(held);
    this.#send(held);
  }

  /** Sends the delayed MsgApp, because it may tell the peer that its own removal is committed, and frees the timer. */
  stop(): void {
    this.release();
    this.#timer.close();
  }

  #noteSent(append: Message): void {
    if (this.#held !== null) this.#timer.stop();
    this.#held = null;
    this.#sentTerm = append.term;
    this.#sentIndex = lastIndexOf(append);
    this.#sentCommit = append.commit;
  }
}
