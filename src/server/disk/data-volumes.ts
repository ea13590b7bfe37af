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
import { volumeSpaceAsync, type VolumeSpace } from "../../storage/backend/index.js";
import type { Wal } from "../../storage/wal/index.js";
import type { MemberPaths } from "./member-paths.js";

/** The unit of `Stats.blocks`. */
const blockBytes = 512;
/** The values of `StatsFs.type` for Btrfs, ZFS and bcachefs. */
const copyOnWriteTypes = new Set([0x9123683e, 0x2fc12fc1, 0xca451a4e]);

/** The space of the database's volume, and that of the WAL's. */
export interface VolumesUsage extends VolumeSpace {
  /** Size of the database's reserve. */
  readonly reservedBytes: number;
  readonly walFreeBytes: number;
  readonly isOneVolume: boolean;
}

export class DataVolumes {
  readonly #paths: Pick<MemberPaths, "dbPath" | "walDir">;
  readonly #wal: Pick<Wal, "isSpaceLow">;
  #isCopyOnWrite: boolean | undefined;

  constructor(paths: Pick<MemberPaths, "dbPath" | "walDir">, wal: Pick<Wal, "isSpaceLow">) {
    this.#paths = paths;
    this.#wal = wal;
  }

  async usage(): Promise<VolumesUsage> {
    const { dbPath, walDir } = this.#paths;
    const { dev, blocks, size } = await stat(dbPath);
    this.#isCopyOnWrite ??= copyOnWriteTypes.has((await statfs(dbPath)).type >>> 0);
    const isOneVolume = (await stat(walDir)).dev === dev;
    const space = await volumeSpaceAsync(dbPath);
    const walSpace = isOneVolume ? space : await volumeSpaceAsync(walDir);
    return {
      ...space,
      reservedBytes: this.#isCopyOnWrite ? 0 : Math.max(0, blocks * blockBytes - size),
      // A user's disk quota shows only in the WAL's failure to allocate a segment.
      walFreeBytes: this.#wal.isSpaceLow ? 0 : walSpace.freeBytes,
      isOneVolume,
    };
  }

  /** Enlarges the reserve to `bytes`. Resolves to false if the disk is full. */
  async reserve(bytes: number): Promise<boolean> {
    return this.#isCopyOnWrite === true || allocateAfterEnd(this.#paths.dbPath, bytes);
  }
}
