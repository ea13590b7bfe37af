/**
 * The main thread's end of the connection to a simulated member's apply thread. It sends entries and calls, and
 * receives progress reports and lease events.
 */
import {
  ApplyMessageKind,
  ApplyMessageWriter,
  emptyProgress,
  leaseMessageBytesMax,
  readProgress,
  type ApplyProgress,
  type CallsHeader,
} from "../../src/apply/index.js";
import { assert, copyOf, type EntryBatch } from "../../src/platform/base/index.js";
import { mailboxPrefixBytes } from "../../src/platform/native/index.js";
import type { MemberApply } from "../../src/server/index.js";
import type { SimulatedMailbox } from "./mailbox.js";

interface ApplySideHooks {
  readonly onEntriesSent: (batch: EntryBatch, callIds: Uint32Array) => void;
  readonly progress: () => void;
  readonly leases: (view: DataView, start: number) => void;
}

/** The simulation's counterpart of the server's `ApplyClient`. */
export class ApplySide implements MemberApply {
  readonly progress: ApplyProgress = emptyProgress();
  readonly toApply: SimulatedMailbox;
  readonly #writer = new ApplyMessageWriter();
  readonly #held: Uint8Array[] = [];
  readonly #hooks: ApplySideHooks;
  readonly #inbox = new Uint8Array(4 * leaseMessageBytesMax);
  #receiving = false;
  toMain: SimulatedMailbox | null = null;

  constructor(toApply: SimulatedMailbox, hooks: ApplySideHooks) {
    this.toApply = toApply;
    this.#hooks = hooks;
  }

  get blocked(): boolean {
    return this.#held.length > 0;
  }

  entries(batch: EntryBatch, callIds: Uint32Array, raftTerm: number, startMs: number, canWait: boolean): void {
    this.#hooks.onEntriesSent(batch, callIds);
    this.#writer.entries(batch, callIds, 0, raftTerm, startMs);
    const { bytes, length } = this.#writer;
    if (!canWait || this.blocked || !this.toApply.sendQuietly(bytes, length)) this.#send();
  }

  wake(): void {
    this.toApply.wake();
  }

  install(index: number, term: number): void {
    this.#writer.install(index, term);
    this.#send();
  }

  caller(number: number, user: Uint8Array, revision: number): void {
    this.#writer.caller(number, user, revision);
    this.#send();
  }

  calls(header: CallsHeader, records: Uint8Array, length: number): void {
    this.#writer.beginCalls(header);
    this.#writer.appendCall(records, 0, length);
    this.#writer.finishCalls();
    this.#send();
  }

  #send(): void {
    const { bytes, length } = this.#writer;
    if (this.#held.length === 0 && this.toApply.send(bytes, length)) return;
    this.#held.push(copyOf(bytes, 0, length));
  }

  /** Called when messages from the apply thread have arrived. */
  readonly received = (): void => {
    if (this.#receive()) this.#progressed();
  };

  /** Receives pending messages immediately. The progress hook runs later, in a microtask. */
  poll(): void {
    if (this.#receive()) queueMicrotask(() => this.#progressed());
  }

  #progressed(): void {
    while (this.#held.length > 0 && this.toApply.send(this.#held[0]!, this.#held[0]!.length)) this.#held.shift();
    this.#hooks.progress();
  }

  /** Drains the mailbox. Returns true if it contained a progress report. */
  #receive(): boolean {
    if (this.#receiving) return false;
    this.#receiving = true;
    const view = new DataView(this.#inbox.buffer);
    let any = false;
    for (let length = this.toMain!.receive(this.#inbox); length !== 0; length = this.toMain!.receive(this.#inbox)) {
      assert(length > 0, "messages from the apply thread must fit in the inbox");
      for (let at = 0; at < length; at += mailboxPrefixBytes + Math.ceil(view.getUint32(at, true) / 8) * 8) {
        const start = at + mailboxPrefixBytes;
        if (view.getUint32(start, true) === ApplyMessageKind.Leases) this.#hooks.leases(view, start);
        else {
          readProgress(view, start, this.progress);
          any = true;
        }
      }
    }
    this.#receiving = false;
    return any;
  }
}
