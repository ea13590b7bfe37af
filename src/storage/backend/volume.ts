/**
 * Disk space budgets: how much of its data volume a member uses or reserves in addition to the data itself. The budgets
 * are fixed for volumes of 2 GiB or more. On smaller volumes they shrink, so that 100 MB is enough for a
 * store with a few keys.
 */
import { statfsSync, statSync, type StatsFs } from "node:fs";
import { stat, statfs } from "node:fs/promises";
import { usableBlocks } from "./root-blocks.js";

const fullShareVolumeBytes = 2 * 1024 ** 3;
/** WAL segment sizes are multiples of this block size. */
const blockBytes = 4096;
const segmentBytesMin = 1 << 20;
/** Space for LMDB's reader table and first pages. The table is memory-mapped, so a full disk would raise SIGBUS. */
const emptyEnvironmentBytes = 1 << 20;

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
  /** Space that is allocated in advance for the database, so that another program cannot take it. */
  readonly reserveBytes: number;
  /** Writes are rejected when less than this is left for the database. It is kept for deletes and compactions. */
  readonly floorBytes: number;
  /** Free space that leaves room for a member to renew its reserve and its spare segment, and to keep writing. */
  readonly headroomBytes: number;
}

/** Returns the budgets for a volume of `volumeBytes`. */
export function volumeShares(volumeBytes: number): VolumeShares {
  const share = (bytes: number): number => Math.floor(bytes * Math.min(1, volumeBytes / fullShareVolumeBytes));
  const segmentBytes = Math.max(segmentBytesMin, Math.floor(share(64 << 20) / blockBytes) * blockBytes);
  const reserveBytes = Math.min(64 << 20, Math.floor(volumeBytes / 8));
  return {
    segmentBytes,
    logBytesMax: share(256 << 20),
    overlayBytesMax: share(64 << 20),
    reserveBytes,
    floorBytes: reserveBytes / 4,
    headroomBytes: 2 * reserveBytes + segmentBytes,
  };
}

/**
 * Returns the free space required to build a new environment of `bytes` on a volume of `volumeBytes`. The margin is
 * small for a small copy, because defragmenting is the way to recover from a full disk.
 */
export function freeBytesForRebuild(bytes: number, volumeBytes: number): number {
  return bytes + emptyEnvironmentBytes + Math.min(Math.floor(bytes / 4), volumeShares(volumeBytes).reserveBytes);
}

/** Returns the size and free space of the volume that holds `directory`. */
export function volumeSpaceSync(directory: string): VolumeSpace {
  return toVolumeSpace(statfsSync(directory), statSync(directory).dev);
}

/** Asynchronous version of `volumeSpaceSync`, for threads that must not block on a hung disk. */
export async function volumeSpaceAsync(directory: string): Promise<VolumeSpace> {
  return toVolumeSpace(await statfs(directory), (await stat(directory)).dev);
}

/**
 * Converts a statfs result. File systems that report no size (ramfs, tmpfs with size=0, many FUSE file systems) count
 * as unlimited.
 */
function toVolumeSpace(stats: StatsFs, device: number): VolumeSpace {
  const { blocks, bsize } = stats;
  if (blocks === 0) return { freeBytes: Infinity, volumeBytes: Infinity };
  return { freeBytes: usableBlocks(stats, device) * bsize, volumeBytes: blocks * bsize };
}

/** Returns by how much a file can grow: the free space, and the blocks after its end. Infinity if that is unknown. */
export function growthRoomOf(path: string): Promise<number> {
  return Promise.all([stat(path), volumeSpaceAsync(path)]).then(
    ([{ blocks, size }, { freeBytes }]) => freeBytes + Math.max(0, blocks * 512 - size),
    () => Infinity,
  );
}
