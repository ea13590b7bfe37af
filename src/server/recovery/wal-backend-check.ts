/** Verifies that a member's WAL and database belong together. */
import { existsSync } from "node:fs";
import { snapshotPath } from "../../storage/snap/index.js";
import type { ReplayedLog } from "../bootstrap/bootstrap.js";
import { DataDirError, LogLossError } from "../disk/data-access.js";
import type { HeldDataDir } from "../disk/data-dir.js";

/** Thrown when the database lags the WAL only because a received snapshot has yet to be installed. A start does that. */
export class UnfinishedInstallError extends DataDirError {
  override readonly name = "UnfinishedInstallError";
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
  if (ready.consistentIndex < log.mark.index) {
    const snapshot = snapshotPath(paths.snapDir, log.mark.index);
    if (existsSync(snapshot)) {
      throw new UnfinishedInstallError(
        `the member stopped while it was installing the snapshot ${snapshot}: start it to complete the installation, ` +
          `stop it with SIGTERM, and repeat this command. Nothing was changed.`,
      );
    }
    throw new DataDirError(
      `the WAL in ${paths.walDir} begins after entry ${log.mark.index}, but ${paths.dbPath} holds entries only up to ` +
        `${ready.consistentIndex}, and the snapshot ${snapshot} does not exist: ` +
        `they do not belong together (docs/recovery.md). Nothing was changed.`,
    );
  }
}
