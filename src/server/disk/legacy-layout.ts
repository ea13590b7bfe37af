/**
 * Migrates a data directory whose database is in `member/db/data.mdb`, as earlier builds wrote it, to `member/snap/db`.
 * The file formats are the same. One rename commits the migration; the steps before and after it can be repeated.
 */
import { existsSync, lstatSync, readdirSync, renameSync, rmdirSync, rmSync, statSync } from "node:fs";
import { linkOrCopy, syncPath, type Logger, shellWord } from "../../platform/base/index.js";
import { DataDirError, filesIn } from "./data-access.js";
import { makeSubdirectory } from "./directories.js";
import { locateDatabase, type MemberPaths } from "./member-paths.js";

/**
 * Migrates the directory if it has the old layout. The caller must hold the directory's lock. Throws `DataDirError`.
 */
export function migrateLegacyLayout(paths: MemberPaths, logger: Logger): void {
  const legacy = locateDatabase(paths);
  if (legacy !== paths) {
    checkLegacyNotOverwritten(paths);
    moveDatabase(legacy, paths);
    logger.info("moved the database to etcd's location", { from: legacy.dbPath, to: paths.dbPath });
  }
  for (const suffix of ["", ".making", ".rebuild", ".rebuild.making"]) removeLegacyDir(paths.legacyDbDir + suffix);
}

/** Removes a directory of the old layout, but keeps any files that etcd-ts did not write. */
function removeLegacyDir(directory: string): void {
  if (lstatSync(directory, { throwIfNoEntry: false })?.isDirectory() !== true) return;
  for (const path of filesIn(directory, /^((data|lock)\.mdb|pair|key-index(\.new)?)$/)) rmSync(path);
  if (readdirSync(directory).length === 0) rmdirSync(directory);
}

function moveDatabase(legacy: MemberPaths, paths: MemberPaths): void {
  makeSubdirectory(paths.snapDir);
  if (statSync(paths.legacyDbDir).dev !== statSync(paths.snapDir).dev) {
    throw new DataDirError(
      `the database must move from ${paths.legacyDbDir} to ${paths.snapDir}, which is on another file system. Move ` +
        `${legacy.dbPath} to ${paths.dbPath} and ${legacy.pairFile} to ${paths.pairFile} yourself. Nothing was changed.`,
    );
  }
  // The old layout stays complete until the commit.
  for (const file of ["pairFile", "keyIndexFile"] as const) {
    rmSync(paths[file], { force: true });
    if (existsSync(legacy[file])) linkOrCopy(legacy[file], paths[file]);
  }
  syncPath(paths.snapDir);
  renameSync(legacy.dbPath, paths.dbPath);
  syncPath(paths.snapDir);
  syncPath(paths.legacyDbDir);
}

/**
 * Throws `DataDirError` if etcd has run on a directory in the old layout. etcd found no database there, so it deleted
 * the WAL and created an empty store. That store must not be mistaken for the member's data.
 */
export function checkLegacyNotOverwritten(paths: MemberPaths): void {
  const legacy = locateDatabase(paths);
  if (legacy === paths || !existsSync(paths.dbPath)) return;
  throw new DataDirError(
    `${paths.dataDir} has two databases. etcd was started on this etcd-ts directory and created ${paths.dbPath}, ` +
      `which does not hold the member's data; normally it also deleted the WAL. The data survives in ${legacy.dbPath}. ` +
      "If the rest of the cluster is healthy, replace this member. Otherwise run " +
      `"etcdutl snapshot restore ${shellWord(legacy.dbPath)} --skip-hash-check --data-dir NEW" with the member's --name, ` +
      "--initial-cluster and --initial-advertise-peer-urls, and start on NEW (docs/recovery.md). Nothing was changed.",
  );
}
