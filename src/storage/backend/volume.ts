/**
 * What a member takes of the volume that its data is on, beside the data itself. From 2 GiB on these are fixed; a
 * smaller volume gives the same shares, so that 100 MB are enough for a store of a few keys.
 */
import { statfsSync, type StatsFs } from "node:fs";
import { statfs } from "node:fs/promises";

const fullShareVolumeBytes = 2 * 1024 ** 3;
/** Log segments are made of blocks. */
const blockBytes = 4096;
const segmentBytesMin = 1 << 20;

/** Both are Infinity if the file system reports no size. */
export interface VolumeSpace {
  /** Bytes that this process may still write there. */
  readonly freeBytes: number;
  /** Of the whole volume, which may grow while the member runs. */
  readonly volumeBytes: number;
}

export interface VolumeShares {
  /** A segment of the log; two or three are there beyond what the log holds. */
  readonly segmentBytes: number;
  /** Entries in the log since the state that stands for the earlier ones. */
  readonly logBytesMax: number;
  /** Changes that wait in memory for the database. */
  readonly overlayBytesMax: number;
  /**
   * Writes are refused when less is free: it is what may be on its way, which is the changes in memory, twice as
   * their pages are copied on write, and those pages themselves.
   */
  readonly reserveBytes: number;
  /** Writes are taken again when so much is free, so that they are not refused and taken by turns. */
  readonly resumeBytes: number;
}

/** The shares of a volume of `volumeBytes`. */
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

/** Bytes that must be free on a volume of `volumeBytes` where a new environment of `bytes` is to be made. */
export function freeBytesForRebuild(bytes: number, volumeBytes: number): number {
  const { resumeBytes, overlayBytesMax } = volumeShares(volumeBytes);
  const copyBytes = bytes + overlayBytesMax;
  // A large one must leave the member what it needs to take writes. A small one may be made on a disk that is nearly
  // full, as the way out of that.
  return copyBytes <= resumeBytes ? copyBytes : copyBytes + resumeBytes;
}

/** The volume that holds `directory`. */
export function volumeSpaceSync(directory: string): VolumeSpace {
  return toVolumeSpace(statfsSync(directory));
}

/** Likewise, for a thread that a disk which hangs must not hold up. */
export async function volumeSpaceAsync(directory: string): Promise<VolumeSpace> {
  return toVolumeSpace(await statfs(directory));
}

/** Some file systems report no size: ramfs, tmpfs with size=0, and many of FUSE. They count as unlimited. */
function toVolumeSpace({ bavail, blocks, bsize }: StatsFs): VolumeSpace {
  if (blocks === 0) return { freeBytes: Infinity, volumeBytes: Infinity };
  return { freeBytes: bavail * bsize, volumeBytes: blocks * bsize };
}
