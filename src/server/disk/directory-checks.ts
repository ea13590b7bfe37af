/** Rejects the data directories that no member can start from, and explains why. Changes nothing. */
import { existsSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { readWritten } from "../../platform/base/index.js";
import { BoltError, BoltFile } from "../../storage/bolt/index.js";
import { Bucket, decodeUint64, metaKey } from "../../storage/backend/index.js";
import { etcdSegments } from "../../storage/etcd-log/index.js";
import { entriesOf, valueOf } from "../../storage/snap/index.js";
import { Wal } from "../../storage/wal/index.js";
import { DataDirError, LogLossError } from "./data-access.js";
import {
  classifyDataDir,
  hasOnlyDatabase,
  isUnfinished,
  type DirectoryKind,
  type DirectoryState,
} from "./directory-state.js";
import type { MemberPaths } from "./member-paths.js";

/**
 * Returns whether the database is the empty bbolt file that etcd creates before it looks at the WAL or contacts its
 * peers. A start of etcd that failed leaves one behind.
 */
export function hasUnusedEtcdDatabase(paths: MemberPaths): boolean {
  const { database, hasEtcdWal } = classifyDataDir(paths);
  if (database !== "bbolt" || hasEtcdWal) return false;
  let file: BoltFile | undefined;
  try {
    file = BoltFile.open(paths.dbPath);
    const index = valueOf(file, Bucket.Meta, metaKey.consistentIndex);
    return (index === undefined || decodeUint64(index) === 0) && entriesOf(file, Bucket.Key).next().done === true;
  } catch (error) {
    if (error instanceof BoltError) return false;
    throw error;
  } finally {
    file?.close();
  }
}

/** Throws `DataDirError` if a restore or conversion into this data directory is unfinished. */
export function checkNotUnfinished(paths: MemberPaths): void {
  if (!isUnfinished(paths)) return;
  throw new DataDirError(
    `a restore or conversion into ${paths.dataDir} was interrupted or is still running. Run the same etcdutl command ` +
      `again, or remove ${paths.dataDir} to start a new, empty member. Nothing was changed.`,
  );
}

/**
 * Throws `DataDirError` if --data-dir points at an existing `member` directory instead of its parent. The server would
 * otherwise start a new, empty member there.
 */
export function checkNotMemberDir({ dataDir, memberDir }: MemberPaths): void {
  if (existsSync(memberDir) || !existsSync(join(dataDir, "snap", "db"))) return;
  throw new DataDirError(
    `${dataDir} holds a member's snap/db, which belongs in ${memberDir}. If it is the member directory of a data ` +
      "directory, pass its parent as --data-dir. Nothing was changed.",
  );
}

/** Throws DataDirError if the WAL directory has no WAL but the member has, or had, one elsewhere. */
export function checkWalNotMisplaced(paths: MemberPaths): void {
  const { memberDir, walDir, walDirNote, dataDir } = paths;
  const inside = join(memberDir, "wal");
  const noted = readWritten(walDirNote);
  const other = [inside, noted].find((path) => path !== "" && resolve(path) !== resolve(walDir) && hasWal(path));
  if (other === undefined) return;
  const flag = other === inside ? "Start without --wal-dir" : `Start with --wal-dir ${other}`;
  throw new DataDirError(
    `the WAL of ${dataDir} is in ${other}, not in ${walDir}. ${flag}, or move the files in ${other} to ${walDir}. ` +
      "Nothing was changed.",
  );
}

function hasWal(directory: string): boolean {
  if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() !== true) return false;
  return Wal.exists(directory) || etcdSegments(directory).length > 0;
}

/**
 * Throws DataDirError unless the directory has both a database and a WAL that etcd-ts can try to open. The error is a
 * LogLossError if the member has lost its WAL.
 */
export function checkDataDirComplete(paths: MemberPaths): void {
  const state = classifyDataDir(paths);
  if (!state.hasOwnWal && !state.hasEtcdWal) checkWalNotMisplaced(paths);
  if (state.kind === "member") return;
  const ErrorClass = state.kind === "lost-wal" ? LogLossError : DataDirError;
  throw new ErrorClass(`${problemOf(paths, state.kind, state)} Nothing was changed.`);
}

function problemOf(paths: MemberPaths, kind: Exclude<DirectoryKind, "member">, state: DirectoryState): string {
  const { dataDir, dbPath, walDir } = paths;
  const incomplete = (present: string, missing: string): string =>
    `the data directory ${dataDir} is incomplete: ${present} exists but ${missing} is missing. ` +
    "Check --data-dir and --wal-dir, and that their volumes are mounted. If the files are lost, replace this member";
  switch (kind) {
    case "empty":
    case "etcd-member":
    case "unfinished":
      return `${dataDir} does not hold the data of an etcd-ts member.`;
    case "bootstrapping":
      return `the first start of the member in ${dataDir} was interrupted: it holds no data yet.`;
    case "repairing":
      return `the member in ${dataDir} is being repaired from a peer: start it, and stop it once it serves.`;
    case "no-database":
      return `${incomplete(walDir, dbPath)} or restore a snapshot (docs/recovery.md).`;
    case "foreign-wal": {
      const other = state.hasOwnWal ? "also has etcd-ts WAL segments" : `${dbPath} is not an etcd database`;
      return `${walDir} holds a WAL of etcd, but ${other}: these files belong to different members, or are corrupt (docs/recovery.md).`;
    }
    case "foreign-database":
      return (
        `${dbPath} is a snapshot or database in etcd's format, but ${walDir} holds a WAL of etcd-ts. To start a new ` +
        "one-member cluster from that file, pass --force-new-cluster (docs/recovery.md)."
      );
    case "lost-wal":
    case "no-wal": {
      const noted = readWritten(paths.walDirNote);
      const lastWalDir = noted === "" ? "" : ` (it was last in ${noted})`;
      const fromDatabase = hasOnlyDatabase(state)
        ? "start a new one-member cluster from the database with --force-new-cluster"
        : "restore a snapshot with etcdutl snapshot restore";
      return (
        `${incomplete(dbPath, `the WAL in ${walDir}${lastWalDir}`)} (docs/operation.md). ` +
        `Only if the cluster has no other members or cannot regain its quorum, ${fromDatabase} (docs/recovery.md).`
      );
    }
  }
}
