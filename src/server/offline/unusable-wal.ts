/**
 * Recognizes a WAL that cannot be replayed onto its database, as in a copy that was taken while the member ran.
 * --force-new-cluster then starts from the database alone. Thread: main, before the member runs.
 */
import type { Logger } from "../../platform/base/index.js";
import { readLmdbPosition } from "../../platform/native/index.js";
import { EtcdLogError } from "../../storage/etcd-log/index.js";
import { WalCorruptError } from "../../storage/wal/index.js";
import { DataDirError } from "../disk/data-access.js";
import type { HeldDataDir } from "../disk/data-dir.js";
import { classifyDataDir } from "../disk/directory-state.js";
import { pendingSnapshotOf, verifyWalMatchesBackend } from "../recovery/wal-backend-check.js";
import { WalGapError } from "./from-etcd.js";
import { readMemberLog } from "./stopped-member.js";

export interface UnusableWal {
  readonly reason: string;
  /** Whether the database is known to have applied every entry of the WAL. */
  readonly isBehind: boolean;
}

/** Returns the problem with the WAL that `error` describes. Rethrows any other error. */
export function unusableWalOf(error: unknown): UnusableWal {
  if (error instanceof WalGapError) return { reason: error.message, isBehind: error.isWalBehind };
  if (error instanceof WalCorruptError || error instanceof EtcdLogError)
    return { reason: error.message, isBehind: false };
  throw error;
}

/**
 * Checks an etcd-ts member's WAL against its database. Returns null if they fit, and also if the database is not intact,
 * which the start then reports. Throws DataDirError if they belong to different members.
 */
export async function findUnusableWal(held: HeldDataDir, logger: Logger): Promise<UnusableWal | null> {
  const { paths } = held;
  const { kind, database } = classifyDataDir(paths);
  if (kind !== "member" || database !== "lmdb") return null;
  const position = positionOf(paths.dbPath);
  if (position === null) return null;
  const read = await readMemberLog(held).catch(unusableWalOf);
  if ("reason" in read) return read;
  const { log, cut } = read;
  if (cut !== null) logger.warn("truncated an unacknowledged torn write at the end of the WAL", { ...cut });
  const { index, term } = position;
  if (pendingSnapshotOf(held, log, index) !== null) return null;
  try {
    verifyWalMatchesBackend(held, log, { consistentIndex: index, term });
    return null;
  } catch (error) {
    if (!(error instanceof DataDirError)) throw error;
    const reason = `the database is at entry ${index}, and does not fit the WAL's entries ${log.mark.index + 1} to ${log.lastIndex}`;
    return { reason, isBehind: log.lastIndex <= index };
  }
}

/** Returns null if the database fails its verification. */
function positionOf(dbPath: string): ReturnType<typeof readLmdbPosition> | null {
  try {
    return readLmdbPosition(dbPath);
  } catch {
    return null;
  }
}
