/**
 * Locks a data directory, recovers it from interrupted operations, and maintains its marker files. member-paths.ts has
 * the layout. A directory that holds any data is never bootstrapped over.
 */
import { existsSync, readFileSync, renameSync, rmSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { readWritten, removeDurably, syncPath, writeDurably, type Logger } from "../../platform/base/index.js";
import { DirLock } from "../../platform/native/index.js";
import {
  emptyEnvironment,
  environmentLockPath,
  volumeSpaceSync,
  volumeShares,
  type VolumeShares,
} from "../../storage/backend/index.js";
import { Wal } from "../../storage/wal/index.js";
import { DataDirError, filesIn, LogLossError, checkPathsUsable, type PathsToCheck } from "./data-access.js";
import {
  hasUnusedEtcdDatabase,
  checkDataDirComplete,
  checkWalNotMisplaced,
  checkNotUnfinished,
} from "./directory-checks.js";
import { inheritOwner, makeDirDurably } from "./directories.js";
import { classifyDataDir } from "./directory-state.js";
import { finishSwitch } from "./file-switch.js";
import { migrateLegacyLayout } from "./legacy-layout.js";
import { locateDatabase, memberPaths, type DataDirs, type MemberPaths } from "./member-paths.js";
import { syncInheritedFiles } from "./sync-inherited.js";

/** A data directory that this process has locked. The locks are released at the latest when the process exits. */
export interface HeldDataDir {
  readonly paths: MemberPaths;
  /** The space budgets for the database's volume and for the WAL's volume. */
  readonly shares: VolumeShares;
  readonly logShares: VolumeShares;
  release(): void;
}

/** Creates or checks the directories and locks them. Throws `DataDirError`. */
export function holdDataDir({ dataDir, walDir }: DataDirs, logger: Logger): HeldDataDir {
  const paths = memberPaths(dataDir, walDir);
  checkAccess(paths);
  makePrivateDir(dataDir, logger);
  makePrivateDir(paths.memberDir, logger);
  const locks: DirLock[] = [];
  const release = (): void => locks.forEach((held) => held.release());
  try {
    locks.push(lock(paths.lockFile, dataDir));
    if (paths.isWalExternal) {
      makePrivateDir(walDir, logger);
      locks.push(lock(join(walDir, "lock"), walDir));
    }
    const shares = volumeShares(volumeSpaceSync(paths.memberDir).volumeBytes);
    const logShares = paths.isWalExternal ? volumeShares(volumeSpaceSync(walDir).volumeBytes) : shares;
    return { paths, shares, logShares, release };
  } catch (error) {
    release();
    throw error;
  }
}

/** Locks the database file as a running etcd does. Throws DataDirError if an etcd has it open. */
export function lockEtcdDatabase({ dbPath, dataDir }: MemberPaths): DirLock {
  return lock(dbPath, dataDir);
}

/** Throws DataDirError if this process could not use the directories. Changes nothing. */
export function checkAccess(paths: MemberPaths): void {
  checkPathsUsable(writablePaths(paths));
}

/** Returns every path that a member opens for writing, now or later. */
function writablePaths(paths: MemberPaths): PathsToCheck {
  const { dataDir, memberDir, snapDir, walDir, dbPath } = paths;
  return {
    dirs: [dataDir, memberDir, walDir, snapDir],
    files: () => [
      paths.lockFile,
      paths.bootstrapMark,
      paths.repairMark,
      join(walDir, "lock"),
      ...filesIn(walDir, /\.(seg|stale|tmp)$/),
      locateDatabase(paths).dbPath,
      environmentLockPath(dbPath),
      paths.pairFile,
    ],
  };
}

/** Cleans up after interrupted tools and failed starts of etcd, and migrates the old layout. Throws DataDirError. */
export async function recoverDataDir({ paths }: HeldDataDir, logger: Logger): Promise<void> {
  checkNotUnfinished(paths);
  await syncInheritedFiles(paths);
  finishSwitch(paths);
  if (hasUnusedEtcdDatabase(paths)) {
    lockEtcdDatabase(paths).release();
    rmSync(paths.dbPath);
    logger.info("removed the empty database that a failed start of etcd left", { path: paths.dbPath });
  }
  migrateLegacyLayout(paths, logger);
}

/**
 * Returns true if a new member must be bootstrapped here, false if there is one to restart. Discards an interrupted
 * bootstrap. Throws DataDirError for anything else.
 */
export function needsBootstrap(paths: MemberPaths): boolean {
  const { kind } = classifyDataDir(paths);
  if (kind === "bootstrapping") {
    checkBootstrapWalDir(paths);
    for (const path of [paths.dbPath, paths.keyIndexFile, paths.historyFile]) rmSync(path, { force: true });
    removeWal(paths);
    // The mark is rewritten next, and this WAL must not return next to an incomplete one.
    if (existsSync(paths.walDir)) syncPath(paths.walDir);
    return true;
  }
  if (kind === "empty") {
    checkWalNotMisplaced(paths);
    removeWal(paths);
    return true;
  }
  if (kind !== "repairing") checkDataDirComplete(paths);
  return false;
}

/** Length of a pair ID. */
export const pairIdBytes = 16;

/** Records, next to the database, the pair ID of the WAL that it belongs to. */
export function writePairId(paths: MemberPaths, id: Uint8Array): void {
  writeDurably(paths.pairFile, Buffer.from(id).toString("hex"));
}

/**
 * Throws `DataDirError` if the WAL and the database belong to different members. No other check would detect this:
 * their indexes may be consistent, and all members started with default flags have the same member ID.
 */
export function checkPairId(paths: MemberPaths, id: Uint8Array): void {
  const path = readWritten(paths.repairMark) === "" ? paths.pairFile : paths.repairMark;
  const expected = Buffer.from(id).toString("hex");
  const found = existsSync(path) ? readFileSync(path, "latin1").trim() : null;
  if (found === expected) return;
  if (found === null || isCorruptPairId({ found, expected })) {
    throw new DataDirError(
      `${path} is ${found === null ? "missing" : "corrupt"}, so the WAL in ${paths.walDir} cannot be matched with the database. ` +
        `Put the file back. If you are sure that both are this member's, recreate it with "echo ${expected} > ${path}". ` +
        "Nothing was changed.",
    );
  }
  throw new DataDirError(
    `the WAL in ${paths.walDir} and the database ${paths.dbPath} belong to different members: ` +
      `${path} does not name this WAL. Check --data-dir and --wal-dir. Nothing was changed.`,
  );
}

/** IDs are random, so the chance that another member's has three quarters of the same digits is below 2^-70. */
function isCorruptPairId({ found, expected }: { found: string; expected: string }): boolean {
  if (found.length !== expected.length || /[^\da-f]/.test(found)) return true;
  return expected.split("").filter((digit, i) => digit === found[i]).length >= 0.75 * expected.length;
}

/** Creates the WAL guard file (`MemberPaths.walGuard`) if it is missing. */
export function guardWal({ walGuard }: MemberPaths): void {
  if (!existsSync(walGuard)) writeDurably(walGuard, "");
}

/** Records where the WAL is, if that has changed. */
export function noteWalDir({ walDir, walDirNote, isWalExternal }: MemberPaths): void {
  if (!isWalExternal) return removeDurably(walDirNote);
  if (readWritten(walDirNote) === resolve(walDir)) return;
  writeDurably(walDirNote, resolve(walDir));
  inheritOwner(walDirNote);
}

/** Marks the start of a bootstrap, so that an interrupted one can be distinguished from a member that lost files. */
export function beginBootstrap(paths: MemberPaths): void {
  writeDurably(paths.bootstrapMark, resolve(paths.walDir));
  // Created now, because the WAL and the database are then written concurrently.
  makeDirDurably(paths.snapDir);
}

/** Commits the bootstrap: from now on both the database and the WAL must exist. */
export function endBootstrap(paths: MemberPaths): void {
  syncPath(paths.memberDir);
  // Clear the WAL's path first, or a crash would let the next start delete the new WAL as the previous member's.
  if (existsSync(paths.rejoinMark)) writeDurably(paths.rejoinMark, "");
  removeDurably(paths.bootstrapMark);
  removeDurably(paths.rejoinMark);
}

/** Records permanently that the WAL has lost entries. */
export function markLost(paths: MemberPaths): void {
  writeDurably(paths.lostMark, "");
}

/** Throws LogLossError if `markLost` was ever called. */
export function checkNotMarkedLost(paths: MemberPaths): void {
  if (!classifyDataDir(paths).isLost) return;
  throw new LogLossError(
    `the WAL in ${paths.walDir} has lost entries that this member had acknowledged, so it must not vote again. ` +
      "Replace this member (docs/operation.md), or start it with --rejoin-after-loss. Nothing was changed.",
  );
}

/**
 * Moves the member's data aside to make way for a new member, which must join the existing cluster instead of founding
 * one. If this is interrupted before the rename, the next start repeats it. After the rename, only an external WAL
 * remains to be removed. Deletes that WAL and any data that was set aside earlier, so the cluster must have accepted the
 * new member first.
 */
export function setAside(paths: MemberPaths): void {
  const { memberDir, asideDir } = paths;
  rmSync(asideDir, { recursive: true, force: true });
  writeDurably(paths.rejoinMark, resolve(paths.walDir));
  renameSync(memberDir, asideDir);
  syncPath(dirname(memberDir));
  removeWal(paths);
}

/**
 * Starts a repair: replaces a corrupt database with an empty one, into which a peer's snapshot is then installed. `id`
 * is the WAL's pair ID.
 */
export function beginRepair(paths: MemberPaths, id: Uint8Array): void {
  writeDurably(paths.repairMark, Buffer.from(id).toString("hex"));
  rmSync(paths.keyIndexFile, { force: true });
  emptyEnvironment(paths.dbPath);
}

/** Ends a repair, if one was in progress. */
export function endRepair(paths: MemberPaths, id: Uint8Array): void {
  if (!existsSync(paths.repairMark)) return;
  writePairId(paths, id);
  removeDurably(paths.repairMark);
}

/** Removes etcd-ts's WAL segments, including preallocated ones, and the guard file. */
export function removeWal({ walDir, walGuard }: MemberPaths): void {
  Wal.removeAll(walDir);
  rmSync(walGuard, { force: true });
}

function lock(path: string, dir: string): DirLock {
  const isNew = !existsSync(path);
  const held = DirLock.acquire(path);
  if (isNew) inheritOwner(path);
  if (held.held) return held;
  throw new DataDirError(
    `${dir} is in use by another process (it holds the lock ${path}). Stop that process first, or choose another --data-dir.`,
  );
}

/**
 * Throws `DataDirError` unless the WAL directory is the one that the interrupted bootstrap used. A different directory
 * may hold another member's WAL, which must not be discarded.
 */
function checkBootstrapWalDir(paths: MemberPaths): void {
  const bootstrapWalDir = readWritten(paths.bootstrapMark);
  if (bootstrapWalDir === resolve(paths.walDir)) return;
  // A bootstrap that did not complete its mark has not created a WAL.
  if (bootstrapWalDir === "" && !(paths.isWalExternal && Wal.exists(paths.walDir))) return;
  throw new DataDirError(
    `the first start in ${paths.memberDir} was interrupted, and its WAL directory was ${bootstrapWalDir || "another one"}, not ${paths.walDir}: ` +
      `start with that --wal-dir, or remove ${paths.memberDir}, which holds no data yet. Nothing was changed.`,
  );
}

function makePrivateDir(path: string, logger: Logger): void {
  if (!existsSync(path)) return makeDirDurably(path);
  const { mode } = statSync(path);
  if ((mode & 0o777) === 0o700) return;
  logger.warn("check file permission", {
    error: `directory "${path}" exist, but the permission is "${modeText(mode)}". The recommended permission is "-rwx------" to prevent possible unprivileged access to the data`,
  });
}

/** Formats a directory's mode as `ls` and etcd do. */
function modeText(mode: number): string {
  return `d${Array.from("rwxrwxrwx", (letter, i) => ((mode & (0o400 >> i)) === 0 ? "-" : letter)).join("")}`;
}
