/**
 * The apply thread's turns: receive messages, apply entries, answer calls, send the answers of the turn as one batch,
 * tell main how far it has come. Entries have priority; what calls may take of a turn is bounded (`calls.ts`).
 *
 * Entries wait here for a long write before them, a snapshot's installation, or the disk; calls go on meanwhile. Bound:
 * Raft's, which hands out no more entries while 64 MiB of them are not applied (`maxApplyingSize`).
 *
 * Driven by its mailboxes and by `schedule`, so that tests run it without a thread.
 */
import { copyOf } from "../platform/base/index.js";
import { InboxBuffer, inboxBytesUsual, mailboxPrefixBytes, type ReplyBatchWriter } from "../platform/native/index.js";
import type { Backend } from "../storage/backend/index.js";
import type { MvccStore } from "../storage/mvcc/index.js";
import type { Applier } from "./write/applier.js";
import type { LeaseEvents } from "./leases/lease-events.js";
import type { Authorizer } from "./requests/authorizer.js";
import type { InstallMark } from "./messages/control.js";
import {
  ApplyMessageKind,
  ApplyMessageReader,
  emptyProgress,
  progressMessageBytes,
  writeProgress,
  type CallsHeader,
} from "./messages/messages.js";
import type { Calls } from "./calls.js";
import type { SnapshotInstaller } from "./maintenance/snapshot-installer.js";
import type { Watches } from "./watch/index.js";

/** So much comes of a few small requests. */
const smallReceiveBytes = 4096;

/**
 * Main hears of progress after so many entries, and at each flush of the backend (within --backend-batch-interval):
 * no client waits for it, and a wake-up of main for every turn would cost as much as the turn. Only a term's first entry
 * is told of at once: until then a new leader takes no change of membership.
 */
const progressEntries = 256;

/** The side of a mailbox that receives. */
export interface Inbox {
  receive(into: Uint8Array): number;
}
/** The side of a mailbox that sends. */
export interface Outbox {
  send(bytes: Uint8Array, length: number): boolean;
}

interface ApplyLoopOptions {
  readonly applier: Applier;
  readonly calls: Calls;
  readonly watches: Watches;
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly leaseEvents: LeaseEvents;
  readonly authorizer: Pick<Authorizer, "addCaller">;
  readonly installer: Pick<SnapshotInstaller, "install">;
  readonly replies: ReplyBatchWriter;
  readonly fromMain: Inbox;
  readonly toMain: Outbox;
  /** Sends a reply batch to the edge. */
  readonly reply: (bytes: Uint8Array, length: number) => void;
  /** Runs a turn soon, after what else waits on this thread. */
  readonly schedule: (turn: () => void) => void;
  readonly fatal: (error: unknown) => void;
}

export class ApplyLoop {
  readonly #options: ApplyLoopOptions;
  #message = new ApplyMessageReader();
  readonly #callsHeader: CallsHeader = { raftTerm: 0, minAppliedIndex: 0, commitIndex: 0, leaderId: 0n, startMs: 0 };
  readonly #progress = emptyProgress();
  readonly #progressView = new DataView(new ArrayBuffer(progressMessageBytes));
  readonly #progressBytes = new Uint8Array(this.#progressView.buffer);
  readonly #inbox = new InboxBuffer();
  /** The applier has not done with a message: a long delete or transaction goes on in slices. */
  #suspended = false;
  /** A snapshot is being installed: no entry is applied meanwhile. */
  #installing = false;
  /** ENTRIES and INSTALL messages that wait, copied. */
  readonly #queued: Uint8Array[] = [];
  #scheduled = false;
  /** The backend must make room before more is applied. */
  #full = false;
  #progressDue = true;
  /** Of the last entry that main has heard of. */
  #reportedTerm = 0;
  #ended = false;
  #drained: (() => void) | null = null;

  constructor(options: ApplyLoopOptions) {
    this.#options = options;
    this.#publishApplied();
  }

  /** Something has come, or is to be sent: a turn will run. */
  readonly wake = (): void => {
    if (this.#scheduled || this.#ended) return;
    this.#scheduled = true;
    this.#options.schedule(this.#turn);
  };

  /** The backend has flushed: main should hear of it. */
  committed(): void {
    this.#progressDue = true;
    this.wake();
  }

  /** Resolves when everything received is applied; calls still waiting are left. */
  drain(): Promise<void> {
    return new Promise((resolve) => {
      this.#drained = resolve;
      this.wake();
    });
  }

  /** No turn follows. */
  end(): void {
    this.#ended = true;
  }

  readonly #turn = (): void => {
    this.#scheduled = false;
    if (this.#ended) return;
    try {
      this.#run();
    } catch (error) {
      this.#ended = true;
      this.#options.fatal(error);
    }
  };

  #run(): void {
    const { calls, watches, applier, backend } = this.#options;
    calls.beginTurn();
    watches.beginTurn();
    this.#resume();
    const hasMoreMessages = this.#receiveMessages();
    this.#publishApplied();
    calls.work();
    watches.work();
    this.#sendReplies();
    watches.flush();
    const isFarBehind = applier.appliedIndex - this.#progress.appliedIndex >= progressEntries;
    const isNewTerm = applier.appliedTerm !== this.#reportedTerm;
    if (isFarBehind || isNewTerm || this.#progressDue) this.reportProgress();
    if (backend.isFull && !this.#full) this.#waitForCapacity();
    const hasEntries = this.#suspended || (this.#canApply && this.#queued.length > 0);
    if (hasMoreMessages || hasEntries || calls.hasWork || watches.hasWork) this.wake();
    else if (this.#installing || this.#queued.length === 0) this.#drained?.();
  }

  /** Further entries may be applied. */
  get #canApply(): boolean {
    return !this.#suspended && !this.#installing && !this.#full;
  }

  /** Goes on with what a long write has suspended, then with as much of what waits as a turn receives. */
  #resume(): void {
    if (this.#suspended) this.#suspended = !this.#options.applier.resume();
    let done = 0;
    for (let bytes = 0; this.#canApply && done < this.#queued.length && bytes < inboxBytesUsual;) {
      const queued = this.#queued[done++]!;
      bytes += queued.length;
      this.#applyMessage(this.#message.reset(queued, 0));
    }
    this.#queued.splice(0, done);
  }

  /**
   * Handles a buffer of messages; false: no more wait, and the next one will wake this thread. Few mostly come alone, so
   * that is asked at once then, instead of in a turn of its own.
   */
  #receiveMessages(): boolean {
    const length = this.#receive();
    return length > smallReceiveBytes || (length > 0 && this.#receive() > 0);
  }

  /** The same; 0: there were none. */
  #receive(): number {
    const inbox = this.#inbox;
    const length = inbox.receive((into) => this.#options.fromMain.receive(into));
    const { bytes, view } = inbox;
    for (let at = 0; at < length;) {
      const messageBytes = view.getUint32(at, true);
      this.#handle(bytes, at + mailboxPrefixBytes, messageBytes);
      at += mailboxPrefixBytes + Math.ceil(messageBytes / 8) * 8;
    }
    if (bytes === inbox.bytes) inbox.done(length);
    if (bytes !== inbox.bytes) this.#message = new ApplyMessageReader();
    return length;
  }

  #handle(bytes: Uint8Array, start: number, messageBytes: number): void {
    const message = this.#message;
    const kind = message.reset(bytes, start);
    if (kind === ApplyMessageKind.Caller) {
      const { number, user, revision } = message.caller;
      this.#options.authorizer.addCaller(number, user, revision);
    } else if (kind === ApplyMessageKind.Calls) {
      message.callsHeader(this.#callsHeader);
      this.#options.calls.accept(this.#callsHeader, bytes, message.recordsStart, message.recordsEnd);
    } else if (!this.#canApply || this.#queued.length > 0) {
      this.#queued.push(copyOf(bytes, start, start + messageBytes));
    } else {
      this.#applyMessage(kind);
      // The applier goes on reading this buffer.
      if (this.#suspended && bytes === this.#inbox.bytes) this.#inbox.renew();
    }
  }

  #applyMessage(kind: ApplyMessageKind): void {
    if (kind === ApplyMessageKind.Install) this.#install(this.#message.installMark);
    else this.#apply();
  }

  #install(mark: InstallMark): void {
    const { installer, fatal } = this.#options;
    this.#installing = true;
    installer.install(mark).then(
      () => {
        this.#installing = false;
        this.#progressDue = true;
        this.#publishApplied();
        this.wake();
      },
      (error: unknown) => {
        if (!this.#ended) fatal(error);
      },
    );
  }

  /** Applies the ENTRIES message that `#message` stands on. */
  #apply(): void {
    const { applier, watches } = this.#options;
    watches.raftTerm = this.#message.raftTerm;
    this.#suspended = !applier.apply(this.#message);
    if (this.#suspended) this.#message = new ApplyMessageReader();
    this.#publishApplied();
  }

  /** Lets calls see what has been applied, once main has been told of leases: a barrier among them says that it has. */
  #publishApplied(): void {
    const { applier, calls } = this.#options;
    if (this.#sendLeaseEvents()) calls.applied(applier.appliedIndex);
  }

  /** False: main does not keep up; the next turn tells it. */
  #sendLeaseEvents(): boolean {
    const { applier, leaseEvents, toMain } = this.#options;
    const isSent = leaseEvents.send(toMain);
    if (isSent) leaseEvents.setAppliedBefore(applier.appliedIndex);
    else this.wake();
    return isSent;
  }

  #sendReplies(): void {
    const { replies, reply } = this.#options;
    if (replies.length === 0) return;
    reply(replies.bytes, replies.length);
    replies.clear();
  }

  /** Tells main how far apply is, and the file's size. */
  reportProgress(): void {
    const { applier, backend, store, toMain } = this.#options;
    const progress = this.#progress;
    const sizes = backend.sizes();
    progress.appliedIndex = applier.appliedIndex;
    progress.flushedIndex = backend.flushedIndex;
    progress.revision = store.currentRevision;
    progress.compactRevision = store.compactRevision;
    progress.dbSize = sizes.total;
    progress.dbSizeInUse = sizes.inUse;
    writeProgress(this.#progressView, progress);
    // Should main not keep up, the next turn tells it.
    this.#progressDue = !toMain.send(this.#progressBytes, progressMessageBytes);
    this.#reportedTerm = applier.appliedTerm;
    if (this.#progressDue) this.wake();
  }

  #waitForCapacity(): void {
    this.#full = true;
    this.#options.backend.waitForCapacity().then(
      () => {
        this.#full = false;
        this.wake();
      },
      (error: unknown) => this.#options.fatal(error),
    );
  }
}
