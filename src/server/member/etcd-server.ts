/**
 * A running member: ties its data directory, WAL, apply thread and timers to the `MemberCore` that runs on them.
 *
 * Thread: main.
 */
import { rmSync } from "node:fs";
import { AlarmBoard, SeededPrng, type Logger, type ProfileRequest } from "../../platform/base/index.js";
import { hasFeature, type Config } from "../../platform/config/index.js";
import { openTokens, type Tokens } from "../../state/auth/index.js";
import { JobPool, Passwords, SnapshotClient } from "../../jobs/index.js";
import { memberIdText } from "../../state/membership/index.js";
import { registry } from "../../platform/metrics/index.js";
import { collectGarbage, createLoopTimer, releaseMemory } from "../../platform/native/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import type { WalStats } from "../../storage/wal/index.js";
import type { ApplyClient } from "../requests/apply-client.js";
import { AutoMaintenance } from "../maintenance/auto-maintenance.js";
import { Defragmentations } from "../maintenance/defragmentations.js";
import { quotaBytesOf } from "../../apply/index.js";
import { Containment } from "../disk/containment.js";
import { markLost } from "../disk/data-dir.js";
import { Backups } from "../backup/backups.js";
import { backupQueryOf } from "../backup/leader-check.js";
import { destinationOptionsOf } from "../backup/store-options.js";
import { decodeLogMetadata } from "../bootstrap/bootstrap.js";
import { DivergenceCheck } from "../divergence/divergence-check.js";
import { HistoryFile } from "../divergence/history-file.js";
import { QuarantineMark } from "../divergence/quarantine-mark.js";
import { DatabaseLock } from "../disk/database-lock.js";
import { writeDurably } from "../disk/durable-files.js";
import { noteQuota } from "../disk/quota-note.js";
import { DataVolumes } from "../disk/data-volumes.js";
import { DiskSpace } from "../disk/disk-space.js";
import { LowDiskMark } from "../disk/low-disk-mark.js";
import { GrowthCollector, growthPollMs } from "./growth-collector.js";
import { IdleMemory } from "./idle-memory.js";
import { CommitMonitor } from "./commit-monitor.js";
import { MemberCore } from "./member-core.js";
import { Replies } from "../requests/replies.js";
import { PeerService } from "./peer-service.js";
import { Ticker } from "./ticker.js";
import { SnapshotFiles } from "../cluster/snapshot-files.js";
import type { MemberDependencies } from "./member-dependencies.js";
import { openStorage, type OpenedStorage } from "../bootstrap/storage.js";
import type { ServerDependencies } from "./server-dependencies.js";

/** Interval between checks of the free disk space, of divergence, and of whether to return unused memory to the OS. */
const checkIntervalMs = 1000;

/** The components that `start` creates and passes to the constructor. */
interface ServerParts {
  readonly dependencies: ServerDependencies;
  readonly storage: OpenedStorage;
  readonly core: MemberCore;
  readonly network: PeerNetwork;
  readonly jobs: JobPool;
  readonly snapshots: SnapshotClient;
  readonly replies: Replies;
  readonly defragmentations: Defragmentations;
  readonly maintenance: AutoMaintenance;
  readonly backups: Backups | undefined;
  readonly history: HistoryFile;
  readonly divergence: DivergenceCheck | undefined;
  readonly containment: Containment | undefined;
  readonly space: DiskSpace;
  readonly tokens: Tokens;
  /** Locks the database's pages in memory. Null without --memory-mlock. */
  readonly databaseLock: DatabaseLock | null;
  readonly garbage: GrowthCollector | undefined;
  /** Stops delivering WAL and apply thread events to the core. */
  readonly detach: () => void;
}

export class EtcdServer {
  readonly config: Config;
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly replies: Replies;
  /** Defragmentations requested by clients or by automatic maintenance. */
  readonly defragmentations: Defragmentations;
  /** Proposals, reads and Raft state. */
  readonly core: MemberCore;
  /** Streams the store as a snapshot file, for Maintenance.Snapshot. */
  readonly snapshots: SnapshotClient;
  readonly passwords: Passwords;
  /** Issues and verifies auth tokens. */
  readonly tokens: Tokens;
  readonly commitMonitor: CommitMonitor;
  /** Undefined with --divergence-check=false. */
  readonly divergence: DivergenceCheck | undefined;
  /** Undefined without --contain-growth. */
  readonly containment: Containment | undefined;
  readonly history: HistoryFile;
  readonly #network: PeerNetwork;
  readonly #storage: OpenedStorage;
  readonly #logger: Logger;
  readonly #jobs: JobPool;
  readonly #backups: Backups | undefined;
  readonly #maintenance: AutoMaintenance;
  readonly #ticker: Ticker;
  readonly #growthTimer: NodeJS.Timeout | undefined;
  readonly #checkTimer: NodeJS.Timeout;
  readonly #databaseLock: DatabaseLock | null;
  readonly #detach: () => void;

  /**
   * Opens or creates the member's data and starts it. Resolves when Raft is running, which is before it can serve
   * clients.
   */
  static async start(dependencies: ServerDependencies): Promise<EtcdServer> {
    let core: MemberCore | null = null;
    let backups: Backups | undefined;
    const replies = new Replies();
    const defragmentations = new Defragmentations(replies);
    const { config, logger, fatal, network } = dependencies;
    const tokens = openTokens(config.authToken, { ttlSeconds: config.authTokenTtl, logger });
    const destination = await destinationOptionsOf(config);
    const jobs = new JobPool({ logger, fatal });
    const storage = await openStorage(
      { ...dependencies, jobs },
      {
        durable: (token) => core?.onDurable(token),
        progress: () => {
          backups?.applied();
          core?.onProgress();
        },
        leases: (view, start) => core?.leases.handleEvents(view, start),
        event: (event) => {
          if (event.type === "defragmenting" || event.type === "defragmented") return defragmentations.onEvent(event);
          core?.onApplyEvent(event);
          if (event.type === "installed") void files.dropUpTo(event.index);
        },
      },
    );
    const { dataDir, apply, wal } = storage;
    const space = new DiskSpace({
      volumes: new DataVolumes(dataDir.paths, wal, apply),
      wal,
      progress: apply.progress,
      failed: (error) => logger.warn("failed to read or reserve free disk space", { error: String(error) }),
    });
    const spaceLow = registry.gauge("etcd_disk_space_low");
    space.onPoll((isLow) => spaceLow.set(isLow ? 1 : 0));
    await space.poll();
    noteQuota(dataDir.paths, config.quotaBackendBytes, logger);
    const quotaBytes = quotaBytesOf(config.quotaBackendBytes);
    const containment = config.containGrowth
      ? new Containment({ quotaBytes, path: dataDir.paths.containmentFile, apply, disk: space, registry, logger })
      : undefined;
    const databaseLock = config.memoryMlock ? await DatabaseLock.hold(dataDir.paths.dbPath, logger) : null;
    const snapshots = new SnapshotClient({
      dbPath: dataDir.paths.dbPath,
      quotaBytes,
      flush: () => apply.flush(),
      logger,
      jobs,
    });
    const files = new SnapshotFiles({
      directory: dataDir.paths.snapDir,
      client: snapshots,
      jobs,
      network,
      progress: apply.progress,
      registry,
      logger,
    });
    const history = new HistoryFile({ path: dataDir.paths.historyFile, walMetadata: storage.wal.metadata, logger });
    history.load(storage.log, storage.ready.consistentIndex);
    await history.saveIfOutdated();
    if (config.backupTo !== "") {
      const { environment = {} } = dependencies;
      const { progress } = apply;
      backups = new Backups(
        { config, environment, destination, ...storage.identity, progress, jobs, snapshots, history, registry, logger },
        storage,
      );
    }
    const garbage = GrowthCollector.forProcess();
    const removed = (): void => {
      if (config.checkMembership) writeDurably(dataDir.paths.removedMark, "");
      dependencies.removed();
    };
    core = makeCore({ ...dependencies, removed }, storage, {
      network,
      snapshots: files,
      replies,
      disk: space,
      backups,
      history,
      garbage,
    });
    // Another installation with the same IDs can have reported the removal, and --force-new-cluster overrides it.
    if (config.checkMembership) rmSync(dataDir.paths.removedMark, { force: true });
    const divergence = makeDivergenceCheck(dependencies, storage, core, history);
    void files.dropUpTo(storage.ready.consistentIndex);
    // A new member has no data to check yet.
    if (!storage.isNew && hasFeature(dependencies.config, "InitialCorruptCheck")) await core.corruption?.initial();
    const { apply: hashes, identity } = storage;
    const backsUp = backups !== undefined;
    const maintenance = new AutoMaintenance({
      config,
      localId: identity.memberId,
      core,
      apply,
      defragmentations,
      disk: space,
      network,
      registry,
      logger,
    });
    const heartbeatReceived = (): void => server.#ticker.heartbeatReceived();
    network.attach(
      new PeerService({
        core,
        identity,
        snapshots: files,
        hashes,
        tokens,
        maintenance,
        guard: divergence,
        backsUp,
        removed,
        heartbeatReceived,
      }),
    );
    network.followWal(storage.wal.handle);
    core.start();
    divergence?.start();
    backups?.start(core.raft, backupQueryOf(network, core.cluster.view));
    const detach = (): void => {
      core = null;
    };
    const server = new EtcdServer({
      dependencies,
      storage,
      core,
      network,
      jobs,
      snapshots,
      replies,
      defragmentations,
      maintenance,
      backups,
      history,
      divergence,
      containment,
      space,
      tokens,
      databaseLock,
      garbage,
      detach,
    });
    return server;
  }

  private constructor(parts: ServerParts) {
    const { dependencies, storage, core, network, jobs, defragmentations, space, tokens, garbage } = parts;
    this.config = dependencies.config;
    this.memberId = storage.identity.memberId;
    this.clusterId = storage.identity.clusterId;
    this.replies = parts.replies;
    this.defragmentations = defragmentations;
    this.#network = network;
    this.#storage = storage;
    this.#logger = dependencies.logger;
    this.core = core;
    this.#detach = parts.detach;
    this.#jobs = jobs;
    this.#backups = parts.backups;
    this.history = parts.history;
    this.divergence = parts.divergence;
    this.containment = parts.containment;
    this.#maintenance = parts.maintenance;
    this.tokens = tokens;
    this.passwords = new Passwords(jobs, this.config.bcryptCost);
    this.snapshots = parts.snapshots;
    this.commitMonitor = new CommitMonitor({
      ...dependencies,
      raft: core.raft,
      symptoms: core.symptoms,
      progress: storage.apply.progress,
    });
    defragmentations.subscribe(this.commitMonitor);
    defragmentations.subscribe(core.priority);
    this.#ticker = new Ticker({
      intervalMs: this.config.heartbeatInterval,
      nowMs: () => performance.now(),
      createTimer: createLoopTimer,
      tick: () => {
        core.tick();
        this.commitMonitor.tick();
        tokens.tick();
      },
    });
    const release = (): void => void releaseMemory();
    const memory = new IdleMemory({ intervalMs: checkIntervalMs, cpuMs, collect: collectGarbage, release });
    this.#checkTimer = setInterval(() => {
      void space.poll();
      void this.history.saveIfChanged();
      this.divergence?.tick();
      this.containment?.tick();
      memory.tick();
    }, checkIntervalMs);
    this.#growthTimer =
      garbage &&
      setInterval(() => {
        garbage.poll();
        core.requests.checkUnblocked();
      }, growthPollMs);
    void space.poll();
    this.#databaseLock = parts.databaseLock;
  }

  /** The progress last reported by the apply thread. */
  get applied(): Readonly<ApplyClient["progress"]> {
    return this.#storage.apply.progress;
  }
  get walStats(): WalStats {
    return this.#storage.wal.stats();
  }

  /** Returns the apply thread's metrics in text format. */
  applyMetrics(): Promise<string> {
    return this.#storage.apply.metrics();
  }

  /** Returns whether this is the password of the user root. */
  async isRootPassword(password: string): Promise<boolean> {
    return this.passwords.verify(password, await this.#storage.apply.rootPasswordHash());
  }

  /** Returns a `ThreadProfile` of the apply thread as JSON, or null if a profile is already being recorded. */
  applyProfile(request: ProfileRequest): Promise<string | null> {
    return this.#storage.apply.profile(request);
  }

  /**
   * Registers a listener for the call IDs of committed entries. An ID of 0 means that no local call waits for the
   * entry.
   */
  onCommitted(listener: (callIds: Uint32Array) => void): void {
    this.#storage.apply.onEntries = listener;
  }

  /** Sets the apply thread's minimum log level. */
  set logLevel(level: string) {
    this.#storage.apply.setLogLevel(level);
  }

  /**
   * Shuts down gracefully: transfers leadership, closes peer connections, flushes the backend and the WAL, and releases
   * the data directory.
   */
  async stop(): Promise<void> {
    this.#maintenance.stop();
    await this.#transferLeadership();
    await this.#backups?.stop();
    this.#ticker.stop();
    clearInterval(this.#checkTimer);
    clearInterval(this.#growthTimer);
    this.#databaseLock?.release();
    this.core.raft.sendCommit();
    await this.#network.close();
    this.core.raft.stop();
    await this.snapshots.stop();
    await Promise.all([this.#storage.apply.stop(), this.history.save()]);
    await this.#jobs.close();
    // WAL writes that complete from here on must not make Raft write more.
    this.#detach();
    await this.#storage.wal.close();
    this.#storage.dataDir.release();
  }

  /** Transfers leadership if this member is the leader and a peer can take over. */
  #transferLeadership(): Promise<void> {
    return new Promise((resolve) => {
      this.core.cluster.transfer.transferBeforeShutdown((error) => {
        const fields = { "local-member-id": memberIdText(this.memberId), error: error?.message };
        if (error !== null) this.#logger.warn("leadership transfer failed", fields);
        resolve();
      });
    });
  }
}

/** Returns the CPU time that the process has used, in milliseconds. */
function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

function makeDivergenceCheck(
  { config, network, logger }: ServerDependencies,
  { dataDir, identity, wal, apply, ready }: OpenedStorage,
  core: MemberCore,
  history: HistoryFile,
): DivergenceCheck | undefined {
  const mark = new QuarantineMark(dataDir.paths.quarantineMark, logger);
  // With this flag, the operator declares this member's data to be the cluster's.
  if (config.forceNewCluster) mark.clear();
  if (!config.divergenceCheck) return undefined;
  const directoryId = Buffer.from(decodeLogMetadata(wal.metadata).pairId).toString("hex");
  const startIndex = ready.consistentIndex;
  return new DivergenceCheck({ identity, directoryId, startIndex, core, apply, network, history, mark, logger });
}

function makeCore(
  dependencies: ServerDependencies,
  storage: OpenedStorage,
  parts: Pick<MemberDependencies, "network" | "snapshots" | "replies" | "disk" | "backups" | "history" | "garbage">,
): MemberCore {
  const { config, logger, fatal, unblocked, stateChanged, removed, leaseCheckpointMs, alarmBoard } = dependencies;
  const { identity, wal, apply, log, ready, joined, logBytesMax } = storage;
  const startMs = Date.now();
  return new MemberCore(
    {
      config,
      identity,
      wal,
      apply,
      ...parts,
      logger,
      hashes: apply,
      // Not seeded from the member ID or the time, which clients can learn. An unpredictable seed keeps them from
      // choosing IDs whose hashes collide.
      prng: new SeededPrng(Math.floor(Math.random() * 2 ** 53)),
      nowMs: () => performance.now(),
      createTimer: createLoopTimer,
      leaseCheckpointMs,
      alarmBoard: alarmBoard && new AlarmBoard(alarmBoard),
      startMs,
      wallMs: () => Date.now(),
      fatal,
      shortage: new LowDiskMark(storage.dataDir.paths.lowDiskMark),
      onLogLoss: () => markLost(storage.dataDir.paths),
      unblocked,
      stateChanged,
      removed,
    },
    { log, ready, joined, logBytesMax },
  );
}
