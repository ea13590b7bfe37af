/**
 * Opens the data of a stopped etcd-ts member for offline tools. Does not migrate a directory in the legacy layout.
 * Thread: main.
 */
import { silentLogger } from "../../platform/base/index.js";
import { Wal, type WalTruncation } from "../../storage/wal/index.js";
import { decodeLogMetadata, ReplayedLog, type MemberIdentity } from "../bootstrap/bootstrap.js";
import { checkPairId, holdDataDir, type HeldDataDir } from "../disk/data-dir.js";
import { checkDataDirComplete, checkNotUnfinished } from "../disk/directory-checks.js";
import { classifyDataDir } from "../disk/directory-state.js";
import { finishSwitch } from "../disk/file-switch.js";
import { checkLegacyNotOverwritten } from "../disk/legacy-layout.js";
import { locateDatabase, memberPaths, type DataDirs, type MemberPaths } from "../disk/member-paths.js";
import { RestoreError } from "../disk/new-data-dir.js";

/** Locks the member's directories. Throws RestoreError or DataDirError unless they hold a complete member. */
export function lockStoppedMember(dirs: DataDirs): HeldDataDir {
  const defaultPaths = memberPaths(dirs.dataDir, dirs.walDir);
  checkNotUnfinished(defaultPaths);
  checkLegacyNotOverwritten(defaultPaths);
  const paths = locateDatabase(defaultPaths);
  const { database, hasOwnWal } = classifyDataDir(paths);
  if (database === null || database === "bbolt")
    throw new RestoreError(`${paths.dataDir} is not a data directory of etcd-ts: it has no LMDB file ${paths.dbPath}`);
  if (!hasOwnWal) checkDataDirComplete(paths);
  const held = holdDataDir(dirs, silentLogger);
  try {
    finishSwitch(defaultPaths);
    checkDataDirComplete(paths);
    return { ...held, paths };
  } catch (error) {
    held.release();
    throw error;
  }
}

interface MemberLog {
  readonly identity: MemberIdentity;
  readonly log: ReplayedLog;
  /** The torn write that was truncated from the end of the WAL. */
  readonly cut: WalTruncation | null;
}

/**
 * Replays the whole WAL, as startup does. Throws WalError, or DataDirError if the database belongs to another member.
 */
export async function readMemberLog({ paths, logShares }: HeldDataDir): Promise<MemberLog> {
  const wal = await Wal.open({ dir: paths.walDir, segmentBytes: logShares.segmentBytes, onFatal: () => {} });
  const { identity, log } = await replayMemberWal(paths, wal);
  await wal.close();
  return { identity, log, cut: wal.truncation };
}

/** Replays a WAL that has just been opened, if it belongs to the database. Closes it on failure. */
export async function replayMemberWal(paths: MemberPaths, wal: Wal) {
  try {
    const [metadata, log] = [decodeLogMetadata(wal.metadata), new ReplayedLog()];
    checkPairId(paths, metadata.pairId);
    await wal.replay(log);
    return { ...metadata, log };
  } catch (error) {
    await wal.close();
    throw error;
  }
}
