/**
 * The apply thread's event loop. Each turn receives messages, applies entries, serves calls, sends the turn's responses
 * as one batch, and reports progress to the main thread. Entries have priority: the work that calls may do in a turn is
 * bounded (`calls.ts`).
 *
 * Entries queue here while a long write is in progress, a snapshot is being installed, the backend is full, or the
 * records that they read are being prefetched. Calls are still served during that time. Raft bounds the queue: it hands
 * out no more entries while 64 MiB are unapplied (`maxApplyingSize`).
 *
 * The loop is driven by its mailboxes and by `schedule`, so tests can run it without a thread.
 */
import { ByteSlab } from "../platform/base/index.js";
import { ErrDiverged } from "../proto/errors/index.js";
import { InboxBuffer, inboxBytesUsual, mailboxPrefixBytes, type ReplyBatchWriter } from "../platform/native/index.js";
import type { LeaseTable } from "../state/lease/index.js";
import type { Backend } from "../storage/backend/index.js";
import { tombstoneBytesOf, type MvccStore } from "../storage/mvcc/index.js";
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
  type Outbox,
} from "./messages/messages.js";
import type { Calls } from "./calls.js";
import type { SnapshotInstaller } from "./maintenance/snapshot-installer.js";
import type { Watches } from "./watch/index.js";

/** A mailbox read of up to this many bytes holds only a few requests, so it has probably emptied the mailbox. */
const smallReceiveBytes = 16 << 10;

/**
 * Progress is reported to the main thread after this many entries, and whenever the backend has flushed or postponed a
 * commit (within --backend-batch-interval). No client waits for the report, and waking the main thread in every loop
 * iteration would cost as much as the iteration itself. A term's first entry is reported immediately, because a new
 * leader accepts no membership change until it is applied.
 */
const progressEntries = 256;

/**
 * Maximum time for which entries wait for a prefetch. They may not need all of its records, and must not depend on a disk
 * that has stalled.
 */
const prefetchWaitMsMax = 50;

/** A copy of an ENTRIES or INSTALL message that cannot be processed yet. */
interface QueuedMessage {
  readonly bytes: Uint8Array;
  readonly prefetch: { isPending: boolean } | null;
}

const isReady = (message: QueuedMessage | undefined): boolean => message !== undefined && !message.prefetch?.isPending;

/** The receiving end of a mailbox. */
export interface Inbox {
  receive(into: Uint8Array): number;
}

interface ApplyLoopOptions {
  readonly applier: Applier;
  readonly calls: Calls;
  readonly watches: Watches;
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly leases: Pick<LeaseTable, "attachedKeys" | "attachedKeyBytes">;
  readonly leaseEvents: LeaseEvents;
  /** Makes the current revision, permissions and lease keys visible to the main thread. */
  readonly publishState: () => void;
  readonly authorizer: Pick<Authorizer, "addCaller">;
  readonly installer: Pick<SnapshotInstaller, "install">;
  readonly replies: ReplyBatchWriter;
  readonly fromMain: Inbox;
  readonly toMain: Outbox;
  /** Sends a batch of encoded responses to the edge (the Rust network front end). */
  readonly reply: (bytes: Uint8Array, length: number) => void;
  /** Schedules one iteration of the apply loop to run after the other tasks queued on this thread. */
  readonly schedule: (turn: () => void) => void;
  /** Runs a function once after the given time. If undefined, entries wait for a prefetch without a limit. */
  readonly after?: ((milliseconds: number, run: () => void) => void) | undefined;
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
  /**
   * True while the applier is partway through a batch of entries, applying a long delete or transaction in time slices.
   */
  #suspended = false;
  /** True while a snapshot is being installed. No entry is applied during that time. */
  #installing = false;
  readonly #queued: QueuedMessage[] = [];
  readonly #queuedBytes = new ByteSlab();
  #hasPrefetchTimer = false;
  #scheduled = false;
  /** True while the backend must flush before more entries can be applied. */
  #full = false;
  #commitLimit = Infinity;
  #progressDue = true;
  /** Term of the last applied entry that was reported to the main thread. */
  #reportedTerm = 0;
  #ended = false;
  #drained: (() => void) | null = null;

  constructor(options: ApplyLoopOptions) {
    this.#options = options;
    this.#publishApplied();
  }

  /** Schedules an iteration of the apply loop, because a message has arrived or there is something to send. */
  readonly wake = (): void => {
    if (this.#scheduled || this.#ended) return;
    this.#scheduled = true;
    this.#options.schedule(this.#turn);
  };

  /** Runs an iteration now, unless one is already scheduled. Must be called from the top of the event loop. */
  runNow(): void {
    if (!this.#scheduled) this.#turn();
  }

  /** Called on a quarantined member, which never receives the entries for which calls are waiting. */
  quarantined(): void {
    this.#options.calls.rejectWaiting(ErrDiverged);
    this.wake();
  }

  /** Called when the backend has flushed. Schedules a progress report to the main thread. */
  committed(): void {
    this.#progressDue = true;
    this.wake();
  }

  /** Resolves when all received entries are applied and may be committed. Does not wait for pending calls. */
  drain(): Promise<void> {
    return new Promise((resolve) => {
      this.#drained = resolve;
      this.wake();
    });
  }

  /** Stops the apply loop. No further iteration runs. */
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
    const appliedBefore = applier.appliedIndex;
    calls.beginTurn();
    watches.beginTurn();
    this.#resume();
    const hasMoreMessages = this.#receiveMessages();
    this.#publishApplied();
    calls.work();
    watches.work();
    this.#sendReplies();
    watches.flush();
    if (applier.appliedIndex !== appliedBefore) calls.prefetcher.detectPageFault();
    const isFarBehind = applier.appliedIndex - this.#progress.appliedIndex >= progressEntries;
    const isNewTerm = applier.appliedTerm !== this.#reportedTerm;
    const hasWatchingChanged = watches.streams > 0 !== this.#progress.watchStreams > 0;
    const hasFilled = backend.isFull && !this.#progress.isBackendFull;
    if (isFarBehind || isNewTerm || hasWatchingChanged || hasFilled || this.#progressDue) this.reportProgress();
    if (backend.isFull && !this.#full) this.#waitForCapacity();
    const hasEntries = this.#suspended || (this.#canApply() && isReady(this.#queued[0]));
    if (!this.#hasPrefetchTimer && this.#queued[0]?.prefetch?.isPending === true) this.#limitPrefetchWait();
    if (hasMoreMessages || hasEntries || calls.hasWork || watches.hasWork) this.wake();
    else if ((this.#installing || this.#queued.length === 0) && applier.appliedIndex <= this.#commitLimit)
      this.#drained?.();
  }

  /** Whether the next entries can be applied now. */
  #canApply(): boolean {
    return !this.#suspended && !this.#installing && !this.#full;
  }

  /**
   * Resumes a long delete or transaction that was suspended between time slices, then processes queued messages, up to
   * the number of bytes that one loop iteration would normally receive.
   */
  #resume(): void {
    if (this.#suspended) {
      this.#suspended = !this.#options.applier.resume();
      this.#options.watches.entriesApplied();
    }
    let done = 0;
    for (let bytes = 0; this.#canApply() && isReady(this.#queued[done]) && bytes < inboxBytesUsual;) {
      const queued = this.#queued[done++]!.bytes;
      bytes += queued.length;
      this.#applyMessage(this.#message.reset(queued, 0));
    }
    if (done > 0) this.#queued.splice(0, done);
  }

  /**
   * Receives and handles one buffer of messages from the main thread. Returns false if the mailbox is empty, in which
   * case the next message will wake this thread. A small read has usually emptied the mailbox, so that is checked
   * immediately instead of in a separate loop iteration.
   */
  #receiveMessages(): boolean {
    const length = this.#receive();
    return length > smallReceiveBytes || (length > 0 && this.#receive() > 0);
  }

  /** Receives and handles one buffer of messages. Returns its length, or 0 if the mailbox was empty. */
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
    } else if (kind === ApplyMessageKind.Limit) {
      this.#commitLimit = message.commitLimit;
      this.#options.backend.setCommitLimit(this.#commitLimit);
    } else if (kind === ApplyMessageKind.Calls) {
      message.callsHeader(this.#callsHeader);
      this.#options.calls.accept(this.#callsHeader, bytes, message.recordsStart, message.recordsEnd);
    } else {
      const prefetch = kind === ApplyMessageKind.Entries ? this.#prefetch() : null;
      if (prefetch !== null || !this.#canApply() || this.#queued.length > 0)
        return void this.#queued.push({ bytes: this.#queuedBytes.copy(bytes.subarray(start), messageBytes), prefetch });
      this.#applyMessage(kind);
      // The applier is still reading this buffer, so it must not be reused.
      if (this.#suspended && bytes === this.#inbox.bytes) this.#inbox.renew();
    }
  }

  /** Starts to prefetch for the ENTRIES message that `#message` points to. Returns null if that is not needed. */
  #prefetch(): QueuedMessage["prefetch"] {
    const { prefetcher } = this.#options.calls;
    if (!prefetcher.shouldPrefetch) return null;
    const prefetch = { isPending: true };
    const isStarted = prefetcher.beginEntries(this.#message, () => {
      prefetch.isPending = false;
      this.wake();
    });
    return isStarted ? prefetch : null;
  }

  #limitPrefetchWait(): void {
    const waiting = [...this.#queued];
    this.#hasPrefetchTimer = true;
    this.#options.after?.(prefetchWaitMsMax, () => {
      this.#hasPrefetchTimer = false;
      for (const { prefetch } of waiting) if (prefetch !== null) prefetch.isPending = false;
      this.wake();
    });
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

  /** Applies the ENTRIES message that `#message` points to. */
  #apply(): void {
    const { applier, watches } = this.#options;
    watches.raftTerm = this.#message.raftTerm;
    this.#suspended = !applier.apply(this.#message);
    watches.entriesApplied();
    if (this.#suspended) this.#message = new ApplyMessageReader();
    this.#publishApplied();
  }

  /**
   * Releases the calls that wait for the applied index, but only once all lease events are sent to the main thread. One
   * of those calls may be an `InternalOp.Barrier`, whose acknowledgment tells the main thread that it has all lease
   * events up to that index.
   */
  #publishApplied(): void {
    const { applier, calls, leaseEvents, toMain, publishState } = this.#options;
    publishState();
    leaseEvents.send(toMain);
    leaseEvents.setAppliedBefore(applier.appliedIndex);
    calls.applied(applier.appliedIndex);
  }

  #sendReplies(): void {
    const { replies, reply } = this.#options;
    if (replies.length === 0) return;
    reply(replies.bytes, replies.length);
    replies.clear();
  }

  /** Reports the applied index, the revisions and the database size to the main thread. */
  reportProgress(): void {
    const { applier, backend, leases, store, watches, toMain } = this.#options;
    const progress = this.#progress;
    const sizes = backend.sizes();
    progress.appliedIndex = applier.appliedIndex;
    progress.flushedIndex = backend.flushedIndex;
    progress.revision = store.currentRevision;
    progress.compactRevision = store.compactRevision;
    progress.dbSize = sizes.total;
    progress.dbSizeInUse = sizes.inUse;
    progress.watchStreams = watches.streams;
    progress.keyIndexBytes = store.indexUsedBytes;
    const meanKeyBytes = Math.ceil(leases.attachedKeyBytes / Math.max(1, leases.attachedKeys));
    progress.leaseTombstoneBytes = leases.attachedKeys * tombstoneBytesOf(meanKeyBytes);
    progress.isBackendFull = backend.isFull;
    writeProgress(this.#progressView, progress);
    // If the main thread's mailbox is full, the next loop iteration retries.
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
