/**
 * The main thread's end of the two mailboxes that connect it to the apply thread. Sends committed entries and calls,
 * and receives progress reports, lease events and access events.
 *
 * Invariant: messages reach the apply thread in the order in which they were submitted. While its mailbox is full,
 * further messages are held here and `blocked` is true; producers must then pause.
 *
 * Thread: main.
 */
import {
  ApplyMessageKind,
  ApplyMessageWriter,
  emptyProgress,
  LeaseAccess,
  readAccessEvents,
  readProgress,
  type ApplyProgress,
  type CallsHeader,
} from "../../apply/index.js";
import { copyOf, type EntryBatch } from "../../platform/base/index.js";
import { InboxBuffer, mailboxPrefixBytes, type Mailbox } from "../../platform/native/index.js";
import type { MemberClock } from "../member/clock.js";

/** Time that the apply thread gets to make room for more of the held messages. */
const refillMs = 2;

export interface Mailboxes {
  readonly toApply: Pick<Mailbox, "send" | "sendParts" | "wake">;
  readonly toMain: Pick<Mailbox, "receive" | "onWake">;
}

export interface ApplyChannelHooks {
  /** Called when `ApplyChannel.progress` has changed. */
  progress(): void;
  /**
   * Called with the apply thread's report of lease grants, revokes and checkpoints: the LEASES message at offset
   * `start`.
   */
  leases(view: DataView, start: number): void;
}

export class ApplyChannel {
  readonly progress: ApplyProgress = emptyProgress();
  /** After `poll`, it is never older than a response that a client has seen. */
  readonly leaseAccess = new LeaseAccess();
  /** Memory that is shared with the apply thread, which must be given it as `ApplyInit.revisionCell`. */
  readonly revisionCell = new BigInt64Array(new SharedArrayBuffer(BigInt64Array.BYTES_PER_ELEMENT));
  /** Called with the call IDs of each batch of entries sent to the apply thread. */
  onEntries: ((callIds: Uint32Array, batch: EntryBatch) => void) | null = null;
  readonly #toApply: Mailboxes["toApply"];
  readonly #toMain: Mailboxes["toMain"];
  readonly #hooks: ApplyChannelHooks;
  readonly #clock: Pick<MemberClock, "after">;
  readonly #writer = new ApplyMessageWriter();
  readonly #inbox = new InboxBuffer();
  readonly #held: Uint8Array[] = [];
  #receiving = false;

  constructor({ toApply, toMain }: Mailboxes, hooks: ApplyChannelHooks, clock: Pick<MemberClock, "after">) {
    this.#clock = clock;
    this.#toApply = toApply;
    this.#toMain = toMain;
    this.#hooks = hooks;
    toMain.onWake(() => this.#received());
  }

  /** The store's revision. Unlike that in `progress`, it is never older than a response that a client has seen. */
  get revision(): number {
    return Number(Atomics.load(this.revisionCell, 0));
  }

  /** Whether messages are being held because the mailbox is full. */
  get blocked(): boolean {
    return this.#held.length > 0;
  }

  /** Sends a batch of committed entries. See `Applier.entries`. */
  entries(batch: EntryBatch, callIds: Uint32Array, raftTerm: number, startMs: number, canWait: boolean): void {
    this.onEntries?.(callIds, batch);
    const length = this.#writer.entriesHead(batch, callIds, 0, raftTerm, startMs);
    if (!this.blocked && this.#toApply.sendParts(this.#writer.bytes, length, batch.bytes, canWait)) return;
    this.#writer.entries(batch, callIds, 0, raftTerm, startMs);
    this.#send();
  }

  /** Wakes the apply thread, and sends the held messages that fit into its mailbox now. */
  wake(): void {
    const heldBefore = this.#held.length;
    this.#sendHeld();
    this.#toApply.wake();
    // The apply thread is reading. At one mailbox per tick, the held messages could pile up faster than they leave.
    if (this.blocked && this.#held.length < heldBefore) this.#clock.after(refillMs, () => this.wake());
  }

  /** See `Backend.setCommitLimit`. */
  commitLimit(index: number): void {
    this.#writer.commitLimit(index);
    this.#send();
  }

  /** Requests installation of the snapshot at `index` and `term`. */
  install(index: number, term: number): void {
    this.#writer.install(index, term);
    this.#send();
  }

  /**
   * Tells the apply thread which authenticated user `number` stands for in later calls. `revision` is the auth revision
   * of the user's token. See `ApplyMessageWriter.caller`.
   */
  caller(number: number, user: Uint8Array, revision: number): void {
    this.#writer.caller(number, user, revision);
    this.#send();
  }

  /** Sends calls for the apply thread to serve. `records[0, length)` holds the encoded calls, one record each. */
  calls(header: CallsHeader, records: Uint8Array, length: number): void {
    this.#writer.beginCalls(header);
    this.#writer.appendCall(records, 0, length);
    this.#writer.finishCalls();
    this.#send();
  }

  #send(): void {
    const { bytes, length } = this.#writer;
    const isSent = this.#held.length === 0 && this.#toApply.send(bytes, length);
    if (!isSent) this.#held.push(copyOf(bytes, 0, length));
    this.#writer.trim();
  }

  #sendHeld(): void {
    let sent = 0;
    while (sent < this.#held.length && this.#toApply.send(this.#held[sent]!, this.#held[sent]!.length)) sent++;
    if (sent > 0) this.#held.splice(0, sent);
  }

  /** Synchronously processes the lease events sent so far. The `progress` hook is deferred to a microtask. */
  poll(): void {
    if (this.#receive()) queueMicrotask(() => this.#progressed());
  }

  #received(): void {
    if (this.#receive()) this.#progressed();
  }

  #progressed(): void {
    this.#sendHeld();
    this.#hooks.progress();
  }

  /**
   * Reads all messages from the apply thread, and returns whether one was a progress report (PROGRESS). Only the newest
   * report takes effect.
   */
  #receive(): boolean {
    // The `leases` hook may call `poll`. Do not re-enter: the outer loop delivers the remaining messages.
    if (this.#receiving) return false;
    this.#receiving = true;
    const inbox = this.#inbox;
    let hasProgress = false;
    for (;;) {
      const length = inbox.receive((into) => this.#toMain.receive(into));
      if (length === 0) {
        this.#receiving = false;
        return hasProgress;
      }
      const { view } = inbox;
      for (let at = 0; at < length; at += mailboxPrefixBytes + Math.ceil(view.getUint32(at, true) / 8) * 8) {
        const kind = view.getUint32(at + mailboxPrefixBytes, true);
        if (kind === ApplyMessageKind.Leases) {
          this.#hooks.leases(view, at + mailboxPrefixBytes);
        } else if (kind === ApplyMessageKind.Access) {
          readAccessEvents(view, at + mailboxPrefixBytes, this.leaseAccess);
        } else {
          readProgress(view, at + mailboxPrefixBytes, this.progress);
          hasProgress = true;
        }
      }
      inbox.done(length);
    }
  }
}
