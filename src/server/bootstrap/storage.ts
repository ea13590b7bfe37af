/**
 * Opens a member's storage (data directory, WAL and the apply thread's backend), or creates it for a new member.
 *
 * Thread: main, at startup.
 */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import type { InstallMark } from "../../apply/index.js";
import { silentLogger } from "../../platform/base/index.js";
import type { JobPool } from "../../jobs/index.js";
import { confChangesIn, memberIdText, type Member } from "../../state/membership/index.js";
import { beginCheck, lmdbBackendDefaults } from "../../storage/backend/index.js";
import { snapshotPath } from "../../storage/snap/index.js";
import { Wal, WalCorruptError, type WalOptions } from "../../storage/wal/index.js";
import { classifyDataDir } from "../disk/directory-state.js";
import { ApplyClient, type ApplyEvent, type ApplyReady } from "../requests/apply-client.js";
import {
  decodeLogMetadata,
  encodeLogMetadata,
  firstEntries,
  ReplayedLog,
  type MemberIdentity,
  type NewMember,
} from "./bootstrap.js";
import { DataDirError } from "../disk/data-access.js";
import { HistoryFile } from "../divergence/history-file.js";
import { memberPaths } from "../disk/member-paths.js";
import { forceNewCluster } from "../recovery/force-new-cluster.js";
import { verifyWalMatchesBackend } from "../recovery/wal-backend-check.js";
import { checkMembership, hasExpectedHistory } from "./check-membership.js";
import { membershipAt } from "./wal-membership.js";
import { planMember } from "./join.js";
import { MemberRemovedError, recoveryFrom } from "../recovery/recovery-policy.js";
import { recordPeerSnapshot, restoreFromPeer } from "../recovery/repair.js";
import { FileDownloads, systemJoinPorts } from "../recovery/system-ports.js";
import { prepareDataDir } from "./prepare-data-dir.js";
import {
  beginBootstrap,
  beginRepair,
  checkPairId,
  endBootstrap,
  endRepair,
  guardWal,
  holdDataDir,
  noteWalDir,
  pairIdBytes,
  checkNotMarkedLost,
  setAside,
  writePairId,
  type HeldDataDir,
} from "../disk/data-dir.js";
import { systemClock } from "../member/clock.js";
import { applySettings, ThreadWorker } from "../requests/apply-worker.js";
import type { ServerDependencies } from "../member/server-dependencies.js";

/** Callbacks through which the WAL and the apply thread notify the server. */
export interface StorageHooks {
  durable(token: number): void;
  progress(): void;
  leases(view: DataView, start: number): void;
  event(event: ApplyEvent): void;
}

/** The dependencies needed to open a member's storage. */
type Dependencies = ServerDependencies & {
  readonly jobs: JobPool;
  /** The identity that the cluster has already assigned to this member, in place of one whose data was set aside. */
  readonly rejoined?: NewMember;
};

/** The result of `openStorage`. */
export interface OpenedStorage {
  readonly dataDir: HeldDataDir;
  /** Whether this start has bootstrapped the member. */
  readonly isNew: boolean;
  readonly identity: MemberIdentity;
  readonly wal: Wal;
  readonly log: ReplayedLog;
  readonly apply: ApplyClient;
  readonly ready: ApplyReady;
  /** The members of the cluster that this member has just joined. Empty otherwise. */
  readonly joined: readonly Member[];
  /** Size in bytes at which the Raft log is truncated early, regardless of its entry count. */
  readonly logBytesMax: number;
}

type OpenedFiles = Omit<OpenedStorage, "isNew">;

/**
 * Opens or creates the member's storage. Throws `DataDirError`, `WalCorruptError`, `BootstrapError`, or an error from
 * the backend.
 */
export async function openStorage(dependencies: Dependencies, hooks: StorageHooks): Promise<OpenedStorage> {
  const { config, logger } = dependencies;
  let dataDir: HeldDataDir | undefined;
  try {
    const { held, isNew } = await prepareDataDir(config, logger);
    dataDir = held;
    return { ...(await (isNew ? create : reopen)(dependencies, hooks, held)), isNew };
  } catch (error) {
    dataDir?.release();
    const isQuarantined = (): boolean => classifyDataDir(memberPaths(config.dataDir, config.walDir)).isQuarantined;
    if (recoveryFrom(error, config, isQuarantined) !== "rejoin") throw withAdvice(error);
    if (error instanceof MemberRemovedError)
      logger.warn("this member was removed; it will join as a new member, and move its data to member.lost");
    else
      logger.error("the WAL has lost entries; this member will rejoin the cluster as a new member", {
        error: (error as Error).message,
      });
    const rejoined = await rejoinAndSetAside(dependencies);
    const next = { ...dependencies, rejoined };
    return openStorage(dataDir === undefined ? next : { ...next, dataDirHeld: () => {} }, hooks);
  }
}

/**
 * Obtains a new member ID from the cluster, and only then moves the old data away. Until the cluster has responded,
 * that data may be the last copy. After a crash between the two steps, the next start repeats both.
 */
async function rejoinAndSetAside(dependencies: Dependencies): Promise<NewMember> {
  const held = holdDataDir(dependencies.config, silentLogger);
  try {
    const rejoined = await planMember(systemJoinPorts(dependencies), { isRejoining: true });
    setAside(held.paths);
    return rejoined;
  } finally {
    held.release();
  }
}

function withAdvice(error: unknown): unknown {
  if (!(error instanceof WalCorruptError)) return error;
  const advice =
    "Replace this member, or start it with --rejoin-after-loss; if it is the last one, see docs/recovery.md";
  return new DataDirError(`${error.message}. ${advice}`, { cause: error });
}

/**
 * Creates a new member's WAL and backend concurrently. Returns once the first entries are durable and the backend
 * exists.
 */
async function create(dependencies: Dependencies, hooks: StorageHooks, dataDir: HeldDataDir): Promise<OpenedFiles> {
  const { isRejoining } = classifyDataDir(dataDir.paths);
  const { founders, joined, memberId, clusterId } =
    dependencies.rejoined ?? (await planMember(systemJoinPorts(dependencies), { isRejoining }));
  const identity = { memberId, clusterId };
  beginBootstrap(dataDir.paths);
  const log = new ReplayedLog();
  if (founders.length > 0) log.entriesRecord(firstEntries(founders));
  log.hardStateRecord({ term: founders.length > 0 ? 1 : 0, vote: 0n, commit: founders.length });
  const pairId = randomBytes(pairIdBytes);
  const metadata = encodeLogMetadata({ identity, pairId });
  const parts = [
    startApply(dependencies, hooks, dataDir, identity),
    createWal(dependencies, hooks, dataDir, metadata, log),
  ] as const;
  dependencies.dataDirHeld();
  const [{ client: apply, ready }, wal] = await Promise.all(parts);
  writePairId(dataDir.paths, pairId);
  guardWal(dataDir.paths);
  noteWalDir(dataDir.paths);
  endBootstrap(dataDir.paths);
  dependencies.logger.info("bootstrapped a new member", identityFields(identity));
  return { dataDir, identity, wal, log, apply, ready, joined, logBytesMax: dataDir.logShares.logBytesMax };
}

async function createWal(
  dependencies: Dependencies,
  hooks: StorageHooks,
  dataDir: HeldDataDir,
  metadata: Uint8Array,
  log: ReplayedLog,
): Promise<Wal> {
  let written: () => void = () => {};
  const durable = new Promise<void>((resolve) => (written = resolve));
  let first = true;
  const options = walOptions(dependencies, dataDir, (token) => {
    if (first) written();
    else hooks.durable(token);
    first = false;
  });
  const wal = await Wal.create(options, metadata);
  wal.append({ batches: log.batches, hardState: log.hardState, token: 0 });
  await durable;
  return wal;
}

async function reopen(dependencies: Dependencies, hooks: StorageHooks, dataDir: HeldDataDir): Promise<OpenedFiles> {
  const { logger, config } = dependencies;
  logger.info("restarting local member from its data; --initial-cluster is ignored", { "data-dir": config.dataDir });
  checkNotMarkedLost(dataDir.paths);
  const { isQuarantined, isRemoved } = classifyDataDir(dataDir.paths);
  dependencies.dataDirHeld();
  // Check the database file in the background. The apply thread collects the result once the WAL has been read.
  if (existsSync(dataDir.paths.dbPath)) beginCheck(dataDir.paths.dbPath);
  let written: () => void = () => {};
  const onDurable = (token: number): void => {
    written();
    hooks.durable(token);
  };
  const wal = await Wal.open(walOptions(dependencies, dataDir, onDurable));
  /** Runs one WAL append that startup needs before Raft runs, and waits until it is durable. */
  const write = (append: () => void): Promise<void> =>
    new Promise((resolve) => {
      written = resolve;
      append();
    });
  if (wal.truncation !== null)
    logger.warn("truncated an unacknowledged torn write at the end of the WAL", { ...wal.truncation });
  const { identity, pairId } = decodeLogMetadata(wal.metadata);
  checkPairId(dataDir.paths, pairId);
  guardWal(dataDir.paths);
  noteWalDir(dataDir.paths);
  const log = new ReplayedLog();
  await wal.replay(log).catch(async (error: unknown) => {
    await wal.close();
    throw error;
  });
  const historyUpTo = (index: number): HistoryFile => {
    const history = new HistoryFile({ path: dataDir.paths.historyFile, walMetadata: wal.metadata, logger });
    history.load(log, index);
    return history;
  };
  const start = (): ReturnType<typeof startApply> =>
    startApply(dependencies, hooks, dataDir, identity, pendingInstallMark(dataDir, log), log);
  const { client: apply, ready } = await start().catch(async (error: unknown) => {
    if (recoveryFrom(error, config, () => isQuarantined) !== "repair") throw error;
    const history = config.divergenceCheck ? historyUpTo(log.hardState?.commit ?? 0) : undefined;
    logger.error("database is corrupt; repairing from a peer's snapshot", { error: (error as Error).message });
    const downloads = new FileDownloads({ ...dependencies, identity, snapDir: dataDir.paths.snapDir });
    const peerSnapshot = await restoreFromPeer({ ...dependencies, identity, history, downloads }, log);
    if (peerSnapshot !== null) await write(() => recordPeerSnapshot(wal, peerSnapshot));
    beginRepair(dataDir.paths, pairId);
    return start();
  });
  endRepair(dataDir.paths, pairId);
  const membership = { log, ready, learnersMax: config.maxLearners };
  try {
    verifyWalMatchesBackend(dataDir, log, ready);
    if (config.checkMembership) {
      const history = historyUpTo(ready.consistentIndex);
      await checkMembership(dependencies, { ...membership, identity, history });
      if (hasExpectedHistory(config, history) && isRemoved && !config.forceNewCluster)
        throw new MemberRemovedError("this member has been removed from its cluster");
    }
  } catch (error) {
    await apply.stop();
    await wal.close();
    throw error;
  }
  if (config.forceNewCluster) {
    // The former peers share the old identity, and their volumes could continue the old cluster.
    const needsNewIdentity = config.checkMembership && membershipAt(membership).members.length !== 1;
    const entries = forceNewCluster(membership, {
      localId: identity.memberId,
      keepsWal: config.forceNewClusterKeepWal,
      logger,
    });
    if (needsNewIdentity) await historyUpTo(ready.consistentIndex).resetIdentity();
    const work = { batches: entries === null ? [] : [entries], hardState: log.hardState, token: 0 };
    await write(() => wal.append(work));
    logger.info("forcing restart member", { ...identityFields(identity), "commit-index": log.lastIndex });
  }
  logger.info("restarted local member", {
    ...identityFields(identity),
    "commit-index": log.hardState?.commit ?? 0,
    "last-index": log.lastIndex,
    "consistent-index": ready.consistentIndex,
  });
  return { dataDir, identity, wal, log, apply, ready, joined: [], logBytesMax: dataDir.logShares.logBytesMax };
}

/**
 * Returns the WAL's snapshot mark if its snapshot file still exists, because installing that snapshot may have been
 * interrupted.
 */
function pendingInstallMark({ paths }: HeldDataDir, { mark }: ReplayedLog): InstallMark | undefined {
  return existsSync(snapshotPath(paths.snapDir, mark.index)) ? mark : undefined;
}

function startApply(
  { config, methods, logger, fatal, alarmBoard, jobs, verifies = false }: Dependencies,
  hooks: StorageHooks,
  { paths, shares }: HeldDataDir,
  { memberId, clusterId }: MemberIdentity,
  mark?: InstallMark,
  log?: ReplayedLog,
): Promise<{ client: ApplyClient; ready: ApplyReady }> {
  return ApplyClient.start(
    {
      ...applySettings(config),
      backendPath: paths.dbPath,
      overlayBytesMax: Math.min(shares.overlayBytesMax, lmdbBackendDefaults.overlayBytesMax),
      memberId,
      clusterId,
      methods,
      backendCompression: config.backendCompression,
      backendCheckIntervalMs: config.backendCheckInterval,
      snapshotDir: paths.snapDir,
      ...(mark === undefined ? {} : { mark }),
      ...(log && { earlierChanges: [...confChangesIn(log.batches, log.hardState?.commit ?? 0).values()] }),
      bootstrapDefragBytes: config.bootstrapDefragThresholdMegabytes * 2 ** 20,
      alarmBoard,
      mainTimeOrigin: performance.timeOrigin,
      samplesHeap: config.enablePprof,
      verifies,
    },
    {
      progress: hooks.progress,
      leases: hooks.leases,
      event: hooks.event,
      fatal: (message, stack) => fatal("apply failed", { error: message, stack }),
    },
    { worker: new ThreadWorker(jobs), clock: systemClock, logger },
  );
}

function walOptions(
  { config, logger, fatal }: ServerDependencies,
  { paths, logShares }: HeldDataDir,
  onDurable: (token: number) => void,
): WalOptions {
  return {
    dir: paths.walDir,
    segmentBytes: logShares.segmentBytes,
    unsafeNoFsync: config.unsafeNoFsync,
    // A direct write would still wait for the disk.
    direct: !config.unsafeNoFsync,
    onDurable,
    onFatal: (error) => fatal("failed to write WAL", { error: error.message }),
    onBuffered: (reason) =>
      logger.warn("the WAL's file system does not support direct I/O; writing through the page cache", { reason }),
  };
}

function identityFields({ memberId, clusterId }: MemberIdentity): Record<string, string> {
  return { "local-member-id": memberIdText(memberId), "cluster-id": memberIdText(clusterId) };
}
