/** The decisions of --contain-growth (docs/maintenance.md), as a pure function. All shares are shares of the quota. */
import { containedFileFactor, type Growth } from "../../apply/index.js";

/** What other clients may add above the quota. */
const reserveShare = 0.1;
/** Free disk space without which the quota is not exceeded, because the remedy includes a defragmentation. */
export const diskShareMin = 0.5;
/** Kubernetes' deletions stop this far before the limits of the file and the disk, so that they never raise NOSPACE. */
const deletionMarginShare = 0.25;

export type ContainmentState =
  /** Below the quota. All writes are accepted. */
  | { readonly name: "open" }
  /** Like "open", but near the quota, and `prefix` is responsible. */
  | { readonly name: "warned"; readonly prefix: string }
  /** At the quota. Puts under the prefix are rejected, and other clients use the reserve. */
  | { readonly name: "restricted"; readonly prefix: string; readonly hasRoomForDeletions: boolean }
  /** At the quota, and containment cannot help. The next write raises NOSPACE, as in etcd. */
  | { readonly name: "full" };

export interface Observations extends Growth {
  readonly quotaBytes: number;
  readonly diskFreeBytes: number;
}

/** The current state matters only while the observations are provisional. */
export function nextContainment(current: ContainmentState, seen: Observations): ContainmentState {
  const { quotaBytes, inUseBytes, responsible, isProvisional } = seen;
  if (inUseBytes < quotaBytes) {
    if (isProvisional && current.name === "warned") return current;
    return responsible === null ? { name: "open" } : { name: "warned", prefix: responsible.prefix };
  }
  // The distance to the nearer of the two limits above the quota.
  const roomBytes = Math.min(
    containedFileFactor * quotaBytes - seen.totalBytes,
    seen.diskFreeBytes - diskShareMin * quotaBytes,
  );
  if (roomBytes < 0) return { name: "full" };
  const hasRoomForDeletions = roomBytes >= deletionMarginShare * quotaBytes;
  if (isProvisional && current.name === "restricted") return { ...current, hasRoomForDeletions };
  // Compressed puts take less of the reserve than their size.
  const usedBytes = Math.min(seen.othersBytes, inUseBytes - quotaBytes);
  if (responsible?.isSeparable === true && usedBytes < reserveShare * quotaBytes)
    return { name: "restricted", prefix: responsible.prefix, hasRoomForDeletions };
  // A compaction is the remedy, so it must not cause the alarm.
  return isProvisional ? current : { name: "full" };
}
