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
import { syncDirectory, writeChunks, type Logger } from "../../platform/base/index.js";
import type { JobPool, OutgoingSnapshot, SnapshotClient } from "../../jobs/index.js";
import { formatV2Store, memberIdText, parseConfState, parseMember } from "../../state/membership/index.js";
import type { Histogram, Registry } from "../../platform/metrics/index.js";
import { removeLargeFile } from "../../platform/native/index.js";
import type { PeerNetwork, SnapshotBytes } from "../../peer/index.js";
import type { Message } from "../../raft/index.js";
import { volumeSpaceAsync, isEnvironmentFile, freeBytesForRebuild } from "../../storage/backend/index.js";
import {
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

  constructor(options: SnapshotFilesOptions) {
    this.#options = options;
    this.#syncs = options.registry.histogram("etcd_snap_db_fsync_duration_seconds");
    this.#saves = options.registry.histogram("etcd_snap_db_save_total_duration_seconds");
  }

  open(message: Message, opened: (snapshot: OpenSnapshot | Error) => void): void {
    this.#options.client
      .openFile(this.#sendsLmdb(message.to))
      .then((file) => opened(mergeSnapshot(message, file)), opened);
  }

  /**
   * Returns whether to send LMDB's own file. That file includes its free pages, so if they make up most of it, a bbolt
   * file arrives sooner.
   */
  #sendsLmdb(to: bigint): boolean {
    const { network, progress } = this.#options;
    return network.acceptsLmdb(to) && 2 * progress.dbSizeInUse > progress.dbSize;
  }

  async keep({ snapshot, from }: Message, bytes: SnapshotBytes): Promise<void> {
    if (snapshot === null) throw new SnapshotFileError("the message has no snapshot");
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
      const size = await writeFlushed(temporary, bytes, this.#syncs);
      this.#saves.observe((performance.now() - startMs) / 1000);
      await this.#checkSpace(temporary, size);
      await this.#options.jobs.checkSnapshot(temporary, { index, term });
      await rename(temporary, path);
      await syncDirectory(directory);
      return size;
    } catch (error) {
      await removeLargeFile(temporary);
      throw error;
    }
  }

  /**
   * Throws unless there is space to install the snapshot. This must be checked now, because once Raft has accepted a
   * snapshot, the member cannot continue without installing it.
   */
  async #checkSpace(path: string, size: number): Promise<void> {
    const { directory, space = volumeSpaceAsync } = this.#options;
    const { freeBytes, volumeBytes } = await space(directory);
    // An LMDB file becomes the database itself.
    const needed = freeBytesForRebuild(isEnvironmentFile(path) ? 0 : size, volumeBytes);
    if (freeBytes >= needed) return;
    throw new SnapshotFileError(
      `not enough disk space to install the snapshot: ${needed} bytes are needed, ${freeBytes} are free`,
    );
  }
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
  if (made !== undefined) await syncDirectory(dirname(path));
}

/** Pairs the file with Raft's message. The message takes on the file's metadata, which may be that of a later entry. */
function mergeSnapshot(message: Message, file: OutgoingSnapshot): OpenSnapshot | Error {
  const { index, term, confState, fileBytes } = file.state;
  if (index < message.snapshot!.index) {
    file.drop();
    return new Error(`the store is only at entry ${index}, before the requested snapshot`);
  }
  const snapshot = { index, term, confState: parseConfState(confState), data: v2StoreOf(file.state) };
  return {
    message: { ...message, snapshot },
    size: fileBytes,
    bytes: file.chunks(),
    drop: () => file.drop(),
  };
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
