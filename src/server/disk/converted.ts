/** What the conversions in both directions share: their result, progress reporting, and the check for disk space. */
import { statSync } from "node:fs";
import { dirname } from "node:path";
import { bytesText } from "../../base/index.js";
import type { HardState } from "../../proto/index.js";
import { rebuildRoom, spaceOf, volumeShares } from "../../storage/backend/index.js";
import type { TornEnd } from "../../storage/etcd-log/index.js";
import type { MemberIdentity } from "./bootstrap.js";
import type { DataFolders } from "./member-paths.js";
import { RestoreError } from "./new-folder.js";

export interface Converted extends MemberIdentity {
  readonly hardState: HardState;
  /** The database's consistent index. */
  readonly index: number;
  /** Index of the last entry in the WAL. */
  readonly lastIndex: number;
  /** The cluster version in the database, such as "3.7.0"; null if it has none yet. */
  readonly clusterVersion: string | null;
  /** An unacknowledged, torn write at the end of the WAL, which was left out. */
  readonly torn: TornEnd | null;
  /** Whether there were tenant settings. They are no longer in force, because etcd does not enforce them. */
  readonly endsTenants: boolean;
}

/** Receives how many bytes of the database have been copied. */
export type ProgressListener = (bytes: number, total: number) => void;

export interface CopyProgress {
  readonly onProgress: ProgressListener;
  /** Called between chunks. A promise that it returns is awaited, which lets the thread handle signals. */
  readonly turn?: () => Promise<void> | undefined;
}

/** A new WAL starts with one segment in use and one prepared. */
const walSegments = 2;

/** Throws RestoreError unless the staging directories have room for a database of this size and a new WAL. */
export function refuseShortage(staging: DataFolders, databaseBytes: number): void {
  const [snapDir, walDir] = [dirname(staging.dataDir), dirname(staging.walDir)];
  const walBytes = walSegments * volumeShares(spaceOf(walDir).volumeBytes).segmentBytes;
  const isOneVolume = statSync(snapDir).dev === statSync(walDir).dev;
  const needs = [
    [snapDir, rebuildRoom(databaseBytes, spaceOf(snapDir).volumeBytes) + (isOneVolume ? walBytes : 0)],
    [walDir, walBytes],
  ] as const;
  for (const [directory, needed] of needs) {
    const { freeBytes } = spaceOf(directory);
    if (freeBytes >= needed) continue;
    throw new RestoreError(
      `not enough disk space for the conversion: ${bytesText(needed)} are needed in ${directory}, ` +
        `${bytesText(freeBytes)} are free. Free some space, or compact and defragment the member first`,
    );
  }
}
