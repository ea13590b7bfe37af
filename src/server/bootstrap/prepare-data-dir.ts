/** The first step of startup: brings the data directory into a state that the member can open. Thread: main. */
import { existsSync } from "node:fs";
import type { Logger } from "../../platform/base/index.js";
import { adoptDataDir, type AdoptionConfig } from "../offline/adoption.js";
import { checkAccess, holdDataDir, needsBootstrap, recoverDataDir, type HeldDataDir } from "../disk/data-dir.js";
import { DataDirError } from "../disk/data-access.js";
import { checkNotMemberDir, checkNotUnfinished } from "../disk/directory-checks.js";
import { memberPaths, type DataDirs } from "../disk/member-paths.js";

/** `isNew` says that the directory holds no member yet. */
type PreparedDataDir = { readonly held: HeldDataDir; readonly isNew: boolean };

/** Locks the directory, recovers from interrupted operations, and migrates or adopts it. Throws DataDirError. */
export async function prepareDataDir(config: DataDirs & AdoptionConfig, logger: Logger): Promise<PreparedDataDir> {
  // Run these checks before taking the lock, because locking creates the `member` directory.
  const paths = memberPaths(config.dataDir, config.walDir);
  checkAccess(paths);
  checkNotUnfinished(paths);
  checkNotMemberDir(paths);
  const needsData = config.forceNewClusterKeepWal === true;
  const noData = `--force-new-cluster-keep-wal found no data in ${config.dataDir}. Check --data-dir, and that its volume is mounted.`;
  if (needsData && !existsSync(paths.memberDir)) throw new DataDirError(noData);
  const held = holdDataDir(config, logger);
  try {
    await recoverDataDir(held, logger);
    await adoptDataDir(held, config, logger);
    const isNew = needsBootstrap(paths);
    if (isNew && needsData) throw new DataDirError(noData);
    if (isNew && config.forceNewCluster)
      logger.warn("--force-new-cluster found no data; starting an empty member", { "data-dir": config.dataDir });
    return { held, isNew };
  } catch (error) {
    held.release();
    throw error;
  }
}
