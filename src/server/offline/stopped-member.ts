/** Opens the data of a stopped etcd-ts member for a tool. A directory in the old layout stays in it. Thread: main. */
import { existsSync } from "node:fs";
import { silentLogger } from "../../platform/base/index.js";
import { Wal, type WalCut } from "../../storage/wal/index.js";
import { decodeLogMetadata, ReplayedLog, type MemberIdentity } from "../bootstrap/bootstrap.js";
import { checkPairId, holdDataDir, type HeldDataDir } from "../disk/data-dir.js";
import { contentsOf, refuseIncomplete, refuseUnfinished } from "../disk/directory-contents.js";
import { finishSwitch } from "../disk/file-switch.js";
import { refuseOverwrittenLegacy } from "../disk/legacy-layout.js";
import { locateDatabase, memberPaths, type DataFolders, type MemberPaths } from "../disk/member-paths.js";
import { RestoreError } from "../disk/new-folder.js";

/** Locks the member's directories. Throws RestoreError or DataDirError unless they hold a complete member. */
export function holdMember(folders: DataFolders): HeldDataDir {
  const usual = memberPaths(folders.dataDir, folders.walDir);
  refuseUnfinished(usual);
  refuseOverwrittenLegacy(usual);
  const paths = locateDatabase(usual);
  const { database, hasOwnWal } = contentsOf(paths);
  if (database === null || database === "bbolt")
    throw new RestoreError(`${paths.dataDir} is not a data directory of etcd-ts: it has no LMDB file ${paths.dbPath}`);
  if (!hasOwnWal) refuseIncomplete(paths);
  refuseUnsettled(paths);
  const held = holdDataDir(folders, silentLogger);
  try {
    finishSwitch(usual);
    refuseIncomplete(paths);
    return { ...held, paths };
  } catch (error) {
    held.release();
    throw error;
  }
}

/** Throws RestoreError if the member was stopped during its bootstrap or during a repair. */
export function refuseUnsettled({ dataDir, bootstrapMark, mendingMark }: MemberPaths): void {
  if (existsSync(bootstrapMark))
    throw new RestoreError(`the first start of the member in ${dataDir} was interrupted: it holds no data yet`);
  if (existsSync(mendingMark))
    throw new RestoreError(
      `the member in ${dataDir} is being repaired from a peer: start it, and stop it once it serves`,
    );
}

interface MemberLog {
  readonly identity: MemberIdentity;
  readonly log: ReplayedLog;
  /** The torn write that was truncated from the end of the WAL. */
  readonly cut: WalCut | null;
}

/** Reads the whole WAL, as a start does. Throws WalError, or DataDirError if the database is another member's. */
export async function readMemberLog({ paths, logShares }: HeldDataDir): Promise<MemberLog> {
  const log = new ReplayedLog();
  const wal = await Wal.open({
    dir: paths.walDir,
    segmentBytes: logShares.segmentBytes,
    onDurable: () => {},
    onFatal: () => {},
  });
  try {
    const { identity, pairId } = decodeLogMetadata(wal.metadata);
    checkPairId(paths, pairId);
    await wal.replay(log);
    return { identity, log, cut: wal.cut };
  } finally {
    await wal.close();
  }
}
