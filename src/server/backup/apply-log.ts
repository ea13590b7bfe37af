/**
 * Rebuilds a state of the cluster from its backup, by applying log entries to a snapshot with the same code that a
 * member runs.
 *
 * Thread: the main thread of a command-line tool. Nothing else may use the directory.
 */
import { createWriteStream, statSync } from "node:fs";
import { rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { ApplyMessageWriter, ApplyThread, type FromApply } from "../../apply/index.js";
import { BackupError, revisionOf, type StateBuilder } from "../../backup/index.js";
import { bufferBytes, silentLogger, type EntryBatch } from "../../platform/base/index.js";
import {
  Bucket,
  metaKey,
  revisionKey,
  summarizeEnvironment,
  type NewEnvironment,
} from "../../storage/backend/index.js";
import { BoltFile } from "../../storage/bolt/index.js";
import { Registry } from "../../platform/metrics/index.js";
import { crc32c, Mailbox } from "../../platform/native/index.js";
import type { RecordListener } from "../../storage/mvcc/index.js";
import { copyFile, databaseBytes } from "../../storage/snap/index.js";
import { quotaFor } from "../disk/new-data-dir.js";
import { requireSpaceToCopy } from "../disk/staging-space.js";
import { writeBoltFile } from "../offline/to-etcd.js";

const mailboxBytes = bufferBytes("replayMailbox");
/** Maximum number of bytes sent to the apply loop before waiting for it to catch up. */
const sentBytesMax = 8 << 20;
/** Share of a database that may be unused before it is worth copying once more. */
const wastedShareMax = 0.05;

/** Observes a replay. */
export interface ReplayListener {
  /** Called once, before any write, with the bbolt file from which the replay starts. */
  started(snapshotPath: string): void;
  /** `record` is an encoded `KeyValue`, and is valid only during the call. */
  written(record: Uint8Array, revision: number, isDelete: boolean, timeMs: number): void;
}

interface BuilderOptions {
  readonly listener?: ReplayListener;
  /** Receives the progress of each conversion from bbolt to LMDB. */
  readonly onProgress?: ((bytes: number, total: number) => void) | undefined;
}

interface BuiltDatabase {
  readonly environment: NewEnvironment;
  readonly keys: number;
  /** Index of the last entry that it includes. */
  readonly consistentIndex: number;
}

/**
 * Builds a database from a backup's snapshot and entries. Its methods throw `BackupError`, `RestoreError`,
 * `SnapshotFileError` or `BoltError`.
 */
export class BackupStateBuilder implements StateBuilder {
  readonly #directory: string;
  readonly #snapshotPath: string;
  readonly #dbPath: string;
  readonly #listener: ReplayListener | undefined;
  readonly #onProgress: BuilderOptions["onProgress"];
  #snapshotRevision = 0;
  #timeMs = 0;
  /**
   * Applies the Raft entries. Null until the first one, so that a snapshot with no entries to replay is converted
   * from bbolt to LMDB only if that is the format asked for.
   */
  #replay: Replay | null = null;

  /** Temporary files are created in `directory`, which must exist. */
  constructor(directory: string, { listener, onProgress }: BuilderOptions = {}) {
    this.#onProgress = onProgress;
    this.#listener = listener;
    this.#directory = directory;
    this.#snapshotPath = join(directory, "snapshot.db");
    this.#dbPath = join(directory, "db");
  }

  async load(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    await pipeline(chunks, createWriteStream(this.#snapshotPath, { mode: 0o600 }));
    const file = BoltFile.open(this.#snapshotPath);
    try {
      this.#snapshotRevision = revisionOf(file);
    } finally {
      file.close();
    }
  }

  async apply(batch: EntryBatch, revisionMax: number, timeMs: number): Promise<number> {
    this.#replay ??= await this.#startReplay();
    if (this.#listener !== undefined && timeMs !== this.#timeMs) {
      await this.#replay.settle();
      this.#timeMs = timeMs;
    }
    return this.#replay.apply(batch, revisionMax);
  }

  async revision(): Promise<number> {
    return this.#replay === null ? this.#snapshotRevision : this.#replay.settle();
  }

  async close(): Promise<void> {
    if (this.#replay === null) this.#listener?.started(this.#snapshotPath);
    else await this.#replay.close();
  }

  /**
   * Closes the database, and returns the path of a bbolt file that holds the resulting state. Removes the other copies
   * of the data, so that at most two exist at a time.
   */
  async finish(): Promise<string> {
    if (this.#replay === null) return this.#snapshotPath;
    await this.#replay.close();
    return this.#convertToBolt();
  }

  /** Like `finish`, but schedules a compaction at `revision`, so that no client can read the history before it. */
  async finishCompacted(revision: number): Promise<string> {
    await this.#convertFromBolt(await this.finish(), revision);
    return this.#convertToBolt();
  }

  /** Like `finish`, but the result is an LMDB file, which can become a member's database. */
  async finishDatabase(): Promise<BuiltDatabase> {
    const replay = (this.#replay ??= await this.#startReplay());
    await replay.close();
    const environment = { dbPath: this.#dbPath, quotaBytes: quotaFor(statSync(this.#dbPath).size) };
    // The log holds the cluster's compactions but not its defragmentations, so the file could exceed the quota.
    if (summarizeEnvironment(environment).wastedShare > wastedShareMax)
      await this.#convertFromBolt(await this.#convertToBolt());
    return { environment, keys: replay.liveKeys, consistentIndex: replay.lastIndex };
  }

  /** Replaces the LMDB file with a bbolt file, and returns its path. */
  async #convertToBolt(): Promise<string> {
    const path = join(this.#directory, "state.db");
    await writeBoltFile(this.#dbPath, path, () => {});
    await rm(this.#dbPath);
    return path;
  }

  /** Replaces a bbolt file with the LMDB file. */
  async #convertFromBolt(path: string, compactRevision?: number): Promise<void> {
    const fileBytes = databaseBytes(path);
    const file = BoltFile.open(path, fileBytes);
    try {
      requireSpaceToCopy(file, this.#directory);
      const onProgress = (bytes: number): void => this.#onProgress?.(bytes, fileBytes);
      const { into } = await copyFile({
        from: file,
        dbPath: this.#dbPath,
        quotaBytes: quotaFor(fileBytes),
        onProgress,
      });
      if (compactRevision !== undefined)
        into.put(Bucket.Meta, metaKey.scheduledCompactRevision, revisionKey(compactRevision, 0), false);
      await into.flush().finally(() => into.close());
    } finally {
      file.close();
    }
    await rm(path);
  }

  async #startReplay(): Promise<Replay> {
    const listener = this.#listener;
    listener?.started(this.#snapshotPath);
    const quotaBytes = quotaFor(databaseBytes(this.#snapshotPath));
    await this.#convertFromBolt(this.#snapshotPath);
    const replay = await Replay.start(
      this.#dbPath,
      quotaBytes,
      listener && ((record, revision, isDelete) => listener.written(record, revision, isDelete, this.#timeMs)),
    );
    await replay.settle();
    return replay;
  }
}

/** Runs the apply loop on the calling thread, with no client waiting for responses. */
class Replay {
  readonly #thread: ApplyThread;
  readonly #toApply: Mailbox;
  readonly #failed: Promise<never>;
  readonly #writer = new ApplyMessageWriter();
  #revision = 0;
  #lastIndex = 0;
  #sentBytes = 0;

  private constructor(thread: ApplyThread, toApply: Mailbox, lastIndex: number, failed: Promise<never>) {
    this.#thread = thread;
    this.#toApply = toApply;
    this.#lastIndex = lastIndex;
    this.#failed = failed;
  }

  static async start(dbPath: string, quotaBackendBytes: number, recordListener?: RecordListener): Promise<Replay> {
    const toApply = new Mailbox(mailboxBytes);
    let lastIndex = 0;
    let fail: (error: Error) => void = () => {};
    const failed = new Promise<never>((_, reject) => (fail = reject));
    failed.catch(() => {});
    const post = (message: FromApply): void => {
      if (message.type === "ready") lastIndex = message.consistentIndex;
      if (message.type === "fatal") fail(new BackupError(`failed to apply the backup's log: ${message.message}`));
    };
    const thread = await ApplyThread.start(
      {
        backendPath: dbPath,
        memberId: 0n,
        clusterId: 0n,
        methods: [],
        toApply: toApply.handle,
        toMain: 0,
        quotaBackendBytes,
        backendBatchLimit: 10_000,
        backendBatchIntervalMs: 100,
        // Skips the check of the whole file at the start. Building the key index verifies each record.
        backendCheckIntervalMs: Infinity,
        snapshotDir: dirname(dbPath),
        // The default. A learner beyond it is accepted if its entry says so, or once it has started.
        maxLearners: 1,
        warningApplyDurationMs: Infinity,
        logLevel: "error",
      },
      {
        post,
        recordListener,
        fromMain: toApply,
        toMain: { send: () => true },
        reply: () => {},
        crc32c,
        schedule: (run) => void setImmediate(run),
        clock: performance,
        registry: new Registry(),
        logger: silentLogger,
      },
    );
    return new Replay(thread, toApply, lastIndex, failed);
  }

  get lastIndex(): number {
    return this.#lastIndex;
  }

  get liveKeys(): number {
    return this.#thread.liveKeys;
  }

  /**
   * Applies the entries of `batch` until the revision reaches `revisionMax`. Returns the index of the last entry sent
   * to the apply loop.
   */
  async apply(batch: EntryBatch, revisionMax: number): Promise<number> {
    if (batch.firstIndex !== this.#lastIndex + 1)
      throw new BackupError(
        `the log continues with entry ${batch.firstIndex}, but the state ends at ${this.#lastIndex}`,
      );
    while (this.#lastIndex < batch.lastIndex) {
      // An entry raises the revision by at most one.
      if (this.#revision >= revisionMax) await this.settle();
      const revisionsLeft = revisionMax - this.#revision;
      if (revisionsLeft <= 0) break;
      await this.#send(batch.slice(this.#lastIndex + 1, Math.min(batch.lastIndex, this.#lastIndex + revisionsLeft)));
    }
    return this.#lastIndex;
  }

  async #send(batch: EntryBatch): Promise<void> {
    this.#writer.entries(batch, new Uint32Array(batch.count), 0, batch.term);
    this.#sentBytes += this.#writer.length;
    if (this.#sentBytes > sentBytesMax) {
      await this.settle();
      this.#sentBytes = this.#writer.length;
    }
    this.#toApply.send(this.#writer.bytes, this.#writer.length);
    this.#writer.trim();
    this.#lastIndex = batch.lastIndex;
    // Assume one revision per entry. This is an upper bound, until `settle` reads the actual revision.
    this.#revision += batch.count;
  }

  /** Waits until everything sent has been applied, and returns the revision. */
  async settle(): Promise<number> {
    this.#revision = await Promise.race([this.#thread.settled(), this.#failed]);
    return this.#revision;
  }

  /** Closes the database. */
  async close(): Promise<void> {
    await this.settle();
    await Promise.race([this.#thread.handle({ type: "stop" }), this.#failed]);
    this.#toApply.close();
  }
}
