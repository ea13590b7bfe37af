/**
 * Replaces a member's database and WAL atomically. Restore, adoption and conversion all use it.
 *
 * `member/snap/db` decides who owns a data directory: etcd starts only on a bbolt file, etcd-ts only on an LMDB file,
 * and their WAL segments have different names, so both sets can be present at once. The steps are:
 *
 *   1. Build the new files in a staging subdirectory of the snap and WAL directories.
 *   2. Write `member/switch`, which lists the files to add and to retire.
 *   3. Move the new files into place, except the database, and link or copy the old database into the keep directory.
 *   4. Rename the new database over the old one. This commits the switch.
 *   5. Move the retired files to the keep directory; remove `member/switch`, then the staging directories.
 *
 * After a crash the owner can start at once, even if it is etcd, which knows nothing of the marker. `finishSwitch`
 * undoes step 3 or completes step 5. Files move only within their own directory tree, because the snap and WAL
 * directories may be mount points or symbolic links. The caller holds the data directory's lock.
 */
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { assert, keepOwner, linkOrCopy, removeDurably, syncPath, writeDurably } from "../../platform/base/index.js";
import { environmentLockPath } from "../../storage/backend/index.js";
import { DataDirError, filesIn } from "./data-access.js";
import { makeSubdirectory } from "./directories.js";
import { memberPaths, type DataDirs, type MemberPaths } from "./member-paths.js";

const dirKeys = ["snapDir", "walDir"] as const;
type DirKey = (typeof dirKeys)[number];
/** File names in each of the two directories. */
type FileNames = Readonly<Record<DirKey, readonly string[]>>;

/** Files of etcd or etcd-ts that a switch moves. Anything else in the two directories stays where it is. */
const memberFiles: Readonly<Record<DirKey, RegExp>> = {
  snapDir: /^db(-lock|\.pair|\.key-index|\.unverified)$|\.snap(\.db)?$/,
  walDir: /\.(wal|seg|seg\.stale)$|^(\d+|.*\.seg)\.tmp$/,
};
const stagingPrefix = ".staging-";

/** Content of `member/switch`. */
interface SwitchPlan {
  /** Name of the staging subdirectories. */
  readonly staging: string;
  /** Name of the subdirectories that receive the old files; null if there are none. */
  readonly keepAs: string | null;
  /** The WAL directory's path. Used only in error messages, because a container may mount it elsewhere. */
  readonly walDir: string;
  readonly added: FileNames;
  readonly retired: FileNames;
}

/** Returns a name for the subdirectories that keep the files of `owner`, for example `original-etcd-20261226T101500.123Z`. */
export function keepName(owner: string): string {
  return `original-${owner}-${new Date().toISOString().replaceAll(/[-:]/g, "")}`;
}

/**
 * Calls `build` to write a member's files into staging directories, then switches to them. If `keepAs` is null, only a
 * placeholder is replaced. If this throws before the commit, the old files are unchanged.
 */
export async function switchFiles<T>(
  paths: MemberPaths,
  keepAs: string | null,
  build: (staging: DataDirs) => Promise<T>,
): Promise<T> {
  const staging = stagingPrefix + randomBytes(4).toString("hex");
  makeSubdirectory(paths.walDir);
  try {
    const result = await build(stagingDirs(paths, staging));
    const staged = stagedPaths(paths, staging);
    // Recovery treats a missing staged database as proof that the switch was committed.
    assert(existsSync(staged.dbPath), "switch: no database was staged");
    // Remove LMDB's lock file. Its reader table belongs to the process that wrote the database.
    rmSync(environmentLockPath(staged.dbPath), { force: true });
    const plan = { staging, keepAs, walDir: resolve(paths.walDir), added: filesOf(staged), retired: filesOf(paths) };
    writePlan(paths, plan);
    commit(paths, plan);
    return result;
  } finally {
    finishSwitch(paths);
  }
}

/** Rolls back or completes an interrupted switch, and removes staging directories. Throws DataDirError. */
export function finishSwitch(paths: MemberPaths): void {
  if (existsSync(paths.switchMark)) {
    const plan = readPlan(paths);
    if (existsSync(stagedPaths(paths, plan.staging).dbPath)) rollBack(paths, plan);
    else complete(paths, plan);
    removeDurably(paths.switchMark);
  }
  for (const dirKey of dirKeys)
    for (const path of filesIn(paths[dirKey], /^\.staging-[0-9a-f]{8}$/)) rmSync(path, { recursive: true });
}

/**
 * Moves a member's files, except the database, to the keep directories. This is not atomic, so use it only for obsolete
 * files.
 */
export function retireFiles(paths: MemberPaths, keepAs: string): void {
  const names = filesOf(paths);
  // The WAL goes first, because no start accepts a WAL without its pair file.
  moveToKeep(paths, { ...names, snapDir: [] }, keepAs);
  moveToKeep(paths, names, keepAs);
}

function stagingDirs(paths: MemberPaths, staging: string): DataDirs {
  return { dataDir: join(paths.snapDir, staging), walDir: join(paths.walDir, staging) };
}

function stagedPaths(paths: MemberPaths, staging: string): MemberPaths {
  const { dataDir, walDir } = stagingDirs(paths, staging);
  return memberPaths(dataDir, walDir);
}

function filesOf(paths: MemberPaths): FileNames {
  const namesIn = (dirKey: DirKey): string[] =>
    existsSync(paths[dirKey]) ? readdirSync(paths[dirKey]).filter((name) => memberFiles[dirKey].test(name)) : [];
  return { snapDir: namesIn("snapDir"), walDir: namesIn("walDir") };
}

function readPlan({ switchMark, dataDir }: MemberPaths): SwitchPlan {
  const text = readFileSync(switchMark, "utf8");
  try {
    // Written by `writePlan`, and renamed into place when complete.
    return JSON.parse(text) as SwitchPlan;
  } catch {
    throw new DataDirError(
      `a restore or conversion of ${dataDir} was interrupted, and ${switchMark} is corrupt, so the old files cannot be ` +
        "told from the new ones. Keep the directory, and replace this member (docs/operation.md) or restore a " +
        "snapshot into another one (docs/recovery.md). Nothing was changed.",
    );
  }
}

function writePlan(paths: MemberPaths, plan: SwitchPlan): void {
  for (const dirKey of dirKeys) {
    const conflict = plan.added[dirKey].find((name) => plan.retired[dirKey].includes(name));
    if (conflict !== undefined)
      throw new DataDirError(`${join(paths[dirKey], conflict)} is in the way: move it elsewhere. Nothing was changed.`);
  }
  const temporary = `${paths.switchMark}.tmp`;
  writeDurably(temporary, JSON.stringify(plan));
  moveIn(temporary, paths.switchMark);
  syncPath(paths.memberDir);
}

function commit(paths: MemberPaths, { staging, keepAs, added }: SwitchPlan): void {
  const staged = stagedPaths(paths, staging);
  for (const dirKey of dirKeys) {
    for (const name of added[dirKey]) moveIn(join(staged[dirKey], name), join(paths[dirKey], name));
    syncPath(paths[dirKey]);
  }
  if (keepAs !== null) {
    const keepDir = join(paths.snapDir, keepAs);
    makeSubdirectory(keepDir);
    linkOrCopy(paths.dbPath, join(keepDir, "db"));
    syncPath(keepDir);
  }
  moveIn(staged.dbPath, paths.dbPath);
  syncPath(paths.snapDir);
  syncPath(staged.snapDir);
}

/**
 * Renames a file into place. Changes its owner first, so that a crash cannot leave a file there that the server cannot
 * open.
 */
function moveIn(from: string, to: string): void {
  keepOwner(dirname(to), from);
  renameSync(from, to);
}

function rollBack(paths: MemberPaths, { staging, keepAs, added }: SwitchPlan): void {
  for (const dirKey of dirKeys) {
    // If the staging directory is missing, this is a different --wal-dir, and its files must not be removed.
    if (!existsSync(join(paths[dirKey], staging))) continue;
    for (const name of added[dirKey]) rmSync(join(paths[dirKey], name), { force: true });
    syncPath(paths[dirKey]);
  }
  if (keepAs !== null) rmSync(join(paths.snapDir, keepAs), { recursive: true, force: true });
}

function complete(paths: MemberPaths, { staging, keepAs, retired, walDir }: SwitchPlan): void {
  if (!existsSync(join(paths.walDir, staging))) {
    throw new DataDirError(
      `a restore or conversion of ${paths.dataDir} was interrupted, and its WAL is in ${walDir}, not in ${paths.walDir}: ` +
        "pass that directory as --wal-dir. Nothing was changed.",
    );
  }
  if (keepAs !== null) moveToKeep(paths, retired, keepAs);
}

function moveToKeep(paths: MemberPaths, names: FileNames, keepAs: string): void {
  for (const dirKey of dirKeys) {
    const present = names[dirKey].filter((name) => existsSync(join(paths[dirKey], name)));
    if (present.length === 0) continue;
    const keepDir = join(paths[dirKey], keepAs);
    makeSubdirectory(keepDir);
    for (const name of present) renameSync(join(paths[dirKey], name), join(keepDir, name));
    syncPath(keepDir);
    syncPath(paths[dirKey]);
  }
}
