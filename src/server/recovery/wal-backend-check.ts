/** Verifies that a member's WAL and database belong together. */
import { existsSync } from "node:fs";
import { snapshotPath } from "../../storage/snap/index.js";
import type { ReplayedLog } from "../bootstrap/bootstrap.js";
import { DataDirError, LogLossError } from "../disk/data-access.js";
import type { HeldDataDir } from "../disk/data-dir.js";

/** Returns the path of the received snapshot that the next start will install over the database, or null. */
export function pendingSnapshotOf(
  { paths }: Pick<HeldDataDir, "paths">,
  { mark }: ReplayedLog,
  consistentIndex: number,
): string | null {
  const path = snapshotPath(paths.snapDir, mark.index);
  return consistentIndex < mark.index && existsSync(path) ? path : null;
}

/**
 * Throws unless the backend's consistent index lies between the WAL's snapshot mark and its last entry, with a matching
 * term.
 */
export function verifyWalMatchesBackend(
  { paths }: Pick<HeldDataDir, "paths">,
  log: ReplayedLog,
  ready: { readonly consistentIndex: number; readonly term: number },
): void {
  if (ready.consistentIndex > log.lastIndex) {
    throw new LogLossError(
      `the WAL in ${paths.walDir} ends at entry ${log.lastIndex}, but ${paths.dbPath} holds entries up to ${ready.consistentIndex}: ` +
        `they do not belong together, or the WAL is corrupt (docs/recovery.md). Nothing was changed.`,
    );
  }
  if (ready.consistentIndex > log.mark.index && ready.term !== log.termOf(ready.consistentIndex)) {
    throw new DataDirError(
      `entry ${ready.consistentIndex} has term ${log.termOf(ready.consistentIndex)} in the WAL in ${paths.walDir}, but term ` +
        `${ready.term} in ${paths.dbPath}: they do not belong together (docs/recovery.md). Nothing was changed.`,
    );
  }
  const pending = pendingSnapshotOf({ paths }, log, ready.consistentIndex);
  if (pending !== null) {
    throw new DataDirError(
      `the member stopped while it was installing the snapshot ${pending}. If etcdutl check passes, start the member, ` +
        `wait until it logs "restarted local member", stop it, and repeat this command. Nothing was changed.`,
    );
  }
  if (ready.consistentIndex < log.mark.index) {
    throw new DataDirError(
      `the WAL in ${paths.walDir} begins after entry ${log.mark.index}, but ${paths.dbPath} holds entries only up to ` +
        `${ready.consistentIndex}, and the snapshot ${snapshotPath(paths.snapDir, log.mark.index)} does not exist: ` +
        `they do not belong together (docs/recovery.md). Nothing was changed.`,
    );
  }
}
