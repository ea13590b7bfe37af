/**
 * The main thread's handle to the apply thread. Starts and stops the worker, and adds infrequent requests and events on
 * its message port to the mailboxes of `ApplyChannel`. The apply thread responds to clients directly.
 *
 * Thread: main.
 */
import type { Worker } from "node:worker_threads";
import type {
  ApplyInit,
  DatabaseSizes,
  Restriction,
  FromApply,
  ProfileResponse,
  RebuildRequest,
  StateSample,
  ToApplyWorker,
} from "../../apply/index.js";
import { acquireThread, bufferBytes, type Logger, type ProfileRequest } from "../../platform/base/index.js";
import { ErrCompacted, ErrFutureRevision, type EtcdError } from "../../proto/errors/index.js";
import type { JobPool } from "../../jobs/index.js";
import { Mailbox } from "../../platform/native/index.js";
import type { PeerHash } from "../../peer/index.js";
import { StoreCorruptError, type CopyPace, type ReusableSpace } from "../../storage/backend/index.js";
import { RevisionStatus, type KeyValueHash } from "../../storage/mvcc/index.js";
import type { MemberHashes } from "../cluster/member-hashes.js";
import { ApplyChannel, type ApplyChannelHooks } from "./apply-channel.js";

/** Capacity of the mailbox to the apply thread. When it is full, the main thread applies backpressure. */
const toApplyBytesMax = bufferBytes(64 << 20);
/**
 * The mailbox from the apply thread has no effective limit, because lease events must be sent before the responses to
 * their entries. It cannot grow indefinitely: events come from entries, which this thread supplies.
 */
const toMainBytesMax = 2 ** 32 - 1;

/** The state that the apply thread reports once it is ready. */
export type ApplyReady = Extract<FromApply, { type: "ready" }>;
/** An event that the apply thread reports as it applies entries. */
export type ApplyEvent = Exclude<
  FromApply,
  {
    type:
      | "ready"
      | "metrics"
      | "hashes"
      | "sizes"
      | "reusable"
      | "samples"
      | "rootHash"
      | "flushed"
      | "stopped"
      | "log"
      | "fatal";
  }
>;

/** A hung disk can block the apply thread. The other threads' metrics must still arrive within a scrape timeout. */
const metricsTimeoutMs = 3000;

type HashesMessage = Extract<FromApply, { type: "hashes" }>;

/** Callbacks, invoked on the main thread. */
interface ApplyHooks extends ApplyChannelHooks {
  event(event: ApplyEvent): void;
  /** Called when the apply thread has failed or died. The process must exit. */
  fatal(message: string, stack: string, isCorruption?: boolean): void;
}

export class ApplyClient extends ApplyChannel implements MemberHashes {
  readonly #worker: Worker;
  readonly #toApply: Mailbox;
  readonly #toMain: Mailbox;
  readonly #hooks: ApplyHooks;
  readonly #logger: Logger;
  readonly #jobs: Pick<JobPool, "rebuild">;
  readonly #pendingMetrics = new Map<number, () => void>();
  readonly #pendingProfiles = new Map<number, (profile: string | null) => void>();
  /** Callers of `sizes`, in the order of their requests. */
  readonly #pendingSizes: ((sizes: DatabaseSizes) => void)[] = [];
  readonly #pendingReusable: ((space: ReusableSpace) => void)[] = [];
  readonly #pendingRootHashes: ((hash: Uint8Array) => void)[] = [];
  readonly #pendingSamples: ((samples: readonly StateSample[]) => void)[] = [];
  readonly #flushes = new Map<number, () => void>();
  readonly #pendingHashes = new Map<number, (hashes: HashesMessage) => void>();
  #metricsId = 0;
  #metricsText = "";
  #profileId = 0;
  #flushId = 0;
  #hashesId = 0;
  #stopped: (() => void) | null = null;
  #ready: ((ready: ApplyReady) => void) | null = null;

  private constructor(
    init: Omit<ApplyInit, "toApply" | "toMain">,
    hooks: ApplyHooks,
    logger: Logger,
    jobs: Pick<JobPool, "rebuild">,
  ) {
    const [toApply, toMain] = [new Mailbox(toApplyBytesMax), new Mailbox(toMainBytesMax)];
    super({ toApply, toMain }, hooks);
    this.#hooks = hooks;
    this.#logger = logger;
    this.#jobs = jobs;
    this.#toApply = toApply;
    this.#toMain = toMain;
    const task: ApplyInit = {
      ...init,
      revisionCell: this.revisionCell,
      toApply: this.#toApply.handle,
      toMain: this.#toMain.handle,
    };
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

  /** Returns the apply thread's metrics in text format, or its previous ones if it does not respond in time. */
  async metrics(): Promise<string> {
    const id = ++this.#metricsId;
    let timer: NodeJS.Timeout | undefined;
    await new Promise<void>((resolve) => {
      timer = setTimeout(resolve, metricsTimeoutMs).unref();
      this.#pendingMetrics.set(id, resolve);
      this.#worker.postMessage({ type: "metrics", id });
    });
    clearTimeout(timer);
    this.#pendingMetrics.delete(id);
    return this.#metricsText;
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
  sizes(restriction?: Restriction | null): Promise<DatabaseSizes> {
    return new Promise((resolve) => {
      this.#pendingSizes.push(resolve);
      this.#worker.postMessage({ type: "sizes", restriction });
    });
  }

  /** See `Backend.reusableSpace`. */
  reusableSpace(): Promise<ReusableSpace> {
    return new Promise((resolve) => {
      this.#pendingReusable.push(resolve);
      this.#worker.postMessage({ type: "reusable" });
    });
  }

  /** Returns the hash of root's password, which is empty if there is none. */
  rootPasswordHash(): Promise<Uint8Array> {
    return new Promise((resolve) => {
      this.#pendingRootHashes.push(resolve);
      this.#worker.postMessage({ type: "rootHash" });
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
    // The ticks have ended, but the last commit may wait for a message that did not fit in the mailbox.
    const retry = setInterval(() => this.wake(), 100);
    await new Promise<void>((resolve) => {
      this.#stopped = resolve;
      this.#worker.on("exit", () => resolve());
      this.#worker.postMessage({ type: "stop" });
    });
    clearInterval(retry);
    this.#toApply.close();
    this.#toMain.close();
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
        this.#metricsText = message.text;
        this.#pendingMetrics.get(message.id)?.();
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
      case "reusable":
        this.#pendingReusable.shift()?.(message.space);
        return;
      case "rootHash":
        this.#pendingRootHashes.shift()?.(message.hash);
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
