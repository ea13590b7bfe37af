/**
 * Measures the volumes of the database and the WAL, and reserves space for the database.
 *
 * The reserve consists of blocks that are allocated after the end of the database file. The file grows into them, so
 * they never have to be released, and a copy of the file does not include them. On a file system that cannot allocate
 * such blocks, the reserve stays empty. So it does on a copy-on-write file system, which needs free space for any write.
 *
 * Thread: main. All I/O runs on libuv's threads.
 */
import { stat, statfs } from "node:fs/promises";
import { allocateAfterEnd } from "../../platform/native/index.js";
import { volumeShares, volumeSpaceAsync, type ReusableSpace, type VolumeSpace } from "../../storage/backend/index.js";
import type { Wal } from "../../storage/wal/index.js";
import type { ApplyClient } from "../requests/apply-client.js";
import type { MemberPaths } from "./member-paths.js";

/** The unit of `Stats.blocks`. */
const blockBytes = 512;
/** The values of `StatsFs.type` for Btrfs, ZFS and bcachefs. */
const copyOnWriteTypes = new Set([0x9123683e, 0x2fc12fc1, 0xca451a4e]);

/** The space of the database's volume, and that of the WAL's. */
export interface VolumesUsage extends VolumeSpace {
  /** Size of the database's reserve. */
  readonly reservedBytes: number;
  /** The database's free pages. They are measured only while free space is scarce. */
  readonly reusable: ReusableSpace;
  readonly walFreeBytes: number;
  readonly isOneVolume: boolean;
}

export class DataVolumes {
  readonly #paths: Pick<MemberPaths, "dbPath" | "walDir">;
  readonly #wal: Pick<Wal, "isSpaceLow">;
  readonly #apply: Pick<ApplyClient, "reusableSpace">;
  /** Whether the last attempt to enlarge the reserve failed, which can be due to a disk quota. */
  #isReserveDenied = false;
  #isCopyOnWrite: boolean | undefined;

  constructor(
    paths: Pick<MemberPaths, "dbPath" | "walDir">,
    wal: Pick<Wal, "isSpaceLow">,
    apply: Pick<ApplyClient, "reusableSpace">,
  ) {
    this.#paths = paths;
    this.#wal = wal;
    this.#apply = apply;
  }

  async usage(): Promise<VolumesUsage> {
    const { dbPath, walDir } = this.#paths;
    const { dev, blocks, size } = await stat(dbPath);
    this.#isCopyOnWrite ??= copyOnWriteTypes.has((await statfs(dbPath)).type >>> 0);
    const isOneVolume = (await stat(walDir)).dev === dev;
    const space = await volumeSpaceAsync(dbPath);
    const walSpace = isOneVolume ? space : await volumeSpaceAsync(walDir);
    const isScarce = this.#isReserveDenied || space.freeBytes < volumeShares(space.volumeBytes).headroomBytes;
    const reusable = isScarce && !this.#isCopyOnWrite ? await this.#apply.reusableSpace() : [];
    // In a sparse copy of the file, free pages may have no blocks.
    const holeBytes = Math.max(0, size - blocks * blockBytes);
    return {
      ...space,
      reusable: reusable.map((bytes) => Math.max(0, bytes - holeBytes)),
      reservedBytes: this.#isCopyOnWrite ? 0 : Math.max(0, blocks * blockBytes - size),
      // A user's disk quota shows only in the WAL's failure to allocate a segment.
      walFreeBytes: this.#wal.isSpaceLow ? 0 : walSpace.freeBytes,
      isOneVolume,
    };
  }

  /** Enlarges the reserve to `bytes`. Resolves to false if the disk is full. */
  async reserve(bytes: number): Promise<boolean> {
    this.#isReserveDenied = this.#isCopyOnWrite !== true && !(await allocateAfterEnd(this.#paths.dbPath, bytes));
    return !this.#isReserveDenied;
  }
}
