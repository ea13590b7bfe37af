/**
 * Creates a data directory from a snapshot or from another member's data. Until it is complete, `member/snap/db` is a
 * placeholder on which no server starts, and the same command can be run again.
 *
 * Thread: main, before any server uses the directories.
 */
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, renameSync, rmdirSync, rmSync, statSync } from "node:fs";
import { basename, join } from "node:path";
import { silentLogger, syncPath, writeDurably } from "../../platform/base/index.js";
import { placeholderContent } from "../../storage/snap/index.js";
import { Wal } from "../../storage/wal/index.js";
import { encodeLogMetadata, type MemberIdentity } from "../bootstrap/bootstrap.js";
import {
  guardWal,
  holdDataDir,
  noteWalDir,
  pairIdBytes,
  removeWal,
  writePairId,
  type HeldDataDir,
} from "./data-dir.js";
import { makeDirDurably } from "./directories.js";
import { classifyDataDir, isUnfinished } from "./directory-state.js";
import { finishSwitch, switchFiles } from "./file-switch.js";
import { memberPaths, type DataDirs, type MemberPaths } from "./member-paths.js";

/** Thrown when a restore or conversion cannot be done as requested. Nothing was changed. */
export class RestoreError extends Error {
  override readonly name = "RestoreError";
}

const quotaBytesMin = 2 * 1024 ** 3;

/** Returns the quota that sizes LMDB's map for a database built from a file of this size. */
export const quotaFor = (fileBytes: number): number => Math.max(quotaBytesMin, fileBytes * 2);

/**
 * Calls `build` to write a member's files into staging directories, then moves them to `dirs`. Throws `RestoreError` if
 * `dirs` are in use. After any error, the directories are unchanged.
 */
export async function createDataDir<T>(dirs: DataDirs, build: (staging: DataDirs) => Promise<T>): Promise<T> {
  const paths = memberPaths(dirs.dataDir, dirs.walDir);
  checkUnused(paths);
  const created = [paths.walDir, paths.dataDir].filter((path) => !existsSync(path));
  const isRepeated = isUnfinished(paths);
  try {
    if (!existsSync(paths.memberDir)) writePlaceholder(paths);
  } catch (error) {
    if (!isRepeated) removeUnfinished(paths, created);
    throw new RestoreError(`cannot write to ${paths.dataDir}: ${(error as Error).message}`, { cause: error });
  }
  const held = holdDataDir(dirs, silentLogger);
  try {
    rmSync(paths.makingDir, { recursive: true, force: true });
    finishSwitch(paths);
    checkWalDirUnused(paths);
    removeWal(paths);
    noteWalDir(paths);
    return await switchFiles(paths, null, build);
  } catch (error) {
    if (!isRepeated && isUnfinished(paths)) removeUnfinished(paths, created);
    throw error;
  } finally {
    held.release();
  }
}

/**
 * Throws `RestoreError` if the directories are in use. The remains of an interrupted run do not count. etcd's tools are
 * stricter: they reject a volume's `lost+found` and any existing --wal-dir, and therefore every mount point.
 */
function checkUnused(paths: MemberPaths): void {
  const { dataDir } = paths;
  if (existsSync(dataDir) && !(statSync(dataDir).isDirectory() && isVacant(paths)))
    throw new RestoreError(`data-dir "${dataDir}" not empty or could not be read`);
  // A repeated run may find its own segments there, which it removes before it checks again.
  if (!isUnfinished(paths)) checkWalDirUnused(paths);
}

function isVacant(paths: MemberPaths): boolean {
  const harmless = ["lost+found", basename(paths.makingDir)];
  return (
    classifyDataDir(paths).database === "placeholder" ||
    readdirSync(paths.dataDir).every((name) => harmless.includes(name))
  );
}

function checkWalDirUnused(paths: MemberPaths): void {
  const { hasOwnWal, hasEtcdWal } = classifyDataDir(paths);
  if (hasOwnWal || hasEtcdWal)
    throw new RestoreError(`wal-dir "${paths.walDir}" exists and holds a WAL: move its files away first`);
}

/** Creates the `member` directory by a rename, so that it never exists without the placeholder. */
function writePlaceholder({ dataDir, makingDir, memberDir }: MemberPaths): void {
  const making = memberPaths(makingDir, "");
  // Earlier builds staged the whole member here.
  rmSync(making.memberDir, { recursive: true, force: true });
  makeDirDurably(making.snapDir);
  writeDurably(making.dbPath, placeholderContent);
  renameSync(making.memberDir, memberDir);
  syncPath(dataDir);
}

/** Removes what an unfinished run created. `created` lists the directories that did not exist before the run. */
function removeUnfinished({ memberDir, makingDir, walDir }: MemberPaths, created: readonly string[]): void {
  for (const path of [memberDir, makingDir]) if (existsSync(path)) rmSync(path, { recursive: true });
  if (created.includes(walDir)) rmSync(join(walDir, "lock"), { force: true });
  for (const path of created) if (existsSync(path) && readdirSync(path).length === 0) rmdirSync(path);
}

/** Locks the staging directories and calls `write` to create an etcd-ts member's database and WAL in them. */
export async function makeMember<T>(staging: DataDirs, write: (held: HeldDataDir) => Promise<T>): Promise<T> {
  const held = holdDataDir(staging, silentLogger);
  try {
    return await write(held);
  } finally {
    held.release();
  }
}

/**
 * Creates a member's WAL. Each of `steps` appends with the token that it is given, and its write is durable before the
 * next step runs. Returns the WAL's metadata.
 */
export async function createMemberWal(
  { paths, logShares }: HeldDataDir,
  identity: MemberIdentity,
  steps: Iterable<(wal: Wal, token: number) => void>,
): Promise<Uint8Array> {
  const pairId = randomBytes(pairIdBytes);
  const options = { dir: paths.walDir, segmentBytes: logShares.segmentBytes, onFatal: () => {} };
  const metadata = encodeLogMetadata({ identity, pairId });
  const wal = await Wal.create(options, metadata);
  try {
    for (const append of steps) await wal.write((token) => append(wal, token));
  } finally {
    await wal.close();
  }
  guardWal(paths);
  writePairId(paths, pairId);
  return metadata;
}
