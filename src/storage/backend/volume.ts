/**
 * Disk space budgets: how much of its data volume a member uses or reserves in addition to the data itself. The budgets
 * are fixed for volumes of 2 GiB or more. On smaller volumes they shrink proportionally, so that 100 MB is enough for a
 * store with a few keys.
 */
import { statfsSync, type StatsFs } from "node:fs";
import { statfs } from "node:fs/promises";

const fullShareVolumeBytes = 2 * 1024 ** 3;
/** WAL segment sizes are multiples of this block size. */
const blockBytes = 4096;
const segmentBytesMin = 1 << 20;

/** Both are Infinity if the file system reports no size. */
export interface VolumeSpace {
  /** Bytes available to this process. */
  readonly freeBytes: number;
  /** Total size of the volume, which may grow while the member is running. */
  readonly volumeBytes: number;
}

export interface VolumeShares {
  /** Size of a WAL segment. Up to three exist in addition to what the entries need, or six during heavy writes. */
  readonly segmentBytes: number;
  /** Maximum size of the Raft log entries since the last snapshot. */
  readonly logBytesMax: number;
  /** Maximum size of the unflushed database changes in memory. */
  readonly overlayBytesMax: number;
  /**
   * Writes are rejected when less than this is free. It covers what may already be in flight: the changes in memory,
   * counted twice because their pages are copied on write, plus those pages themselves.
   */
  readonly reserveBytes: number;
  /** Writes are accepted again once this much is free. It exceeds `reserveBytes` to avoid flapping. */
  readonly resumeBytes: number;
}

/** Returns the budgets for a volume of `volumeBytes`. */
export function volumeShares(volumeBytes: number): VolumeShares {
  const share = (bytes: number): number => Math.floor(bytes * Math.min(1, volumeBytes / fullShareVolumeBytes));
  const overlayBytesMax = share(64 << 20);
  return {
    segmentBytes: Math.max(segmentBytesMin, Math.floor(share(64 << 20) / blockBytes) * blockBytes),
    logBytesMax: share(256 << 20),
    overlayBytesMax,
    reserveBytes: 3 * overlayBytesMax,
    resumeBytes: 4 * overlayBytesMax,
  };
}

/** Returns the free space required to build a new environment of `bytes` on a volume of `volumeBytes`. */
export function freeBytesForRebuild(bytes: number, volumeBytes: number): number {
  const { resumeBytes, overlayBytesMax } = volumeShares(volumeBytes);
  const copyBytes = bytes + overlayBytesMax;
  // A large copy must leave enough space for the member to keep accepting writes. A small one is allowed on a nearly
  // full disk, because defragmenting is the way to recover from that.
  return copyBytes <= resumeBytes ? copyBytes : copyBytes + resumeBytes;
}

/** Returns the size and free space of the volume that holds `directory`. */
export function volumeSpaceSync(directory: string): VolumeSpace {
  return toVolumeSpace(statfsSync(directory));
}

/** Asynchronous version of `volumeSpaceSync`, for threads that must not block on a hung disk. */
export async function volumeSpaceAsync(directory: string): Promise<VolumeSpace> {
  return toVolumeSpace(await statfs(directory));
}

/**
 * Converts a statfs result. File systems that report no size (ramfs, tmpfs with size=0, many FUSE file systems) count
 * as unlimited.
 */
function toVolumeSpace({ bavail, blocks, bsize }: StatsFs): VolumeSpace {
  if (blocks === 0) return { freeBytes: Infinity, volumeBytes: Infinity };
  return { freeBytes: bavail * bsize, volumeBytes: blocks * bsize };
}
