/** The first step of startup: brings the data directory into a state that the member can open. Thread: main. */
import { existsSync } from "node:fs";
import type { Logger } from "../../platform/base/index.js";
import { adoptDataDir, type AdoptionConfig } from "../offline/adoption.js";
import { checkAccess, holdDataDir, needsBootstrap, recoverDataDir, type HeldDataDir } from "../disk/data-dir.js";
import { DataDirError } from "../disk/data-access.js";
import { checkNotMemberDir, checkNotUnfinished } from "../disk/directory-checks.js";
import { memberPaths, type DataDirs } from "../disk/member-paths.js";

type PrepareConfig = DataDirs & AdoptionConfig & { readonly forceNewClusterKeepWal?: boolean };

interface PreparedDataDir {
  readonly held: HeldDataDir;
  /** Whether the directory holds no member yet. */
  readonly isNew: boolean;
}

const noDataError = ({ dataDir }: DataDirs): DataDirError =>
  new DataDirError(
    `--force-new-cluster-keep-wal found no data in ${dataDir}. Check --data-dir, and that its volume is mounted.`,
  );

/** Locks the directory, recovers from interrupted operations, and migrates or adopts it. Throws DataDirError. */
export async function prepareDataDir(config: PrepareConfig, logger: Logger): Promise<PreparedDataDir> {
  // Run these checks before taking the lock, because locking creates the `member` directory.
  const paths = memberPaths(config.dataDir, config.walDir);
  checkAccess(paths);
  checkNotUnfinished(paths);
  checkNotMemberDir(paths);
  const needsData = config.forceNewClusterKeepWal === true;
  if (needsData && !existsSync(paths.memberDir)) throw noDataError(config);
  const held = holdDataDir(config, logger);
  try {
    await recoverDataDir(held, logger);
    await adoptDataDir(held, config, logger);
    const isNew = needsBootstrap(paths);
    if (isNew && needsData) throw noDataError(config);
    if (isNew && config.forceNewCluster)
      logger.warn("--force-new-cluster found no data; starting an empty member", { "data-dir": config.dataDir });
    return { held, isNew };
  } catch (error) {
    held.release();
    throw error;
  }
}
