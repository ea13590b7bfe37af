/**
 * Lifecycle of the apply thread: opens the backend and the store, reports "ready" to the main thread, runs the apply
 * loop, and shuts down on request. `apply.worker.ts` supplies its dependencies.
 */
import { AlarmBoard, SerialQueue, type Clock, type Logger, type Prng, SeededPrng } from "../platform/base/index.js";
import { AuthStore } from "../state/auth/index.js";
import { MembershipStore } from "../state/membership/index.js";
import type { Registry } from "../platform/metrics/index.js";
import { ReplyBatchWriter } from "../platform/native/index.js";
import {
  checkEnvironment,
  LmdbBackend,
  lmdbBackendDefaults,
  StoreCorruptError,
  type Backend,
  type CommitReport,
  type StartRebuild,
} from "../storage/backend/index.js";
import {
  RevisionStatus,
  type CheckpointFile,
  type IndexCheckpoint,
  type MvccStore,
  type KeyValueHash,
  type MvccStoreOptions,
  type RecordListener,
} from "../storage/mvcc/index.js";
import { GrowthMonitor } from "./growth/growth-monitor.js";
import { addLargestPrefixes } from "./growth/largest-prefixes.js";
import { containedFileFactor, quotaBytesOf } from "./write/quota.js";
import { AlarmStore } from "./write/alarm-store.js";
import { TenantStore } from "./write/tenant-store.js";
import { Applier, type ApplierOptions } from "./write/applier.js";
import { ApplyLoop, type Inbox } from "./apply-loop.js";
import { DiskCheckpointFile } from "./maintenance/checkpoint-file.js";
import { Checkpointer, checkpointLimits, type CheckpointLimits } from "./maintenance/checkpointer.js";
import { Compactor, type CompactorOptions } from "./maintenance/compactor.js";
import { type ApplyInit, defaultQuotaBytes, type FromApply, type ToApply } from "./messages/control.js";
import { defragmentAtStart, Defragmenter } from "./maintenance/defragmenter.js";
import type { Outbox } from "./messages/messages.js";
import { AccessEvents } from "./leases/access-events.js";
import { LeaseEvents } from "./leases/lease-events.js";
import { Authorizer } from "./requests/authorizer.js";
import { ApplyMetrics, type KvCounts } from "./requests/metrics.js";
import { Calls, type CallsOptions } from "./calls.js";
import { LongReads } from "./read/long-reads.js";
import { ResponseBudget } from "./read/response-budget.js";
import { usualSlice } from "./requests/slice.js";
import { HeaderWriter } from "./requests/response.js";
import { loadCheckpoint, openStore, type OpenedStore } from "./maintenance/open-store.js";
import { installAtStart, SnapshotInstaller, type SnapshotInstallerOptions } from "./maintenance/snapshot-installer.js";
import { Watches, type WatchesOptions } from "./watch/index.js";
import { scheduleRecordChecks } from "./maintenance/record-check.js";
import { StateSampler } from "./maintenance/state-sampler.js";

/** etcd's defaults, used when `ApplyInit` does not set a value. */
const progressIntervalMs = 600_000;
const maxRequestBytes = 1_572_864;
const leaseTtlMin = 2;
/** Allowance for gRPC's overhead in a message. */
const grpcOverheadBytes = 512 << 10;

interface ApplyDependencies {
  readonly post: (message: FromApply) => void;
  readonly fromMain: Inbox;
  readonly toMain: Outbox;
  readonly reply: (bytes: Uint8Array, length: number) => void;
  /**
   * Sends a batch of responses to the network front end, at a lower priority than those sent with `reply`. Used for all
   * watch responses.
   */
  readonly replyInBulk?: (bytes: Uint8Array, length: number) => void;
  /** Returns the bytes of replies that clients have not read yet. */
  readonly pendingReplyBytes?: () => number;
  /** Returns the number of major page faults on this thread. */
  readonly majorPageFaults?: () => number;
  /** Whether the member has cores that its request pipeline does not need. */
  readonly hasSpareCores?: boolean;
  readonly crc32c: (crc: number, bytes: Uint8Array) => number;
  /** Runs a function after the other tasks queued on this thread. */
  readonly schedule: (run: () => void) => void;
  /** Resolves after the given time. If omitted, sleeping only yields to other tasks. */
  readonly sleep?: (milliseconds: number) => Promise<void>;
  readonly clock: Clock;
  /** Runs a function once after the given time. If omitted, watches get no periodic progress notifications. */
  readonly after?: (milliseconds: number, run: () => void) => void;
  /** Source of randomness for decisions that may differ between members. */
  readonly prng?: Prng;
  readonly registry: Registry;
  readonly logger: Logger;
  /** Starts a job that rebuilds the LMDB file. Required for defragmentation and for installing snapshots. */
  readonly startRebuild?: StartRebuild;
  /** Opens a backend to use instead of LMDB, such as the simulation's in-memory one. */
  readonly openBackend?: (events: BackendEvents) => Backend;
  /** Stores the key index checkpoint. Default: a file next to the database. */
  readonly checkpointFile?: CheckpointFile;
  readonly recordListener?: RecordListener | undefined;
  readonly limits?: ApplyLimits | undefined;
}

/** Overrides of thresholds. The simulation uses small ones so that they are reached. */
export interface ApplyLimits {
  readonly applier?: Pick<ApplierOptions, "earlyReplyBytes" | "writeSlice" | "lateBytesMax">;
  readonly calls?: Partial<Pick<CallsOptions, "readSlice" | "busyBytes" | "watchRequestsMax">>;
  readonly watches?: Partial<
    Pick<WatchesOptions, "removalsMax" | "turnBytesMax" | "burstBytesMax" | "longLimits" | "fragmentBytesMax">
  >;
  readonly checkpoints?: CheckpointLimits;
}

/** Callbacks from a backend to the thread that opened it. */
export interface BackendEvents {
  /** Called once if the disk fails. Nothing may be applied afterwards. */
  readonly onFatal: (error: Error) => void;
  /** Called when a transaction has been committed or flushed. */
  readonly onCommit: (report: CommitReport) => void;
  /** Called when a transaction is due, but has been postponed. */
  readonly onPostponed?: () => void;
}

/** The member's state after it has been opened. */
interface OpenedState extends OpenedStore {
  readonly backend: Backend;
  readonly auth: AuthStore;
  readonly tenants: TenantStore;
  readonly metrics: ApplyMetrics;
}

export class ApplyThread {
  readonly #dependencies: ApplyDependencies;
  readonly #backend: Backend;
  readonly #loop: ApplyLoop;
  readonly #compactor: Compactor;
  readonly #checkpointer: Checkpointer | null;
  readonly #store: MvccStore;
  readonly #defragmenter: Defragmenter;
  readonly #calls: Calls;
  readonly #auth: AuthStore;
  readonly #accessEvents: AccessEvents;
  readonly #sampler: StateSampler;
  readonly #growth: GrowthMonitor | undefined;
  #failed = false;

  /**
   * Opens the backend and the store, which can take as long as reading all keys, then posts "ready" to the main thread.
   */
  static async start(init: ApplyInit, dependencies: ApplyDependencies): Promise<ApplyThread> {
    const metrics = new ApplyMetrics(dependencies.registry);
    const { timeOrigin = 0 } = dependencies.clock;
    metrics.mainClockOffsetMs = (init.mainTimeOrigin ?? timeOrigin) - timeOrigin;
    let thread: ApplyThread | null = null;
    const mvcc = mvccDependencies(dependencies);
    // Load the key index checkpoint first, because opening the backend blocks until its file has been verified.
    const checkpoint = await loadCheckpoint(checkpointFileOf(init, dependencies), mvcc, dependencies.logger);
    const openBackend = dependencies.openBackend ?? ((events) => openLmdb(init, dependencies.startRebuild, events));
    const backend = openBackend({
      onFatal: (error) => (thread === null ? postFatal(dependencies, error, true) : thread.#fail(error, true)),
      onCommit: (report) => {
        metrics.committed(report);
        thread?.committed(report.bytes);
      },
      onPostponed: () => thread !== null && thread.#loop.reportProgress(),
    });
    const state = await openState(init, dependencies, { backend, metrics, checkpoint }).catch(
      async (error: unknown) => {
        if (backend.isUnverified !== true) throw error;
        // Corruption can cause any error. Only the check of the whole file identifies it, so that it is repaired.
        backend.distrust!();
        await backend.close();
        checkEnvironment(init.backendPath);
        throw error;
      },
    );
    thread = new ApplyThread(init, dependencies, state);
    return thread;
  }

  private constructor(init: ApplyInit, given: ApplyDependencies, opened: OpenedState) {
    const leaseEvents = new LeaseEvents();
    const later = given.after?.bind(null, 1) ?? given.schedule;
    this.#accessEvents = new AccessEvents({ ...opened, toMain: given.toMain, prng: prngOf(given), later });
    const publishState = (): void => {
      this.#accessEvents.send();
      if (init.revisionCell !== undefined) Atomics.store(init.revisionCell, 0, BigInt(opened.store.currentRevision));
    };
    const dependencies = withPublishingFirst(given, () => {
      publishState();
      leaseEvents.send(given.toMain);
    });
    const { warningApplyDurationMs, clusterId, methods } = init;
    const { post, schedule, reply, fromMain, toMain } = dependencies;
    const { store, leases, backend, metrics } = opened;
    leases.replayGrants(leaseEvents);
    const restoredLeases = leaseEvents.drainAll();
    leases.observer = leaseEvents;
    this.#dependencies = dependencies;
    this.#backend = backend;
    this.#auth = opened.auth;
    this.#store = store;
    store.recordListener = dependencies.recordListener;
    const shared = sharedParts(init, dependencies, opened);
    const { auth, authorizer, replies } = shared;
    auth.initialize();
    const wake = (): void => this.#loop.wake();
    const reportProgress = (): void => this.#loop.reportProgress();
    const fatal = (error: unknown): void => this.#fail(error, false);
    const isBusy = (): boolean => applier.isBusy;
    const readSlice = dependencies.limits?.calls?.readSlice ?? usualSlice;
    const budget = new ResponseBudget({ ...dependencies, wake });
    const longReads = new LongReads({ ...shared, budget, limits: readSlice, send: reply, wake, fatal });
    const firstUnread = (): number => Math.min(watches.firstUnread, longReads.oldestRevision + 1);
    const beforeRemoval = (revision: number) => this.#checkpointer?.beforeRemoval(revision);
    const sendResponses = (): void => {
      // Containment must know the new size by the time that a client learns of the end of its compaction.
      if (init.containGrowth === true) reportProgress();
      wake();
    };
    const hooks = { isBusy, firstUnread, beforeRemoval, wake: sendResponses, fatal };
    const compactor = newCompactor(init, dependencies, shared, hooks);
    this.#compactor = compactor;
    this.#growth = init.containGrowth === true ? monitorGrowth(init, dependencies, opened, compactor) : undefined;
    const yieldNow = yieldFunction(dependencies);
    const slices = { send: reply, yield: yieldNow, fatal };
    const sampler = new StateSampler({ ...shared, ...slices, compactor, isBusy });
    this.#sampler = sampler;
    const applier = newApplier(init, dependencies, { ...shared, compactor, sampler, longReads, budget });
    this.#checkpointer = newCheckpointer(init, dependencies, { ...opened, compactor, isBusy });
    const { counts } = applier;
    const watches = newWatches(init, dependencies, { ...shared, counts, budget, fatal }, wake);
    const rebuilds = new SerialQueue();
    const defragmenter = new Defragmenter({
      ...shared,
      compactor,
      rebuilds,
      path: init.backendPath,
      post,
      reportProgress,
    });
    this.#defragmenter = defragmenter;
    const installer = newInstaller(init, dependencies, { ...shared, applier, compactor, watches, rebuilds });
    const calls = new Calls({
      ...shared,
      ...dependencies.limits?.calls,
      writes: applier,
      watches,
      compactor,
      defragmenter,
      streamMessageBytes: init.maxRequestBytes,
      clusterId,
      methods,
      counts,
      warningApplyDurationMs,
      ...slices,
      readSlice,
      budget,
      longReads,
      hasSpareCores: dependencies.hasSpareCores,
      majorPageFaults: dependencies.majorPageFaults,
      post,
      wake,
    });
    this.#calls = calls;
    const leasesRevoked = (): number => applier.leasesRevoked;
    metrics.attach({ ...shared, counts, leasesRevoked, showsNames: init.metricsKeyNames });
    this.#loop = new ApplyLoop({
      applier,
      calls,
      watches,
      store,
      backend,
      leases: opened.leases,
      leaseEvents,
      publishState,
      authorizer,
      installer,
      replies,
      fromMain,
      toMain,
      reply,
      schedule,
      after: dependencies.after,
      fatal,
    });
    this.#postReady(shared, restoredLeases);
    const { after, registry } = dependencies;
    if (init.backendCheckIntervalMs !== undefined && after !== undefined)
      scheduleRecordChecks({ ...shared, compactor, intervalMs: init.backendCheckIntervalMs, after, registry, fatal });
    compactor.resume();
  }

  /** Called when the backend has flushed a commit. */
  committed(bytes: number): void {
    this.#loop.committed();
    this.#checkpointer?.committed(bytes);
  }

  /** Called when the main thread has sent messages. */
  wake(): void {
    this.#loop.wake();
  }

  /** See `ApplyLoop.runNow`. */
  runNow(): void {
    this.#checkpointer?.markActive();
    this.#loop.runNow();
  }

  /** Resolves to the store's revision once all entries sent by the main thread are applied. */
  async settled(): Promise<number> {
    await this.#loop.drain();
    return this.#store.currentRevision;
  }

  /** Number of keys that exist at the store's revision. */
  get liveKeys(): number {
    return this.#store.liveKeys;
  }

  /** Handles a message from the main thread's port. Resolves to true if the thread has stopped. */
  async handle(message: ToApply): Promise<boolean> {
    switch (message.type) {
      case "metrics": {
        const text = await this.#dependencies.registry.textInSlices(yieldFunction(this.#dependencies));
        this.#dependencies.post({ type: "metrics", id: message.id, text });
        return false;
      }
      case "sizes": {
        const compaction = { compactRevision: this.#store.compactRevision, isCompacting: this.#compactor.isRunning };
        const sizes = { ...this.#backend.sizes(0), ...compaction };
        this.#dependencies.post({ type: "sizes", sizes });
        return false;
      }
      case "growth":
        void this.#growth!.growth().then(
          (growth) => this.#dependencies.post({ type: "growth", growth }),
          (error: unknown) => this.#fail(error, false),
        );
        return false;
      case "quarantined":
        this.#loop.quarantined();
        return false;
      case "reusable":
        if (!this.#failed) this.#dependencies.post({ type: "reusable", space: this.#backend.reusableSpace?.() ?? [] });
        return false;
      case "deleteSizes": {
        const sizes = await this.#store.measureDelete(message.ranges, yieldFunction(this.#dependencies));
        this.#dependencies.post({ type: "deleteSizes", id: message.id, sizes });
        return false;
      }
      case "rootHash":
        this.#dependencies.post({ type: "rootHash", hash: this.#auth.userOf("root")?.password ?? new Uint8Array(0) });
        return false;
      case "samples":
        this.#dependencies.post({ type: "samples", samples: this.#sampler.collect() });
        return false;
      case "defragment":
        this.#defragmenter.enqueue(0, message.pace);
        return false;
      case "flush":
        this.#flush(message.id);
        return false;
      case "hashAt":
        void this.#calls.hashes
          .hashKvAt(message.revision)
          .then((hash) => this.#postHashes(message.id, hash.status, hash.status === RevisionStatus.Ok ? [hash] : []));
        return false;
      case "keptHashes":
        this.#postHashes(message.id, RevisionStatus.Ok, this.#store.compactionHashes.all());
        return false;
      case "stop":
        await this.#stop();
        return true;
    }
  }

  #flush(id: number): void {
    this.#backend.flush().then(
      () => this.#dependencies.post({ type: "flushed", id }),
      // The backend has already reported the error to `onFatal`.
      () => {},
    );
  }

  #postHashes(id: number, status: RevisionStatus, hashes: readonly KeyValueHash[]): void {
    this.#dependencies.post({ type: "hashes", id, status, currentRevision: this.#store.currentRevision, hashes });
  }

  async #stop(): Promise<void> {
    try {
      await this.#loop.drain();
      this.#loop.end();
      this.#compactor.stop();
      this.#sampler.stop();
      this.#growth?.stop();
      this.#accessEvents.stop();
      await this.#checkpointer?.end();
      await this.#backend.close();
      this.#dependencies.post({ type: "stopped", flushedIndex: this.#backend.flushedIndex });
    } catch (error) {
      this.#fail(error, false);
    }
  }

  #postReady({ store, membership, alarms, auth, tenants }: SharedParts, leases: Uint8Array): void {
    this.#dependencies.post({
      type: "ready",
      consistentIndex: this.#backend.consistentIndex,
      term: this.#backend.term,
      revision: store.currentRevision,
      compactRevision: store.compactRevision,
      confState: membership.confState,
      members: membership.sortedMembers(),
      removedMembers: [...membership.removed],
      clusterVersion: membership.clusterVersion,
      downgrade: membership.downgrade,
      alarms: alarms.all,
      auth: auth.state,
      tenants: tenants.state,
      leases,
    });
  }

  #fail(error: unknown, kill: boolean): void {
    if (this.#failed) return;
    this.#failed = true;
    this.#loop.end();
    this.#compactor.stop();
    this.#checkpointer?.stop();
    if (!kill) this.#backend.distrust?.();
    postFatal(this.#dependencies, error, kill);
  }
}

async function openState(
  init: ApplyInit,
  dependencies: ApplyDependencies,
  { backend, metrics, checkpoint }: Pick<OpenedState, "backend" | "metrics"> & { checkpoint: IndexCheckpoint | null },
): Promise<OpenedState> {
  const { clock, logger } = dependencies;
  await installAtStart(init.mark, { backend, snapshotDir: init.snapshotDir, logger });
  await defragmentAtStart(init.bootstrapDefragBytes ?? 0, { backend, metrics, clock, logger, path: init.backendPath });
  const opened = await openStore({
    backend,
    mvcc: mvccDependencies(dependencies),
    leaseTtlMin: init.leaseTtlMin ?? leaseTtlMin,
    hashBasis: prngOf(dependencies).uint32(),
    checkpoint,
    verifies: init.verifies ?? false,
    logger,
  });
  const auth = new AuthStore(backend, logger.named("auth"));
  const tenants = TenantStore.open({ backend, store: opened.store, auth, logger });
  return { ...opened, backend, auth, tenants, metrics };
}

/** State shared by the applier, the compactor, the calls and the watches. */
type SharedParts = ReturnType<typeof sharedParts>;

function sharedParts(init: ApplyInit, { clock, logger }: ApplyDependencies, opened: OpenedState) {
  const { memberId: localId, clusterId, maxLearners: learnersMax, earlierChanges, quotaBackendBytes } = init;
  const { backend } = opened;
  const membershipLogger = logger.named("membership");
  return {
    ...opened,
    membership: new MembershipStore({
      backend,
      localId,
      clusterId,
      learnersMax,
      earlierChanges,
      logger: membershipLogger,
    }),
    authorizer: new Authorizer(opened.auth, opened.leases),
    alarms: new AlarmStore(backend, init.alarmBoard && new AlarmBoard(init.alarmBoard)),
    replies: new ReplyBatchWriter(),
    header: new HeaderWriter(clusterId, localId),
    localId,
    quotaBackendBytes,
    clock,
    logger,
  };
}

function monitorGrowth(
  init: ApplyInit,
  dependencies: ApplyDependencies,
  { store, backend }: OpenedState,
  compactor: Compactor,
): GrowthMonitor {
  const quotaBytes = quotaBytesOf(init.quotaBackendBytes);
  if (init.metricsKeyNames === true) addLargestPrefixes(dependencies.registry, store);
  return new GrowthMonitor({ store, backend, compactor, quotaBytes, yield: yieldFunction(dependencies) });
}

function newCompactor(
  init: ApplyInit,
  dependencies: ApplyDependencies,
  shared: SharedParts,
  thread: Pick<CompactorOptions, "isBusy" | "firstUnread" | "beforeRemoval" | "wake" | "fatal">,
): Compactor {
  const { sleep, logger } = dependencies;
  const yieldNow = yieldFunction(dependencies);
  return new Compactor({
    ...shared,
    ...thread,
    batchLimit: init.compactionBatchLimit,
    sleepMs: init.compactionSleepMs,
    sleep: sleep ?? yieldNow,
    yield: yieldNow,
    logger: logger.named("mvcc"),
  });
}

function checkpointFileOf({ backendPath }: ApplyInit, { checkpointFile }: ApplyDependencies): CheckpointFile {
  return checkpointFile ?? new DiskCheckpointFile(backendPath);
}

/** Creates the writer of key index checkpoints. Returns null if the store is not on disk. */
function newCheckpointer(
  init: ApplyInit,
  dependencies: ApplyDependencies,
  parts: OpenedState & { readonly compactor: Compactor; readonly isBusy: () => boolean },
): Checkpointer | null {
  if (parts.backend.recordsDigest === undefined) return null;
  const { sleep, after, clock, logger } = dependencies;
  const mvcc = mvccDependencies(dependencies);
  const options = {
    ...parts,
    ...(dependencies.limits?.checkpoints ?? checkpointLimits),
    ...mvcc,
    file: checkpointFileOf(init, dependencies),
    sleep: sleep ?? mvcc.yield,
    after,
    clock,
    logger,
  };
  return new Checkpointer(options, parts.checkpointRevision);
}

function mvccDependencies(dependencies: ApplyDependencies): Pick<MvccStoreOptions, "yield" | "crc32c"> {
  return { yield: yieldFunction(dependencies), crc32c: dependencies.crc32c };
}

/** Returns a function that yields to the other tasks queued on this thread. */
function yieldFunction({ schedule }: ApplyDependencies): () => Promise<void> {
  return () => new Promise((resolve) => schedule(resolve));
}

function newApplier(
  { warningApplyDurationMs, leaseCheckpointPersist, quotaBackendBytes, containGrowth }: ApplyInit,
  { reply, post, limits }: ApplyDependencies,
  parts: SharedParts & Pick<ApplierOptions, "compactor" | "longReads" | "budget"> & { readonly sampler: StateSampler },
): Applier {
  return new Applier({
    ...parts,
    ...limits?.applier,
    // With containment, the member that proposes a write decides whether it may exceed the quota.
    quotaBackendBytes: quotaBytesOf(quotaBackendBytes) * (containGrowth === true ? containedFileFactor : 1),
    send: reply,
    warningApplyDurationMs,
    leaseCheckpointPersist,
    post,
  });
}

/**
 * Returns dependencies that publish the lease events and the revision to the main thread before any response.
 * Responses also leave in the middle of a batch of entries, and right after a snapshot has replaced the leases.
 */
function withPublishingFirst(dependencies: ApplyDependencies, publish: () => void): ApplyDependencies {
  const { reply, replyInBulk = reply } = dependencies;
  const afterEvents = (send: typeof reply) => (bytes: Uint8Array, length: number) => {
    publish();
    send(bytes, length);
  };
  return { ...dependencies, reply: afterEvents(reply), replyInBulk: afterEvents(replyInBulk) };
}

function newInstaller(
  init: ApplyInit,
  dependencies: ApplyDependencies,
  parts: Omit<SnapshotInstallerOptions, "mvcc" | "leaseTtlMin" | "hashBasis" | "snapshotDir" | "post">,
): SnapshotInstaller {
  return new SnapshotInstaller({
    ...parts,
    mvcc: mvccDependencies(dependencies),
    leaseTtlMin: init.leaseTtlMin ?? leaseTtlMin,
    hashBasis: prngOf(dependencies).uint32(),
    snapshotDir: init.snapshotDir,
    post: dependencies.post,
  });
}

function prngOf({ prng }: ApplyDependencies): Prng {
  return prng ?? new SeededPrng(0);
}

function newWatches(
  init: ApplyInit,
  dependencies: ApplyDependencies,
  {
    store,
    backend,
    auth,
    authorizer,
    clock,
    localId,
    counts,
    budget,
    fatal,
  }: SharedParts & Pick<WatchesOptions, "budget" | "fatal"> & { readonly counts: KvCounts },
  wake: () => void,
): Watches {
  const { reply, replyInBulk, registry, after } = dependencies;
  return new Watches({
    store,
    backend,
    auth,
    authorizer,
    budget,
    fatal,
    header: new HeaderWriter(init.clusterId, localId),
    send: replyInBulk ?? reply,
    wake,
    clock,
    prng: prngOf(dependencies),
    registry,
    counts,
    fragmentBytesMax: (init.maxRequestBytes ?? maxRequestBytes) + grpcOverheadBytes,
    progressIntervalMs: init.watchProgressNotifyIntervalMs || progressIntervalMs,
    after: after ?? (() => {}),
    majorPageFaults: dependencies.majorPageFaults,
    ...dependencies.limits?.watches,
  });
}

function openLmdb(init: ApplyInit, startRebuild: StartRebuild | undefined, events: BackendEvents): Backend {
  return LmdbBackend.open({
    ...lmdbBackendDefaults,
    overlayBytesMax: init.overlayBytesMax ?? lmdbBackendDefaults.overlayBytesMax,
    dbPath: init.backendPath,
    ...(init.backendBatchIntervalMs > 0 && { batchIntervalMs: init.backendBatchIntervalMs, batchIntervalsMax: 1 }),
    batchChangesMax: init.backendBatchLimit,
    compresses: init.backendCompression ?? false,
    defersVerification: init.backendCheckIntervalMs !== undefined,
    quotaBytes: init.quotaBackendBytes > 0 ? init.quotaBackendBytes : defaultQuotaBytes,
    startRebuild,
    ...events,
  });
}

/** Reports to the main thread an error that requires the member to exit. */
export function postFatal(dependencies: Pick<ApplyDependencies, "post">, error: unknown, kill: boolean): void {
  const { message, stack } = error instanceof Error ? error : new Error(String(error));
  dependencies.post({
    type: "fatal",
    message,
    stack: stack ?? "",
    kill,
    isCorruption: error instanceof StoreCorruptError,
  });
}
