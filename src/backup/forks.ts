/**
 * Detects that two running copies of a cluster have written to one history. Stores have no locks, so both copies can
 * pass the ownership check at the same time. Both then continue from the same entry, so their log files overlap.
 */
import { BackupError } from "./backup-error.js";
import type { StoredLog } from "./catalog.js";
import type { TimedBatch } from "./log-file.js";

/** Thrown if a history holds a log file of another copy of the cluster. */
export class ForkError extends BackupError {}

/** A log file that has been read, and is intact. */
export interface DecodedLog {
  readonly log: StoredLog;
  readonly batches: readonly TimedBatch[];
}

/** Returns an error message if `file` and one of `others` hold different entries at the same index; otherwise null. */
export function describeFork(file: DecodedLog, others: readonly DecodedLog[]): string | null {
  for (const other of others) {
    const index = firstDifference(other.batches, file.batches);
    if (index === null) continue;
    const difference = `${other.log.name} and ${file.log.name} differ at entry ${index}`;
    return `${difference}: two copies of the cluster have written to this backup`;
  }
  return null;
}

function firstDifference(ours: readonly TimedBatch[], theirs: readonly TimedBatch[]): number | null {
  for (let i = 0, j = 0; i < ours.length && j < theirs.length;) {
    const [a, b] = [ours[i]!.batch, theirs[j]!.batch];
    const last = Math.min(a.lastIndex, b.lastIndex);
    for (let index = Math.max(a.firstIndex, b.firstIndex); index <= last; index++)
      if (a.term !== b.term || Buffer.compare(a.dataOf(index), b.dataOf(index)) !== 0) return index;
    if (a.lastIndex === last) i++;
    else j++;
  }
  return null;
}
