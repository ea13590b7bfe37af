/**
 * The main thread's handle to the apply thread. Starts and stops the worker, and adds infrequent requests and events on
 * its message port to the mailboxes of `ApplyChannel`. The apply thread responds to clients directly.
 *
 * Thread: main.
 */
import type { ApplyInit, DatabaseSizes, Growth, FromApply, ProfileResponse, StateSample } from "../../apply/index.js";
import type { Logger, ProfileRequest } from "../../platform/base/index.js";
import { ErrCompacted, ErrFutureRevision, type EtcdError } from "../../proto/errors/index.js";
import type { PeerHash } from "../../peer/index.js";
import { StoreCorruptError, type CopyPace, type ReusableSpace } from "../../storage/backend/index.js";
import { RevisionStatus, type DeleteSizes, type KeyRange, type KeyValueHash } from "../../storage/mvcc/index.js";
import type { MemberHashes } from "../cluster/member-hashes.js";
import type { CancelTimer, MemberClock } from "../member/clock.js";
import type { ApplyWorker } from "./apply-worker.js";
import { ApplyChannel, type ApplyChannelHooks } from "./apply-channel.js";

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
      | "growth"
      | "reusable"
      | "deleteSizes"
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

interface ApplyClientOptions {
  readonly worker: ApplyWorker;
  readonly clock: MemberClock;
  readonly logger: Logger;
}

export class ApplyClient extends ApplyChannel implements MemberHashes {
  readonly #worker: ApplyWorker;
  readonly #hooks: ApplyHooks;
  readonly #logger: Logger;
  readonly #clock: MemberClock;
  readonly #pendingMetrics = new Map<number, () => void>();
  readonly #pendingProfiles = new Map<number, (profile: string | null) => void>();
  /** Callers of `sizes`, in the order of their requests. */
  readonly #pendingSizes: ((sizes: DatabaseSizes) => void)[] = [];
  readonly #pendingGrowth: ((growth: Growth) => void)[] = [];
  readonly #pendingReusable: ((space: ReusableSpace) => void)[] = [];
  readonly #pendingRootHashes: ((hash: Uint8Array) => void)[] = [];
  readonly #pendingSamples: ((samples: readonly StateSample[]) => void)[] = [];
  readonly #flushes = new Map<number, () => void>();
  readonly #pendingHashes = new Map<number, (hashes: HashesMessage) => void>();
  readonly #pendingDeleteSizes = new Map<number, (sizes: DeleteSizes) => void>();
  #deleteSizesId = 0;
  #metricsId = 0;
  #metricsText = "";
  #profileId = 0;
  #flushId = 0;
  #hashesId = 0;
  #stopped: (() => void) | null = null;
  #ready: ((ready: ApplyReady) => void) | null = null;

  private constructor(hooks: ApplyHooks, { worker, logger, clock }: ApplyClientOptions) {
    super(worker, hooks, clock);
    this.#worker = worker;
    this.#hooks = hooks;
    this.#logger = logger;
    this.#clock = clock;
  }

  /** Starts the worker; resolves once the backend is open. */
  static start(
    init: Omit<ApplyInit, "toApply" | "toMain">,
    hooks: ApplyHooks,
    options: ApplyClientOptions,
  ): Promise<{ client: ApplyClient; ready: ApplyReady }> {
    return new Promise((resolve, reject) => {
      const fatal: ApplyHooks["fatal"] = (message, stack, isCorruption) => {
        if (client.#ready === null) hooks.fatal(message, stack);
        else reject(isCorruption === true ? new StoreCorruptError(message) : new Error(message));
      };
      const client: ApplyClient = new ApplyClient({ ...hooks, fatal }, options);
      client.#ready = (ready) => {
        client.#ready = null;
        resolve({ client, ready });
      };
      options.worker.start(
        { ...init, revisionCell: client.revisionCell },
        {
          message: (message) => client.#onMessage(message),
          failed: (error) => fatal(error.message, error.stack ?? ""),
          exited: (code) => {
            if (client.#stopped === null) fatal(`the apply thread exited with code ${code}`, "");
            else client.#stopped();
          },
        },
      );
    });
  }

  /** Returns the apply thread's metrics in text format, or its previous ones if it does not respond in time. */
  async metrics(): Promise<string> {
    const id = ++this.#metricsId;
    let cancelTimeout: CancelTimer | undefined;
    await new Promise<void>((resolve) => {
      cancelTimeout = this.#clock.after(metricsTimeoutMs, resolve);
      this.#pendingMetrics.set(id, resolve);
      this.#worker.postMessage({ type: "metrics", id });
    });
    cancelTimeout?.();
    this.#pendingMetrics.delete(id);
    return this.#metricsText;
  }

  /** Returns a `ThreadProfile` of the apply thread as JSON, or null if a profile is already being recorded. */
  profile(request: ProfileRequest): Promise<string | null> {
    const id = ++this.#profileId;
    return new Promise((resolve) => {
      this.#pendingProfiles.set(id, resolve);
      this.#worker.postMessage({ type: "profile", id, request });
    });
  }

  /** Sets the apply thread's minimum log level. */
  setLogLevel(level: string): void {
    this.#worker.postMessage({ type: "logLevel", level });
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

  /** See `GrowthMonitor.growth`. */
  growth(): Promise<Growth> {
    return new Promise((resolve) => {
      this.#pendingGrowth.push(resolve);
      this.#worker.postMessage({ type: "growth" });
    });
  }

  /** See `Backend.reusableSpace`. */
  reusableSpace(): Promise<ReusableSpace> {
    return new Promise((resolve) => {
      this.#pendingReusable.push(resolve);
      this.#worker.postMessage({ type: "reusable" });
    });
  }

  /** See `MvccStore.measureDelete`. */
  measureDelete(ranges: readonly KeyRange[]): Promise<DeleteSizes> {
    const id = ++this.#deleteSizesId;
    return new Promise((resolve) => {
      this.#pendingDeleteSizes.set(id, resolve);
      this.#worker.postMessage({ type: "deleteSizes", id, ranges });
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

  /** Fails the calls that wait for entries. It must be repeated, because it can overtake calls in the mailbox. */
  quarantined(): void {
    this.#worker.postMessage({ type: "quarantined" });
  }

  /** Starts a defragmentation that no call waits for. See `Defragmentations.runInternal`. */
  defragment(pace: CopyPace): void {
    this.#worker.postMessage({ type: "defragment", pace });
  }

  /** Lets the apply thread apply what it has received, flush and exit. */
  async stop(): Promise<void> {
    // The ticks have ended, but the last commit may wait for a message that did not fit in the mailbox.
    const cancelRetries = this.#clock.every(100, () => this.wake());
    await new Promise<void>((resolve) => {
      this.#stopped = resolve;
      this.#worker.postMessage({ type: "stop" });
    });
    cancelRetries();
    this.#worker.close();
  }

  #onMessage(message: FromApply | ProfileResponse): void {
    switch (message.type) {
      case "ready":
        this.#ready?.(message);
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
      case "growth":
        this.#pendingGrowth.shift()?.(message.growth);
        return;
      case "reusable":
        this.#pendingReusable.shift()?.(message.space);
        return;
      case "deleteSizes":
        this.#pendingDeleteSizes.get(message.id)?.(message.sizes);
        this.#pendingDeleteSizes.delete(message.id);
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
