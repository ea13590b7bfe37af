/**
 * The state that a cluster had, from its backup: the log behind a snapshot is applied to it as by each member, up to the
 * entry that led to that state. What comes of it is another snapshot's file, without a digest.
 *
 * Thread: main, of a tool; nobody else uses the folder.
 */
import { dirname, join } from "node:path";
import { ApplyMessageWriter, ApplyThread, type FromApply } from "../../apply/index.js";
import {
  BackupError,
  readBatches,
  storedLog,
  type BackupStore,
  type RestorePlan,
  type RestoreTarget,
} from "../../backup/index.js";
import { silentLogger, type EntryBatch } from "../../base/index.js";
import type { BoltFile } from "../../bolt/index.js";
import { Registry } from "../../metrics/index.js";
import { crc32c, Mailbox } from "../../native/index.js";
import { copyFile } from "../../storage/snap/index.js";
import { quotaFor } from "../disk/new-folder.js";
import { writeBoltFile } from "../disk/to-etcd.js";

const mailboxBytes = 64 << 20;
/** Sent before it is waited for. */
const sentBytesMax = 8 << 20;

export interface LogToApply {
  readonly store: BackupStore;
  readonly plan: RestorePlan;
  readonly target: RestoreTarget;
  /** Where the database and the file are made. */
  readonly folder: string;
  /** Hears how many of the log's entries are applied. */
  readonly onProgress: (entries: number, total: number) => void;
}

/** Applies the log to the plan's snapshot, whose file is open; returns the path of the new file. Throws BackupError, SnapshotFileError or BoltError. */
export async function applyLog(
  file: BoltFile,
  fileBytes: number,
  { store, plan, target, folder, onProgress }: LogToApply,
): Promise<string> {
  const dbPath = join(folder, "db");
  const quotaBytes = quotaFor(fileBytes);
  const { into } = await copyFile({ from: file, dbPath, quotaBytes });
  try {
    await into.flush();
  } finally {
    into.close();
  }
  const replay = await Replay.start(dbPath, quotaBytes);
  const first = plan.snapshot.index;
  const last = plan.logs.at(-1)!.index;
  for await (const { log, bytes } of storedLog(store, plan)) {
    if (!(await replay.apply(log.name, bytes, target))) break;
    onProgress(log.index - first, Math.max(log.index, last) - first);
  }
  const revision = await replay.end();
  if (target.revision !== undefined && revision !== target.revision)
    throw new BackupError(`the log leads to revision ${revision}, not to ${target.revision}`);
  const path = join(folder, "state.db");
  await writeBoltFile(dbPath, path, () => {});
  return path;
}

/** Apply, as a member runs it, without a thread of its own and without anybody who waits for answers. */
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

  static async start(dbPath: string, quotaBackendBytes: number): Promise<Replay> {
    const toApply = new Mailbox(mailboxBytes);
    let lastIndex = 0;
    let fail: (error: Error) => void = () => {};
    const failed = new Promise<never>((_, reject) => (fail = reject));
    failed.catch(() => {});
    const post = (message: FromApply): void => {
      if (message.type === "ready") lastIndex = message.consistentIndex;
      if (message.type === "fatal") fail(new BackupError(`the log cannot be applied: ${message.message}`));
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
        snapshotDir: dirname(dbPath),
        maxLearners: Number.MAX_SAFE_INTEGER,
        warningApplyDurationMs: Infinity,
        logLevel: "error",
      },
      {
        post,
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

  /** Applies a file of the log; false: the target is reached, and nothing behind it was applied. */
  async apply(
    name: string,
    bytes: Uint8Array,
    { revision = Infinity, timeMs = Infinity }: RestoreTarget,
  ): Promise<boolean> {
    await this.#settle();
    for (const { batch, timeMs: committedMs } of readBatches(name, bytes)) {
      if (committedMs > timeMs) return false;
      for (let next = Math.max(this.#lastIndex + 1, batch.firstIndex); next <= batch.lastIndex;) {
        // An entry raises the revision by one at most.
        if (this.#revision >= revision) await this.#settle();
        const room = revision - this.#revision;
        if (room <= 0) return false;
        const last = Math.min(batch.lastIndex, next + room - 1);
        await this.#send(batch.slice(next, last));
        next = last + 1;
      }
    }
    return true;
  }

  async #send(batch: EntryBatch): Promise<void> {
    this.#writer.entries(batch, new Uint32Array(batch.count), 0, batch.term);
    this.#sentBytes += this.#writer.length;
    if (this.#sentBytes > sentBytesMax) {
      await this.#settle();
      this.#sentBytes = this.#writer.length;
    }
    this.#toApply.send(this.#writer.bytes, this.#writer.length);
    this.#writer.trim();
    this.#lastIndex = batch.lastIndex;
    // At most; `#settle` says how much it is.
    this.#revision += batch.count;
  }

  async #settle(): Promise<void> {
    this.#revision = await Promise.race([this.#thread.settled(), this.#failed]);
  }

  /** Closes the database, and returns its revision. */
  async end(): Promise<number> {
    await this.#settle();
    await Promise.race([this.#thread.handle({ type: "stop" }), this.#failed]);
    this.#toApply.close();
    return this.#revision;
  }
}
