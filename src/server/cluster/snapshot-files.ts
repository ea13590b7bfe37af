/**
 * Manages the snapshot files that members send to each other.
 *
 * Sending: the file holds the store's current state, and its metadata replaces that in Raft's message, as in etcd's
 * merged snapshot message. etcd members get a bbolt file. etcd-ts members get LMDB's own file, which neither side has
 * to convert.
 *
 * Receiving: the file is written and synced, then read in full and verified, before Raft sees the message. It is
 * rejected, with no other effect, if it is corrupt or truncated, does not match its message, or cannot be installed for
 * lack of space.
 *
 *   member/snap/<index>.snap.db.tmp-<n>   being received
 *   member/snap/<index>.snap.db           complete, synced and verified; kept until the store includes it
 *
 * Thread: main. Files are written on libuv's threads and verified by a job.
 */
import { randomUUID } from "node:crypto";
import { mkdir, open, readdir, rename } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import type { ApplyProgress } from "../../apply/index.js";
import { syncPathAsync, writeChunks, type Logger } from "../../platform/base/index.js";
import type { JobPool, OutgoingSnapshot, SnapshotClient } from "../../jobs/index.js";
import { formatV2Store, memberIdText, parseConfState, parseMember } from "../../state/membership/index.js";
import type { Histogram, Registry } from "../../platform/metrics/index.js";
import { removeLargeFile } from "../../platform/native/index.js";
import type { PeerNetwork, SnapshotBytes } from "../../peer/index.js";
import type { SnapshotMessage } from "../../raft/index.js";
import { freeBytesForRebuild, volumeShares, volumeSpaceAsync, type VolumeSpace } from "../../storage/backend/index.js";
import {
  announcedBytesOf,
  formatHeadBytes,
  formatOfHead,
  SnapshotFileError,
  snapshotIndexOf,
  snapshotPath,
  type SnapshotPosition,
  type SnapshotState,
} from "../../storage/snap/index.js";
import type { MemberSnapshots, OpenSnapshot } from "../raft/snapshot-sender.js";

/** Maximum number of snapshots being received at once. Each sender sends this member one at a time. */
const receivingMax = 4;

interface SnapshotFilesOptions {
  /** The path of member/snap. */
  readonly directory: string;
  readonly client: Pick<SnapshotClient, "openFile">;
  readonly jobs: Pick<JobPool, "checkSnapshot">;
  readonly network: Pick<PeerNetwork, "acceptsLmdb">;
  readonly progress: Readonly<Pick<ApplyProgress, "dbSize" | "dbSizeInUse">>;
  readonly registry: Registry;
  readonly logger: Logger;
  /** Returns the free and total space of the volume that holds the directory and the database. */
  readonly space?: typeof volumeSpaceAsync;
}

export class SnapshotFiles implements MemberSnapshots {
  readonly #options: SnapshotFilesOptions;
  readonly #syncs: Histogram;
  readonly #saves: Histogram;
  /** Names of the files being received. */
  readonly #receiving = new Set<string>();
  /**
   * Size of the database that the last bbolt file would have become, if there was no space for it. Only the whole file
   * shows this size, so it is remembered in order to reject the next one before it is transferred.
   */
  #rejectedBuiltBytes = 0;

  constructor(options: SnapshotFilesOptions) {
    this.#options = options;
    this.#syncs = options.registry.histogram("etcd_snap_db_fsync_duration_seconds");
    this.#saves = options.registry.histogram("etcd_snap_db_save_total_duration_seconds");
  }

  open(to: bigint, opened: (snapshot: OpenSnapshot | Error) => void): void {
    this.#options.client.openFile(this.#sendsLmdb(to)).then((file) => opened(openSnapshotOf(file)), opened);
  }

  /**
   * Returns whether to send LMDB's own file. That file includes its free pages, so if they make up most of it, a bbolt
   * file arrives sooner.
   */
  #sendsLmdb(to: bigint): boolean {
    const { network, progress } = this.#options;
    return network.acceptsLmdb(to) && 2 * progress.dbSizeInUse > progress.dbSize;
  }

  async keep({ snapshot, from }: SnapshotMessage, bytes: SnapshotBytes): Promise<void> {
    if (this.#receiving.size >= receivingMax) throw new Error("too many snapshots are being received");
    const { logger } = this.#options;
    const logFields = { "incoming-snapshot-index": snapshot.index, "remote-snapshot-sender-id": memberIdText(from) };
    logger.info("receiving database snapshot", logFields);
    const name = `${basename(snapshotPath("", snapshot.index))}.tmp-${randomUUID()}`;
    this.#receiving.add(name);
    try {
      const size = await this.#write(snapshot, name, bytes);
      logger.info("received and saved database snapshot", { ...logFields, "incoming-snapshot-size-bytes": size });
    } catch (error) {
      logger.error("failed to save incoming database snapshot", { ...logFields, error: (error as Error).message });
      throw error;
    } finally {
      this.#receiving.delete(name);
    }
  }

  drop(index: number): Promise<void> {
    return removeLargeFile(snapshotPath(this.#options.directory, index));
  }

  /**
   * Removes the snapshots up to `index`, which the store already includes, and any files left by interrupted transfers.
   */
  async dropUpTo(index: number): Promise<void> {
    const { directory } = this.#options;
    const names = await readdir(directory).catch(() => []);
    for (const name of names) {
      const fileIndex = snapshotIndexOf(name);
      const isAbandoned = name.includes(".snap.db.tmp-") && !this.#receiving.has(name);
      if (fileIndex > index || (fileIndex === -1 && !isAbandoned)) continue;
      await removeLargeFile(join(directory, name));
    }
  }

  /** Writes and verifies the file, then renames it into place. Returns its size. */
  async #write({ index, term }: SnapshotPosition, name: string, bytes: SnapshotBytes): Promise<number> {
    const { directory } = this.#options;
    await makeSnapDir(directory);
    const path = snapshotPath(directory, index);
    const temporary = join(directory, name);
    const startMs = performance.now();
    try {
      const size = await writeFlushed(temporary, this.#checkedForSize(bytes), this.#syncs);
      this.#saves.observe((performance.now() - startMs) / 1000);
      await this.#check(temporary, size, { index, term });
      await rename(temporary, path);
      await syncPathAsync(directory);
      return size;
    } catch (error) {
      await removeLargeFile(temporary);
      throw error;
    }
  }

  /** Passes `bytes` on, but throws before the first chunk if the size in the file's header exceeds the free space. */
  async *#checkedForSize(bytes: SnapshotBytes): SnapshotBytes {
    const space = await this.#space();
    let head: Buffer | null = Buffer.alloc(0);
    for await (const chunk of bytes) {
      if (head !== null) head = Buffer.concat([head, chunk.subarray(0, formatHeadBytes)]);
      if (head !== null && head.length >= formatHeadBytes) {
        const fileBytes = announcedBytesOf(head);
        const builtBytesMax = formatOfHead(head) === "bbolt" ? 2 * fileBytes : 0;
        const builtBytes = Math.min(this.#rejectedBuiltBytes, builtBytesMax);
        if (!fits(space, fileBytes, builtBytes)) throw noSpaceError(space, fileBytes + (builtBytes || builtBytesMax));
        head = null;
      }
      yield chunk;
    }
  }

  /**
   * Verifies a received file of `size` bytes, and throws unless there is space to install it. This must be checked now,
   * because once Raft has accepted a snapshot, the member cannot continue without installing it.
   */
  async #check(path: string, size: number, position: SnapshotPosition): Promise<void> {
    const { freeBytes } = await this.#space();
    const builtBytes = await this.#options.jobs.checkSnapshot(path, position, freeBytes);
    const space = await this.#space();
    const isRejected = !fits(space, 0, builtBytes);
    this.#rejectedBuiltBytes = isRejected ? builtBytes : 0;
    if (isRejected) throw noSpaceError({ ...space, freeBytes: space.freeBytes + size }, size + builtBytes);
  }

  #space(): Promise<VolumeSpace> {
    const { directory, space = volumeSpaceAsync } = this.#options;
    return space(directory);
  }
}

/** Returns whether a volume has room for a snapshot of `fileBytes`, and for a database of `builtBytes` built from it. */
function fits({ freeBytes, volumeBytes }: VolumeSpace, fileBytes: number, builtBytes: number): boolean {
  return freeBytes >= fileBytes + freeBytesForRebuild(builtBytes, volumeBytes) + volumeShares(volumeBytes).floorBytes;
}

/** Returns the error that names the free space for files of `bytes`, including what the member may reserve from it. */
function noSpaceError({ freeBytes, volumeBytes }: VolumeSpace, bytes: number): SnapshotFileError {
  const { floorBytes, headroomBytes } = volumeShares(volumeBytes);
  const neededMebibytes = Math.ceil((bytes + headroomBytes + floorBytes) / 2 ** 20) + 1;
  const error = new SnapshotFileError(
    `not enough disk space to install the snapshot: ${neededMebibytes} MiB must be free, ` +
      `but only ${Math.floor(freeBytes / 2 ** 20)} MiB are`,
  );
  return Object.assign(error, { code: "ENOSPC" });
}

/** Writes and syncs a file that must not exist yet. Returns its size. */
export async function writeFlushed(path: string, bytes: SnapshotBytes, syncs?: Histogram): Promise<number> {
  const file = await open(path, "wx", 0o600);
  try {
    const size = await writeChunks(file, bytes);
    const startMs = performance.now();
    await file.sync();
    syncs?.observe((performance.now() - startMs) / 1000);
    return size;
  } finally {
    await file.close();
  }
}

/** Creates member/snap if it is missing, and syncs its parent so that it survives a power failure. */
export async function makeSnapDir(path: string): Promise<void> {
  const made = await mkdir(path, { recursive: true, mode: 0o700 });
  if (made !== undefined) await syncPathAsync(dirname(path));
}

function openSnapshotOf(file: OutgoingSnapshot): OpenSnapshot | Error {
  const { index, term, confState, fileBytes } = file.state;
  // A new member can be elected while it is still installing its first snapshot.
  if (confState.length === 0) {
    file.drop();
    return new Error("the store is empty");
  }
  const snapshot = { index, term, confState: parseConfState(confState), data: v2StoreOf(file.state) };
  return { snapshot, size: fileBytes, bytes: file.chunks(), drop: () => file.drop() };
}

/** Returns the membership in the v2 store format, which etcd puts into a snapshot message. */
export function v2StoreOf({ members, removedMembers, clusterVersion }: SnapshotState): Uint8Array {
  const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString();
  return formatV2Store({
    members: members.map(parseMember),
    removed: removedMembers.map((key) => BigInt(`0x${textOf(key)}`)),
    clusterVersion: clusterVersion === null ? null : textOf(clusterVersion),
  });
}
