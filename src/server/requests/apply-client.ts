/**
 * The main thread's handle to the apply thread. Sends committed entries and calls through a mailbox, and receives
 * progress reports and infrequent events. The apply thread responds to clients directly.
 *
 * Invariant: messages reach the apply thread in the order in which they were submitted. While its mailbox is full,
 * further messages are held here and `blocked` is true; producers must then pause.
 *
 * Thread: main.
 */
import type { Worker } from "node:worker_threads";
import {
  ApplyMessageKind,
  ApplyMessageWriter,
  emptyProgress,
  readProgress,
  type ApplyInit,
  type ApplyProgress,
  type DatabaseSizes,
  type FromApply,
  type CallsHeader,
  type ProfileResponse,
  type RebuildRequest,
  type StateSample,
  type ToApplyWorker,
} from "../../apply/index.js";
import {
  acquireThread,
  bufferBytes,
  copyOf,
  type EntryBatch,
  type Logger,
  type ProfileRequest,
} from "../../platform/base/index.js";
import { ErrCompacted, ErrFutureRevision, type EtcdError } from "../../proto/errors/index.js";
import type { JobPool } from "../../jobs/index.js";
import { InboxBuffer, Mailbox, mailboxPrefixBytes } from "../../platform/native/index.js";
import type { PeerHash } from "../../peer/index.js";
import { StoreCorruptError, type CopyPace } from "../../storage/backend/index.js";
import { RevisionStatus, type KeyValueHash } from "../../storage/mvcc/index.js";
import type { MemberHashes } from "../cluster/member-hashes.js";

/** Capacity of the mailbox to the apply thread. When it is full, the main thread applies backpressure. */
const toApplyBytesMax = bufferBytes(64 << 20);
/**
 * The mailbox from the apply thread has no effective limit, because responses would overtake the lease events that it
 * rejected. It cannot grow indefinitely: events come from entries, which this thread supplies.
 */
const toMainBytesMax = 2 ** 32 - 1;

/** The state that the apply thread reports once it is ready. */
export type ApplyReady = Extract<FromApply, { type: "ready" }>;
/** An event that the apply thread reports as it applies entries. */
export type ApplyEvent = Exclude<
  FromApply,
  { type: "ready" | "metrics" | "hashes" | "sizes" | "samples" | "flushed" | "stopped" | "log" | "fatal" }
>;

type HashesMessage = Extract<FromApply, { type: "hashes" }>;

/** Callbacks, invoked on the main thread. */
interface ApplyHooks {
  /** Called when `ApplyClient.progress` has changed. */
  progress(): void;
  /**
   * Called with the apply thread's report of lease grants, revokes and checkpoints: the LEASES message at offset
   * `start`.
   */
  leases(view: DataView, start: number): void;
  event(event: ApplyEvent): void;
  /** Called when the apply thread has failed or died. The process must exit. */
  fatal(message: string, stack: string, isCorruption?: boolean): void;
}

export class ApplyClient implements MemberHashes {
  readonly progress: ApplyProgress = emptyProgress();
  /** Called with the call IDs of each batch of entries sent to the apply thread. */
  onEntries: ((callIds: Uint32Array) => void) | null = null;
  readonly #worker: Worker;
  readonly #toApply: Mailbox;
  readonly #toMain: Mailbox;
  readonly #hooks: ApplyHooks;
  readonly #logger: Logger;
  readonly #jobs: Pick<JobPool, "rebuild">;
  readonly #writer = new ApplyMessageWriter();
  readonly #inbox = new InboxBuffer();
  readonly #held: Uint8Array[] = [];
  readonly #pendingMetrics = new Map<number, (text: string) => void>();
  readonly #pendingProfiles = new Map<number, (profile: string | null) => void>();
  /** Callers of `sizes`, in the order of their requests. */
  readonly #pendingSizes: ((sizes: DatabaseSizes) => void)[] = [];
  readonly #pendingSamples: ((samples: readonly StateSample[]) => void)[] = [];
  readonly #flushes = new Map<number, () => void>();
  readonly #pendingHashes = new Map<number, (hashes: HashesMessage) => void>();
  #metricsId = 0;
  #profileId = 0;
  #flushId = 0;
  #hashesId = 0;
  #receiving = false;
  #stopped: (() => void) | null = null;
  #ready: ((ready: ApplyReady) => void) | null = null;

  private constructor(
    init: Omit<ApplyInit, "toApply" | "toMain">,
    hooks: ApplyHooks,
    logger: Logger,
    jobs: Pick<JobPool, "rebuild">,
  ) {
    this.#hooks = hooks;
    this.#logger = logger;
    this.#jobs = jobs;
    this.#toApply = new Mailbox(toApplyBytesMax);
    this.#toMain = new Mailbox(toMainBytesMax);
    this.#toMain.onWake(() => this.#received());
    const task: ApplyInit = { ...init, toApply: this.#toApply.handle, toMain: this.#toMain.handle };
    const { worker, start } = acquireThread("apply/apply.worker.js", "apply");
    this.#worker = worker;
    this.#worker.on("message", (message: FromApply | RebuildRequest | ProfileResponse) => this.#onMessage(message));
    this.#worker.on("error", (error: Error) => hooks.fatal(error.message, error.stack ?? ""));
    this.#worker.on("exit", (code) => {
      if (this.#stopped === null) hooks.fatal(`the apply thread exited with code ${code}`, "");
    });
    start(task);
  }

  /** Starts the worker; resolves once the backend is open. */
  static start(
    init: Omit<ApplyInit, "toApply" | "toMain">,
    hooks: ApplyHooks,
    logger: Logger,
    jobs: Pick<JobPool, "rebuild">,
  ): Promise<{ client: ApplyClient; ready: ApplyReady }> {
    return new Promise((resolve, reject) => {
      const client: ApplyClient = new ApplyClient(
        init,
        {
          progress: () => hooks.progress(),
          leases: (view, start) => hooks.leases(view, start),
          event: (event) => hooks.event(event),
          fatal: (message, stack, isCorruption) => {
            if (client.#ready === null) hooks.fatal(message, stack);
            else reject(isCorruption === true ? new StoreCorruptError(message) : new Error(message));
          },
        },
        logger,
        jobs,
      );
      client.#ready = (ready) => {
        client.#ready = null;
        resolve({ client, ready });
      };
    });
  }

  /** Whether messages are being held because the mailbox is full. */
  get blocked(): boolean {
    return this.#held.length > 0;
  }

  /** Sends a batch of committed entries. See `Applier.entries`. */
  entries(batch: EntryBatch, callIds: Uint32Array, raftTerm: number, startMs: number, canWait: boolean): void {
    this.onEntries?.(callIds);
    this.#writer.entries(batch, callIds, 0, raftTerm, startMs);
    const { bytes, length } = this.#writer;
    if (!canWait || this.blocked || !this.#toApply.sendQuietly(bytes, length)) this.#send();
  }

  wake(): void {
    this.#toApply.wake();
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

  /** Returns the apply thread's metrics in text format. */
  metrics(): Promise<string> {
    const id = ++this.#metricsId;
    return new Promise((resolve) => {
      this.#pendingMetrics.set(id, resolve);
      this.#worker.postMessage({ type: "metrics", id });
    });
  }

  /** Returns a `ThreadProfile` of the apply thread as JSON, or null if a profile is already being recorded. */
  profile(request: ProfileRequest): Promise<string | null> {
    const id = ++this.#profileId;
    return new Promise((resolve) => {
      this.#pendingProfiles.set(id, resolve);
      this.#worker.postMessage({ type: "profile", id, request } satisfies ToApplyWorker);
    });
  }

  /** Sets the apply thread's minimum log level. */
  setLogLevel(level: string): void {
    this.#worker.postMessage({ type: "logLevel", level } satisfies ToApplyWorker);
  }

  async hashNow(): Promise<PeerHash> {
    const { currentRevision, hashes } = await this.#requestHashes({ type: "hashAt", revision: 0 });
    return { ...hashes[0]!, currentRevision };
  }

  async hashAt(revision: number): Promise<PeerHash | EtcdError> {
    const { currentRevision, hashes, status } = await this.#requestHashes({ type: "hashAt", revision });
    if (status === RevisionStatus.Ok) return { ...hashes[0]!, currentRevision };
    return status === RevisionStatus.Future ? new ErrFutureRevision() : new ErrCompacted();
  }

  async keptHashes(): Promise<readonly KeyValueHash[]> {
    return (await this.#requestHashes({ type: "keptHashes" })).hashes;
  }

  #requestHashes(
    request: { readonly type: "hashAt"; readonly revision: number } | { readonly type: "keptHashes" },
  ): Promise<HashesMessage> {
    const id = ++this.#hashesId;
    return new Promise((resolve) => {
      this.#pendingHashes.set(id, resolve);
      this.#worker.postMessage({ ...request, id });
    });
  }

  /**
   * Resolves when everything applied so far is in the backend's file. Never resolves if the apply thread has failed.
   */
  flush(): Promise<void> {
    const id = ++this.#flushId;
    return new Promise((resolve) => {
      this.#flushes.set(id, resolve);
      this.#worker.postMessage({ type: "flush", id });
    });
  }

  /** Returns the current sizes of the database. Those in `progress` may predate the last commit of an idle member. */
  sizes(): Promise<DatabaseSizes> {
    return new Promise((resolve) => {
      this.#pendingSizes.push(resolve);
      this.#worker.postMessage({ type: "sizes" });
    });
  }

  /** Returns the samples of the replicated state, in index order. */
  stateSamples(): Promise<readonly StateSample[]> {
    return new Promise((resolve) => {
      this.#pendingSamples.push(resolve);
      this.#worker.postMessage({ type: "samples" });
    });
  }

  /** Starts a defragmentation that no call waits for. See `Defragmentations.runInternal`. */
  defragment(pace: CopyPace): void {
    this.#worker.postMessage({ type: "defragment", pace });
  }

  /** Lets the apply thread apply what it has received, flush and exit. */
  async stop(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#stopped = resolve;
      this.#worker.on("exit", () => resolve());
      this.#worker.postMessage({ type: "stop" });
    });
    this.#toApply.close();
    this.#toMain.close();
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
        if (view.getUint32(at + mailboxPrefixBytes, true) === ApplyMessageKind.Leases) {
          this.#hooks.leases(view, at + mailboxPrefixBytes);
        } else {
          readProgress(view, at + mailboxPrefixBytes, this.progress);
          hasProgress = true;
        }
      }
      inbox.done(length);
    }
  }

  #onMessage(message: FromApply | RebuildRequest | ProfileResponse): void {
    switch (message.type) {
      case "ready":
        this.#ready?.(message);
        return;
      case "rebuild":
        this.#jobs.rebuild(message.init, message.port);
        return;
      case "metrics":
        this.#pendingMetrics.get(message.id)?.(message.text);
        this.#pendingMetrics.delete(message.id);
        return;
      case "profile":
        this.#pendingProfiles.get(message.id)?.(message.profile);
        this.#pendingProfiles.delete(message.id);
        return;
      case "hashes":
        this.#pendingHashes.get(message.id)?.(message);
        this.#pendingHashes.delete(message.id);
        return;
      case "sizes":
        this.#pendingSizes.shift()?.(message.sizes);
        return;
      case "samples":
        this.#pendingSamples.shift()?.(message.samples);
        return;
      case "flushed":
        this.#flushes.get(message.id)?.();
        this.#flushes.delete(message.id);
        return;
      case "log":
        this.#logger.named(message.logger)[message.level](message.message, message.fields);
        return;
      case "fatal":
        this.#hooks.fatal(message.message, message.stack, message.isCorruption);
        return;
      case "stopped":
        this.#stopped?.();
        return;
      default:
        this.#hooks.event(message);
    }
  }
}
