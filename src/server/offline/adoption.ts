/**
 * Takes over, at startup, a data directory that etcd-ts did not write: that of an etcd member, or one that holds only a
 * database or snapshot file, or a database with an unusable WAL, and is started with --force-new-cluster.
 *
 * Thread: main, before the member runs.
 */
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { bytesText, type Logger, shellWord } from "../../platform/base/index.js";
import { BoltError, BoltFile } from "../../storage/bolt/index.js";
import type { Config } from "../../platform/config/index.js";
import { memberIdText } from "../../state/membership/index.js";
import { ProtoError } from "../../proto/index.js";
import { EtcdLogError } from "../../storage/etcd-log/index.js";
import { checkDigest, databaseBytes, hasDigest, SnapshotFileError } from "../../storage/snap/index.js";
import { planFoundingMember, initialMembers } from "../bootstrap/bootstrap.js";
import { classifyDataDir, hasOnlyDatabase } from "../disk/directory-state.js";
import { removeOwnMarkers, switchFromEtcd } from "./conversion.js";
import type { CopyProgress } from "./converted.js";
import { DataDirError } from "../disk/data-access.js";
import { lockEtcdDatabase, noteWalDir, type HeldDataDir } from "../disk/data-dir.js";
import { checkWalNotMisplaced } from "../disk/directory-checks.js";
import { keepName, retireFiles, switchFiles } from "../disk/file-switch.js";
import { directoryFlags, type DataDirs, type MemberPaths } from "../disk/member-paths.js";
import { makeMember, RestoreError } from "../disk/new-data-dir.js";
import { writeNewCluster } from "../recovery/restore.js";
import { estimatedBytes, requireSpace } from "../disk/staging-space.js";
import { boltCopyOf } from "./to-etcd.js";
import { findUnusableWal, unusableWalOf, type UnusableWal } from "./unusable-wal.js";

export type AdoptionConfig = Pick<
  Config,
  "adoptEtcdDataDir" | "discardV2Data" | "forceNewCluster" | "name" | "initialCluster" | "initialClusterToken"
> & { readonly forceNewClusterKeepWal?: boolean };

const progressIntervalMs = 5000;
/** Longest time that the copy keeps the main thread from handling a signal. */
const yieldIntervalMs = 50;

/** Errors that describe the files, not a bug. */
const inputErrors = [RestoreError, EtcdLogError, SnapshotFileError, BoltError, ProtoError];

/**
 * Adopts the directory if needed; one that etcd-ts wrote is left alone. If it throws DataDirError, etcd can still start
 * on the directory.
 */
export async function adoptDataDir(held: HeldDataDir, config: AdoptionConfig, logger: Logger): Promise<void> {
  const { paths } = held;
  const state = classifyDataDir(paths);
  const isMember = state.kind === "etcd-member";
  const unusableWal = config.forceNewCluster ? await findUnusableWal(held, logger) : null;
  if (!isMember && unusableWal === null && !(config.forceNewCluster && hasOnlyDatabase(state))) return;
  if (!isMember && !state.hasOwnWal) checkWalNotMisplaced(paths);
  if (!config.adoptEtcdDataDir && state.database === "bbolt") throw adoptionDisabled(paths, isMember);
  try {
    if (!isMember) return await adoptDatabase(paths, config, logger, unusableWal);
    await adoptMember(held, config, logger).catch((error: unknown) => {
      if (!config.forceNewCluster) throw error;
      return adoptDatabase(paths, config, logger, unusableWalOf(error));
    });
  } catch (error) {
    if (!inputErrors.some((kind) => error instanceof kind)) throw error;
    throw new DataDirError(`cannot adopt ${paths.dataDir}: ${(error as Error).message}. Its data is unchanged.`, {
      cause: error,
    });
  }
}

function adoptionDisabled(paths: MemberPaths, isMember: boolean): DataDirError {
  const command = isMember
    ? `etcdutl convert ${directoryFlags(paths)}`
    : `etcdutl snapshot restore ${shellWord(paths.dbPath)} --data-dir NEW`;
  return new DataDirError(
    `${paths.dataDir} holds data in etcd's format, and --adopt-etcd-data-dir is false. Remove that flag, or run ` +
      `"${command}" (docs/migrate.md). Nothing was changed.`,
  );
}

async function adoptMember(held: HeldDataDir, config: AdoptionConfig, logger: Logger): Promise<void> {
  const { paths } = held;
  logger.info("adopting the data directory of an etcd member", { "data-dir": paths.dataDir, "wal-dir": paths.walDir });
  const startMs = performance.now();
  const adopted = await switchFromEtcd(held, loggedProgress(logger), config);
  if (adopted.torn !== null)
    logger.warn("ignored an unacknowledged torn write at the end of etcd's WAL", { ...adopted.torn });
  if (adopted.discardedV2Data !== undefined) logger.warn("discarded the v2 store", { found: adopted.discardedV2Data });
  if (adopted.endsTenants) logger.warn("dropped tenant settings, which etcd did not enforce");
  logger.warn("adopted the data directory of an etcd member; etcd no longer starts on it", {
    "local-member-id": memberIdText(adopted.memberId),
    "cluster-id": memberIdText(adopted.clusterId),
    "cluster-version": adopted.clusterVersion,
    took: `${((performance.now() - startMs) / 1000).toFixed(1)}s`,
    "original-files": keptDirectories(paths, adopted.keptAs),
    rollback:
      `stop this member and run "etcdutl convert --to etcd ${directoryFlags(paths)}". Do not move the original files ` +
      "back: they lack later writes. Before you return to etcd 3.6 or older, see docs/migrate.md",
  });
}

/** Builds a new one-member cluster from the database file, as `snapshot restore` would. */
async function adoptDatabase(
  paths: MemberPaths,
  config: AdoptionConfig,
  logger: Logger,
  wal: UnusableWal | null,
): Promise<void> {
  if (wal?.isBehind === false && config.forceNewClusterKeepWal === true) {
    throw new DataDirError(
      `cannot keep the WAL: ${wal.reason}. To start from the database alone, without the writes that are only in the ` +
        "WAL, omit --force-new-cluster-keep-wal (docs/recovery.md). Nothing was changed.",
    );
  }
  const { self } = initialMembers(config);
  const identity = planFoundingMember([self], self);
  const progress = loggedProgress(logger);
  logger.warn("starting a new cluster from a database without its WAL", {
    path: paths.dbPath,
    reason: wal?.reason ?? "there is no WAL",
  });
  const lock = lockEtcdDatabase(paths);
  try {
    const [keptAs, othersKeptAs] = [keepName("database"), keepName("files")];
    const revision = await switchFiles(paths, keptAs, async (staging) => {
      const path = await boltFileOf(paths, staging, progress);
      const fileBytes = databaseBytes(path);
      const file = BoltFile.open(path, fileBytes);
      const copying = {
        ...progress,
        bumpRevision: 0,
        onProgress: (done: number) => progress.onProgress(done, fileBytes),
      };
      let lastRevision: number;
      try {
        requireSpace(staging, estimatedBytes(file, staging));
        lastRevision = await makeMember(staging, (held) =>
          writeNewCluster(held, { file, fileBytes }, identity, copying),
        );
      } finally {
        file.close();
      }
      // The new files have the same names as those of a previous member. Retire these only now that nothing can fail.
      retireFiles(paths, othersKeptAs);
      removeOwnMarkers(paths);
      return lastRevision;
    });
    noteWalDir(paths);
    logger.warn("built a new member from the database", {
      revision,
      lacks:
        wal?.isBehind === true
          ? `writes after revision ${revision}, if the member made any; the WAL had none`
          : `all writes after revision ${revision}, including acknowledged ones that were only in the WAL`,
      "original-database": join(paths.snapDir, keptAs, "db"),
      ...(wal !== null && { "original-wal": join(paths.walDir, othersKeptAs) }),
    });
  } finally {
    lock.release();
  }
}

/** Returns the path of a verified bbolt file with the database's content. */
async function boltFileOf(paths: MemberPaths, staging: DataDirs, progress: CopyProgress): Promise<string> {
  if (classifyDataDir(paths).database !== "bbolt") {
    requireSpace(staging, databaseBytes(paths.dbPath));
    return boltCopyOf(paths.dbPath, staging.dataDir, progress.onProgress);
  }
  if (hasDigest(paths.dbPath)) checkDigest(paths.dbPath);
  return paths.dbPath;
}

function keptDirectories({ snapDir, walDir }: MemberPaths, keptAs: string): readonly string[] {
  return [join(snapDir, keptAs), join(walDir, keptAs)];
}

function loggedProgress(logger: Logger): CopyProgress {
  let loggedAt = performance.now();
  let yieldedAt = loggedAt;
  return {
    onProgress: (bytes, total) => {
      if (performance.now() - loggedAt < progressIntervalMs) return;
      loggedAt = performance.now();
      logger.info("converting the database", { done: bytesText(bytes), total: bytesText(total) });
    },
    turn: () => {
      if (performance.now() - yieldedAt < yieldIntervalMs) return undefined;
      yieldedAt = performance.now();
      return nextTurn();
    },
  };
}
