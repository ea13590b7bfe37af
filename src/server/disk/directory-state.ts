/**
 * Classifies a data directory from its database, WAL and marker files. The start and the offline tools decide from the
 * result. Changes nothing.
 */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { readWritten } from "../../platform/base/index.js";
import { etcdSegments } from "../../storage/etcd-log/index.js";
import { fileFormatOf, type FileFormat } from "../../storage/snap/index.js";
import { Wal } from "../../storage/wal/index.js";
import type { MemberPaths } from "./member-paths.js";

export type DirectoryKind =
  /** No data, except perhaps the external WAL of a member that was set aside. */
  | "empty"
  /** The database and the WAL of an etcd-ts member. Either may still be corrupt. */
  | "member"
  | "etcd-member"
  /** etcdutl has begun a restore or conversion into the directory. */
  | "unfinished"
  /** The first start was interrupted, before anything was acknowledged. */
  | "bootstrapping"
  /** A peer's snapshot is replacing a corrupt database. */
  | "repairing"
  /** A member's WAL is gone from its data directory. */
  | "lost-wal"
  /** A database that was copied here, or whose WAL is on a volume that may only be unmounted. */
  | "no-wal"
  | "no-database"
  /** A file in etcd's format has replaced the database of an etcd-ts member. */
  | "foreign-database"
  /** A WAL of etcd lies next to files that etcd did not write. */
  | "foreign-wal";

interface DirectoryContents {
  /** Format of the database file; null if there is none. */
  readonly database: FileFormat | null;
  /** Whether the WAL directory has etcd-ts segments. */
  readonly hasOwnWal: boolean;
  /** Whether the WAL directory has etcd segments. */
  readonly hasEtcdWal: boolean;
}

/** Each flag says whether the marker file of that name in `MemberPaths` exists. */
export interface DirectoryState extends DirectoryContents {
  readonly kind: DirectoryKind;
  readonly isLost: boolean;
  readonly isQuarantined: boolean;
  readonly isRemoved: boolean;
  readonly isRejoining: boolean;
}

/** Until `finishSwitch` has run, the result can describe a mixture of old and new files. */
export function classifyDataDir(paths: MemberPaths): DirectoryState {
  const contents = {
    database: fileFormatOf(paths.dbPath),
    hasOwnWal: Wal.exists(paths.walDir),
    hasEtcdWal: etcdSegments(paths.walDir).length > 0,
  };
  return {
    ...contents,
    kind: kindOf(paths, contents),
    isLost: existsSync(paths.lostMark),
    isQuarantined: existsSync(paths.quarantineMark),
    isRemoved: existsSync(paths.removedMark),
    isRejoining: existsSync(paths.rejoinMark),
  };
}

/** Returns whether the kind is "unfinished". Needs no access to the WAL directory. */
export function isUnfinished(paths: MemberPaths): boolean {
  const database = fileFormatOf(paths.dbPath);
  return database === "placeholder" || (database === null && existsSync(paths.makingDir));
}

/** Returns whether there is a database without a WAL of its format, from which --force-new-cluster can start. */
export function hasOnlyDatabase({ kind, database }: DirectoryState): boolean {
  const lacksWal = kind === "no-wal" || kind === "lost-wal" || kind === "foreign-database";
  return lacksWal && (database === "bbolt" || database === "lmdb");
}

function kindOf(paths: MemberPaths, { database, hasOwnWal, hasEtcdWal }: DirectoryContents): DirectoryKind {
  if (isUnfinished(paths)) return "unfinished";
  // etcd ignores marker files, so any that remain say nothing about its data.
  if (hasEtcdWal && database === null) return "no-database";
  if (hasEtcdWal) return database === "bbolt" && !hasOwnWal ? "etcd-member" : "foreign-wal";
  if (database === "bbolt") return hasOwnWal ? "foreign-database" : "no-wal";

  if (existsSync(paths.bootstrapMark)) return "bootstrapping";
  // The database may be missing, because earlier builds deleted it before the repair.
  if (hasOwnWal && existsSync(paths.repairMark)) return "repairing";
  if (database === null) return !hasOwnWal || isWalSetAside(paths) ? "empty" : "no-database";
  if (hasOwnWal) return "member";
  const isWalExternal = paths.isWalExternal || existsSync(paths.walDirNote);
  return database === "lmdb" && !isWalExternal && existsSync(paths.pairFile) ? "lost-wal" : "no-wal";
}

/** Returns whether the WAL belongs to a member whose other data `setAside` has moved away. */
function isWalSetAside({ rejoinMark, asideDir, walDir }: MemberPaths): boolean {
  return existsSync(asideDir) && readWritten(rejoinMark) === resolve(walDir);
}
