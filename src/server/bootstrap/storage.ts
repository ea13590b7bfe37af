/**
 * Opens a member's storage (data directory, WAL and the apply thread's backend), or creates it for a new member.
 *
 * Thread: main, at startup.
 */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { readWritten, removeDurably, silentLogger, writeDurably, type EntryBatch } from "../../platform/base/index.js";
import type { JobPool } from "../../jobs/index.js";
import { confChangesIn, memberIdText } from "../../state/membership/index.js";
import { beginCheck, lmdbBackendDefaults } from "../../storage/backend/index.js";
import { snapshotPath } from "../../storage/snap/index.js";
import { Wal, WalCorruptError, type WalOptions } from "../../storage/wal/index.js";
import { classifyDataDir } from "../disk/directory-state.js";
import { ApplyClient, type ApplyReady } from "../requests/apply-client.js";
import { encodeLogMetadata, ReplayedLog, type MemberIdentity, type NewMember } from "./bootstrap.js";
import { DataDirError } from "../disk/data-access.js";
import { HistoryFile } from "../divergence/history-file.js";
import { memberPaths } from "../disk/member-paths.js";
import { replayMemberWal } from "../offline/stopped-member.js";
import { verifyWalMatchesBackend } from "../recovery/wal-backend-check.js";
import { advertisedBy } from "./start-facts.js";
import { Start } from "./start.js";
import { recoveryFrom } from "../recovery/recovery-policy.js";
import { configuredPeers, restoreFromPeer } from "../recovery/repair.js";
import { fileDownloads, systemJoinPorts } from "../recovery/system-ports.js";
import { prepareDataDir } from "./prepare-data-dir.js";
import {
  beginBootstrap,
  beginRepair,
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
import type { MemberStorage, StorageHooks } from "../member/ports.js";
import type { ServerDependencies } from "../member/server-dependencies.js";

/** The dependencies needed to open a member's storage. */
type Dependencies = ServerDependencies & { readonly jobs: JobPool; readonly start: Start };

type OpenedFiles = Pick<
  MemberStorage,
  "identity" | "wal" | "log" | "apply" | "ready" | "history" | "joined" | "departed"
>;
type OpenedStorage = OpenedFiles & Pick<MemberStorage, "isNew" | "start"> & { readonly dataDir: HeldDataDir };

/**
 * Opens or creates the member's storage. Throws `DataDirError`, `WalCorruptError`, `BootstrapError`, or an error from
 * the backend.
 */
export async function openStorage(given: Omit<Dependencies, "start">, hooks: StorageHooks): Promise<OpenedStorage> {
  const { config, logger } = given;
  const start = new Start(systemJoinPorts(given));
  const dependencies = { ...given, start };
  // A second round creates the member that takes the place of the directory's contents.
  for (let successor: NewMember | undefined; ;) {
    let dataDir: HeldDataDir | undefined;
    try {
      const { held, isNew } = await prepareDataDir(config, logger);
      dataDir = held;
      const opened = await (isNew ? create(dependencies, hooks, held, successor) : reopen(dependencies, hooks, held));
      if ("wal" in opened) return { ...opened, isNew, start, dataDir };
      successor = opened;
      held.release();
    } catch (error) {
      dataDir?.release();
      const isQuarantined = (): boolean => classifyDataDir(memberPaths(config.dataDir, config.walDir)).isQuarantined;
      if (recoveryFrom(error, config, isQuarantined) !== "rejoin") throw withAdvice(error);
      logger.error("the WAL has lost entries; this member will rejoin the cluster as a new member", {
        error: (error as Error).message,
      });
      successor = await replaceLost(dependencies);
    }
    if (dataDir !== undefined) dependencies.dataDirHeld = () => {};
  }
}

/**
 * Obtains a new member ID from the cluster, and only then moves the old data away. Until the cluster has responded,
 * that data may be the last copy.
 */
async function replaceLost({ config, start }: Dependencies): Promise<NewMember> {
  const held = holdDataDir(config, silentLogger);
  try {
    const options = { path: held.paths.historyFile, walMetadata: new Uint8Array(0), logger: silentLogger };
    const successor = await start.withoutData({ kind: "lost", memberId: new HistoryFile(options).writerId() });
    setAside(held.paths);
    return successor;
  } finally {
    held.release();
  }
}

/** Returns the content of `MemberPaths.forcedMark`. A copy at another address does not match it. */
const forcedMarkOf = ({ config }: Dependencies, pairId: Uint8Array): string =>
  `${Buffer.from(pairId).toString("hex")} ${advertisedBy(config)}`;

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
async function create(
  dependencies: Dependencies,
  hooks: StorageHooks,
  dataDir: HeldDataDir,
  successor: NewMember | undefined,
): Promise<OpenedFiles> {
  const { config, logger, start } = dependencies;
  const { paths } = dataDir;
  const { isRejoining } = classifyDataDir(paths);
  const member = successor ?? (await start.withoutData({ kind: "empty", isRejoining }));
  const { founders, joined, memberId, clusterId } = member;
  const identity = { memberId, clusterId };
  beginBootstrap(paths);
  const log = ReplayedLog.initial(founders);
  const pairId = randomBytes(pairIdBytes);
  const walMetadata = encodeLogMetadata({ identity, pairId });
  const createWal = async (): Promise<Wal> => {
    const wal = await Wal.create(walOptions(dependencies, hooks, dataDir), walMetadata);
    await wal.write((token) => wal.append({ batches: log.batches, hardState: log.hardState, token }));
    return wal;
  };
  const parts = [startApply(dependencies, hooks, dataDir, identity), createWal()] as const;
  dependencies.dataDirHeld();
  const [{ client: apply, ready }, wal] = await Promise.all(parts);
  writePairId(paths, pairId);
  guardWal(paths);
  noteWalDir(paths);
  if (config.forceNewCluster) writeDurably(paths.forcedMark, forcedMarkOf(dependencies, pairId));
  endBootstrap(paths);
  const history = new HistoryFile({ path: paths.historyFile, walMetadata, logger }).load(log, ready.consistentIndex);
  start.created(member, history);
  logger.info("bootstrapped a new member", identityFields(identity));
  return { identity, wal, log, apply, ready, history, joined };
}

/** Opens a member's data. If a new member is to take its place, removes the data instead, and returns that member. */
async function reopen(
  dependencies: Dependencies,
  hooks: StorageHooks,
  dataDir: HeldDataDir,
): Promise<OpenedFiles | NewMember> {
  const { logger, config, start } = dependencies;
  const { paths } = dataDir;
  logger.info("restarting local member from its data; --initial-cluster is ignored", { "data-dir": config.dataDir });
  checkNotMarkedLost(paths);
  const { isQuarantined, isRemoved } = classifyDataDir(paths);
  dependencies.dataDirHeld();
  // Check the database file in the background. The apply thread collects the result once the WAL has been read.
  if (existsSync(paths.dbPath)) beginCheck(paths.dbPath);
  const wal = await Wal.open(walOptions(dependencies, hooks, dataDir));
  if (wal.truncation !== null)
    logger.warn("truncated an unacknowledged torn write at the end of the WAL", { ...wal.truncation });
  const { identity, pairId, log } = await replayMemberWal(paths, wal);
  guardWal(paths);
  noteWalDir(paths);
  const historyUpTo = (index: number): HistoryFile =>
    new HistoryFile({ path: paths.historyFile, walMetadata: wal.metadata, logger }).load(log, index);
  const open = (): ReturnType<typeof startApply> => startApply(dependencies, hooks, dataDir, identity, log);
  const { client: apply, ready } = await open().catch(async (error: unknown) => {
    if (recoveryFrom(error, config, () => isQuarantined) !== "repair") throw error;
    const history = config.divergenceCheck ? historyUpTo(log.hardState?.commit ?? 0) : undefined;
    logger.error("database is corrupt; repairing from a peer's snapshot", { error: (error as Error).message });
    const downloads = fileDownloads({ ...dependencies, identity, snapDir: paths.snapDir });
    await restoreFromPeer({ ...dependencies, identity, history, downloads }, log, wal);
    beginRepair(paths, pairId);
    return open();
  });
  endRepair(paths, pairId);
  const close = (): Promise<void> => apply.stop().then(() => wal.close());
  const forcedMark = forcedMarkOf(dependencies, pairId);
  const wasForced = readWritten(paths.forcedMark) === forcedMark;
  const force = async (batches: readonly EntryBatch[]): Promise<void> => {
    await wal.write((token) => wal.append({ batches, hardState: log.hardState, token }));
    // With this flag, the operator declares this member's data to be the cluster's.
    removeDurably(paths.quarantineMark);
    writeDurably(paths.forcedMark, forcedMark);
    logger.info("forcing restart member", { ...identityFields(identity), "commit-index": log.lastIndex });
  };
  try {
    verifyWalMatchesBackend(dataDir, log, ready);
    const isDismissed = isRemoved && !isQuarantined && configuredPeers(config).length > 0;
    const history = historyUpTo(ready.consistentIndex);
    const data = { ...identity, history, wasForced, isDismissed };
    const outcome = await start.withData({ log, ready, learnersMax: config.maxLearners }, data, force);
    if (!("replaces" in outcome)) {
      const hint = `remove the flag from the settings; to force a new cluster again, first delete ${paths.forcedMark}`;
      if (!config.forceNewCluster) removeDurably(paths.forcedMark);
      else if (wasForced) logger.warn("ignoring --force-new-cluster, which has already been applied", { hint });
      logger.info("restarted local member", {
        ...identityFields(identity),
        "commit-index": log.hardState?.commit ?? 0,
        "last-index": log.lastIndex,
        "consistent-index": ready.consistentIndex,
      });
      return { identity, wal, log, apply, ready, history, ...outcome };
    }
    logger.warn("this member joins under a new ID, in place of the one in its data", identityFields(identity));
    // Blank data holds nothing, and must not replace data that was set aside earlier.
    const discard = outcome.replaces === "blank" ? beginBootstrap : setAside;
    return close().then(() => {
      discard(paths);
      return outcome;
    });
  } catch (error) {
    await close();
    throw error;
  }
}

function startApply(
  { config, methods, logger, fatal, alarmBoard, jobs, verifies = false }: Dependencies,
  hooks: StorageHooks,
  { paths, shares }: HeldDataDir,
  { memberId, clusterId }: MemberIdentity,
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
      // If the file of the last snapshot still exists, its installation may have been interrupted.
      ...(log && existsSync(snapshotPath(paths.snapDir, log.mark.index)) && { mark: log.mark }),
      ...(log && { earlierChanges: [...confChangesIn(log.batches, log.hardState?.commit ?? 0).values()] }),
      bootstrapDefragBytes: config.bootstrapDefragThresholdMegabytes * 2 ** 20,
      alarmBoard,
      mainTimeOrigin: performance.timeOrigin,
      samplesHeap: config.enablePprof,
      verifies,
    },
    { ...hooks, fatal: (message, stack) => fatal("apply failed", { error: message, stack }) },
    { worker: new ThreadWorker(jobs), clock: systemClock, logger },
  );
}

function walOptions(
  { config, logger, fatal }: ServerDependencies,
  hooks: StorageHooks,
  { paths, logShares }: HeldDataDir,
): WalOptions {
  return {
    dir: paths.walDir,
    segmentBytes: logShares.segmentBytes,
    unsafeNoFsync: config.unsafeNoFsync,
    // A direct write would still wait for the disk.
    direct: !config.unsafeNoFsync,
    onDurable: (token) => hooks.durable(token),
    onFatal: (error) => fatal("failed to write WAL", { error: error.message }),
    onBuffered: (reason) =>
      logger.warn("the WAL's file system does not support direct I/O; writing through the page cache", { reason }),
  };
}

function identityFields({ memberId, clusterId }: MemberIdentity): Record<string, string> {
  return { "local-member-id": memberIdText(memberId), "cluster-id": memberIdText(clusterId) };
}
