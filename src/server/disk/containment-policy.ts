/** The decisions of --contain-growth (docs/containment.md), as a pure function. All shares are shares of the quota. */
import { containedFileFactor, type Growth, type Restriction } from "../../apply/index.js";

/** Size in use from which the responsible prefix is reported. */
export const warningShare = 0.8;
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
  | { readonly name: "restricted"; readonly restriction: Restriction; readonly hasRoomForDeletions: boolean }
  /** At the quota, and containment cannot help. The next write raises NOSPACE, as in etcd. */
  | { readonly name: "full" };

export interface Observations extends Growth {
  readonly quotaBytes: number;
  readonly totalBytes: number;
  readonly inUseBytes: number;
  readonly diskFreeBytes: number;
}

export function nextContainment(current: ContainmentState, seen: Observations): ContainmentState {
  const { quotaBytes, inUseBytes, responsible, revision } = seen;
  if (inUseBytes < quotaBytes) {
    const isNear = inUseBytes >= warningShare * quotaBytes;
    return isNear && responsible !== null ? { name: "warned", prefix: responsible.prefix } : { name: "open" };
  }
  // The distance to the nearer of the two limits above the quota.
  const roomBytes = Math.min(
    containedFileFactor * quotaBytes - seen.totalBytes,
    seen.diskFreeBytes - diskShareMin * quotaBytes,
  );
  if (current.name === "full" || roomBytes < 0) return { name: "full" };
  const hasRoomForDeletions = roomBytes >= deletionMarginShare * quotaBytes;
  if (current.name === "restricted") {
    // Neither deletions nor the prefix's own writes use the reserve. Nor does a put that has only replaced a value.
    const usedBytes = Math.min(seen.othersBytes, inUseBytes - quotaBytes);
    return usedBytes < reserveShare * quotaBytes ? { ...current, hasRoomForDeletions } : { name: "full" };
  }
  if (responsible?.isSeparable !== true) return { name: "full" };
  return { name: "restricted", restriction: { prefix: responsible.prefix, revision }, hasRoomForDeletions };
}
