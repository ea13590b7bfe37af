/**
 * The layout of a data directory. It follows etcd's, because scripts depend on it. It is described in
 * docs/internals/storage-internals.md.
 */
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { shellWord } from "../../platform/base/index.js";

/** The values of --data-dir and --wal-dir; `walDir` is "" when the WAL is inside the data directory. */
export interface DataDirs {
  readonly dataDir: string;
  readonly walDir: string;
}

/** The paths of one member's files. */
export interface MemberPaths {
  readonly dataDir: string;
  readonly memberDir: string;
  /** Holds the database, and snapshots received from peers until they are installed. */
  readonly snapDir: string;
  readonly walDir: string;
  /** Whether --wal-dir names a directory other than `member/wal`. */
  readonly isWalExternal: boolean;
  /** The LMDB file. etcd keeps its bbolt file at the same path, and exits when it finds ours there. */
  readonly dbPath: string;
  /** Holds a random ID that also appears in the metadata of the WAL that belongs to this database. */
  readonly pairFile: string;
  /** Checkpoint of the key index. It only speeds up startup, and may be deleted. */
  readonly keyIndexFile: string;
  /**
   * An empty file that makes etcd treat the WAL directory as in use. etcd deletes a WAL directory that has no `*.wal`
   * file, so without the guard it would delete ours when started with our --wal-dir and no database.
   */
  readonly walGuard: string;
  /** Records the last --wal-dir, so that an error can name it. Absent while the WAL is in `member/wal`. */
  readonly walDirNote: string;
  /** Records the last --quota-backend-bytes; see quota-note.ts. */
  readonly quotaNote: string;
  /** Locked with flock while a process uses the directory. */
  readonly lockFile: string;
  /** Exists during a bootstrap. Nothing has been acknowledged yet, so the next start may discard what it finds. */
  readonly bootstrapMark: string;
  /** Exists while a peer's snapshot replaces a corrupt database. Holds the pair ID. */
  readonly repairMark: string;
  /** Exists once the cluster has shown that the WAL lacks entries that this member had acknowledged. */
  readonly lostMark: string;
  /** With --check-membership, exists once the member has learned of its removal from the cluster. */
  readonly removedMark: string;
  /** Exists from a start with --force-new-cluster until one without it. Identifies the WAL and the peer URLs. */
  readonly forcedMark: string;
  /** The identity of the history and a summary of the Raft log; see divergence/history-file.ts. */
  readonly historyFile: string;
  /** Exists once the member has diverged from a quorum of its cluster. */
  readonly quarantineMark: string;
  /** Exists while the database and WAL are being replaced; see file-switch.ts. */
  readonly switchMark: string;
  /** Where --rejoin-after-loss moves the previous `member` directory. */
  readonly asideDir: string;
  /** Exists from that move until the new member has its data. Names the previous WAL directory, which is emptied last. */
  readonly rejoinMark: string;
  /** Where etcdutl prepares the `member` directory of a new data directory. */
  readonly makingDir: string;
  /** Where builds before the current layout kept the database; see legacy-layout.ts. */
  readonly legacyDbDir: string;
}

export function memberPaths(dataDir: string, walDir: string): MemberPaths {
  const memberDir = join(dataDir, "member");
  const snapDir = join(memberDir, "snap");
  const isWalExternal = walDir !== "" && resolve(walDir) !== resolve(memberDir, "wal");
  const actualWalDir = isWalExternal ? walDir : join(memberDir, "wal");
  return {
    dataDir,
    memberDir,
    snapDir,
    walDir: actualWalDir,
    isWalExternal,
    dbPath: join(snapDir, "db"),
    pairFile: join(snapDir, "db.pair"),
    keyIndexFile: join(snapDir, "db.key-index"),
    walGuard: join(actualWalDir, "etcd-ts.wal"),
    walDirNote: join(memberDir, "wal-dir"),
    quotaNote: join(memberDir, "quota"),
    lockFile: join(memberDir, "lock"),
    bootstrapMark: join(memberDir, "bootstrap"),
    repairMark: join(memberDir, "mending"),
    lostMark: join(memberDir, "lost"),
    removedMark: join(memberDir, "removed"),
    forcedMark: join(memberDir, "forced"),
    historyFile: join(memberDir, "backup-lineage"),
    quarantineMark: join(memberDir, "quarantine"),
    switchMark: join(memberDir, "switch"),
    asideDir: join(dataDir, "member.lost"),
    rejoinMark: join(dataDir, "rejoin"),
    makingDir: join(dataDir, ".making"),
    legacyDbDir: join(memberDir, "db"),
  };
}

/** Returns `paths` with the database where it is now: a directory that has not been migrated has it in `member/db`. */
export function locateDatabase(paths: MemberPaths): MemberPaths {
  const dbPath = join(paths.legacyDbDir, "data.mdb");
  if (!existsSync(dbPath)) return paths;
  const [pairFile, keyIndexFile] = [join(paths.legacyDbDir, "pair"), join(paths.legacyDbDir, "key-index")];
  return { ...paths, dbPath, pairFile, keyIndexFile };
}

/** Returns the flags that name these directories, for commands quoted in messages. */
export function directoryFlags({ dataDir, walDir, isWalExternal }: MemberPaths): string {
  return `--data-dir ${shellWord(dataDir)}${isWalExternal ? ` --wal-dir ${shellWord(walDir)}` : ""}`;
}
