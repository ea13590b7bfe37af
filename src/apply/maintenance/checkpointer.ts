/**
 * Writes checkpoints of the key index, so that startup does not have to read all records. A checkpoint is written at
 * shutdown, periodically, and when requests stop, if enough has changed. Only compaction is blocked during the write.
 * A large store also gets one before a compaction that would invalidate the last, so that it always has a usable one.
 *
 * Thread: apply.
 */
import type { Clock, Logger } from "../../platform/base/index.js";
import { largeDatabaseBytes, type Backend } from "../../storage/backend/index.js";
import {
  CheckpointWriter,
  type CheckpointFile,
  type MvccStore,
  type MvccStoreOptions,
} from "../../storage/mvcc/index.js";
import type { Compactor } from "./compactor.js";
import type { Pacer } from "./pacer.js";

/**
 * While the member runs, the key index checkpoint file is flushed in chunks of `flushBytes`. After each flush, the
 * writer sleeps `throttleFactor` times as long as the flush took.
 */
const flushBytes = 2 << 20;
const throttleFactor = 2;
/**
 * While the member runs, the key index is serialized in slices of `sliceMs`, with a sleep of `sliceSleepMs` after each.
 * All members write a checkpoint after the same compaction, so at full speed it would delay every client's requests.
 * While a compaction waits for the checkpoint, its pacer sets the sleeps instead.
 */
const sliceMs = 0.25;
const sliceSleepMs = 3;
/** The pause after a key index checkpoint is at least this many times as long as writing it took, without those sleeps. */
const pauseFactor = 20;
/** A member is idle if it has had no requests and nothing to flush for this long. */
const idleMs = 1000;

/** Thresholds that decide when a key index checkpoint is worth writing. */
export interface CheckpointLimits {
  /**
   * Minimum number of key-value records in the store for writing a key index checkpoint. With fewer, reading them all
   * at startup is just as fast.
   */
  readonly recordsMin: number;
  /** Minimum number of revisions since the last key index checkpoint, unless that is no longer usable. */
  readonly revisionsMin: number;
  /** Size of the store, and of the writes since the last key index checkpoint, at which neither minimum applies. */
  readonly largeBytes?: number;
  /** Minimum time between two key index checkpoints, unless the member is idle. */
  readonly pauseMsMin: number;
}

export const checkpointLimits: CheckpointLimits = { recordsMin: 50_000, revisionsMin: 50_000, pauseMsMin: 60_000 };

interface CheckpointerOptions extends CheckpointLimits {
  readonly file: CheckpointFile;
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly compactor: Pick<Compactor, "withoutCompaction"> & { readonly pacer: Pick<Pacer, "pause" | "share"> };
  readonly crc32c: MvccStoreOptions["crc32c"];
  /** Returns true while an entry is partly applied. */
  readonly isBusy: () => boolean;
  /** Yields to the other tasks queued on this thread. */
  readonly yield: () => Promise<void>;
  readonly sleep: (milliseconds: number) => Promise<void>;
  /** Runs a function once after the given time. If undefined, only a flush or the shutdown starts a checkpoint. */
  readonly after: ((milliseconds: number, run: () => void) => void) | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class Checkpointer {
  readonly #options: CheckpointerOptions;
  readonly #largeBytes: number;
  /** Revision of the key index checkpoint on disk, and the store's epoch at the time. The latter is NaN if there is none. */
  #revision: number;
  #epoch: number;
  /** Bytes flushed since that checkpoint began. */
  #flushedBytes = 0;
  /** Earliest start of the next checkpoint under load, and on an idle member. */
  #notBefore: number;
  #idleNotBefore = 0;
  #hasTimer = false;
  #wasActive = false;
  #writing: Promise<void> | null = null;
  #isEnding = false;
  /** Time slept between the slices of the current checkpoint. */
  #sleptMs = 0;

  /** `loaded` is the revision of the key index checkpoint from which the store was opened, or 0 if there was none. */
  constructor(options: CheckpointerOptions, loaded: number) {
    this.#options = options;
    this.#revision = loaded;
    this.#epoch = loaded > 0 ? options.store.epoch : Number.NaN;
    this.#largeBytes = options.largeBytes ?? largeDatabaseBytes;
    this.#notBefore = options.clock.now() + options.pauseMsMin;
  }

  /** Called when the backend has flushed. */
  committed(bytes = 0): void {
    this.#flushedBytes += bytes;
    this.markActive();
    this.#schedule();
  }

  /** Records that the member is not idle. It is called for each batch of requests, so it does not read the clock. */
  markActive(): void {
    this.#wasActive = true;
  }

  /** Called before a compaction removes records up to `revision`. Resolves when it may. */
  async beforeRemoval(revision: number): Promise<void> {
    await this.#writing;
    if (!this.#isEnding && this.#isLarge && !this.#survives(revision)) await this.#start();
  }

  /** Abandons the checkpoint in progress, and schedules no further ones. */
  stop(): void {
    this.#isEnding = true;
  }

  /**
   * Writes the final key index checkpoint at shutdown, if enough has changed since the last one. The applier and the
   * compactor must have stopped.
   */
  async end(): Promise<void> {
    this.stop();
    await this.#writing;
    if (this.#isDue) await this.#write();
  }

  /** Starts a checkpoint if enough has changed, or sets a timer if it is too early for one. */
  #schedule(): void {
    const { after, backend, clock, store } = this.#options;
    // The key index is not stable during a compaction, which would also have to wait for the checkpoint.
    if (this.#writing !== null || this.#isEnding || store.pendingCompactions.length > 0 || !this.#isDue) return;
    if (this.#wasActive) this.#idleNotBefore = Math.max(this.#idleNotBefore, clock.now() + idleMs);
    this.#wasActive = false;
    const waitMs = Math.min(this.#notBefore, this.#idleNotBefore) - clock.now();
    if (waitMs <= 0) {
      // With unflushed writes, the member is not idle, and another flush will follow.
      if (clock.now() < this.#notBefore && backend.overlayBytes > 0) return;
      void this.#start();
    } else if (!this.#hasTimer) {
      this.#hasTimer = true;
      after?.(waitMs, () => {
        this.#hasTimer = false;
        this.#schedule();
      });
    }
  }

  #start(): Promise<void> {
    return (this.#writing = this.#write().finally(() => {
      this.#writing = null;
      this.#schedule();
    }));
  }

  get #isDue(): boolean {
    const { store, recordsMin, revisionsMin } = this.#options;
    const { currentRevision, compactRevision, liveKeys } = store;
    if (Math.max(liveKeys, currentRevision - compactRevision) < recordsMin && !this.#isLarge) return false;
    const isOld = currentRevision - this.#revision >= revisionsMin || this.#flushedBytes >= this.#largeBytes;
    return isOld || !this.#survives(compactRevision);
  }

  get #isLarge(): boolean {
    return this.#options.backend.sizes().inUse >= this.#largeBytes;
  }

  /** Returns whether there is a checkpoint that is usable after a compaction at this revision. */
  #survives(compactRevision: number): boolean {
    return this.#epoch === this.#options.store.epoch && compactRevision <= this.#revision;
  }

  async #write(): Promise<void> {
    const { clock, compactor, logger, pauseMsMin } = this.#options;
    const startedAt = clock.now();
    this.#sleptMs = 0;
    try {
      await compactor.withoutCompaction(() => this.#writeFile());
    } catch (error) {
      logger.warn("failed to write a checkpoint of the key index; a start will read all records", { error });
      this.#idleNotBefore = clock.now() + pauseMsMin;
    }
    const endedAt = clock.now();
    const pauseMs = pauseFactor * (endedAt - startedAt - this.#sleptMs);
    this.#notBefore = endedAt + Math.max(pauseMsMin, pauseMs);
    this.#idleNotBefore = Math.max(this.#idleNotBefore, endedAt + pauseMs);
  }

  async #writeFile(): Promise<void> {
    const { store, backend, file, crc32c, clock, logger } = this.#options;
    if (!(await file.hasSpaceFor(store.indexBytes))) throw new Error("not enough disk space");
    await this.#waitForEntryEnd();
    const { currentRevision: revision, epoch } = store;
    const flushedBytes = this.#flushedBytes;
    const records = backend.writtenDigest!();
    const writer = await CheckpointWriter.begin(file, crc32c);
    // A compaction beyond the revision would wait for this checkpoint, and then invalidate it.
    const isOutrun = (): boolean => (store.pendingCompactions[0]?.revision ?? 0) > revision;
    const isObsolete = (): boolean => store.epoch !== epoch || isOutrun() || (this.#isEnding && this.#writing !== null);
    try {
      for (const part of store.checkpointParts(revision)) {
        let startedAt = clock.now();
        for (const chunk of part) {
          const workMs = clock.now() - startedAt;
          if (chunk.length === 0 && workMs < sliceMs) continue;
          await Promise.all([writer.add(chunk), this.#throttleCpu(workMs)]);
          await this.#throttleDisk(writer);
          if (isObsolete()) return await writer.abandon();
          startedAt = clock.now();
        }
        await writer.endPart();
      }
      // The key index checkpoint records which keys are attached to leases as of now, so the entries applied so far
      // must be complete and durable.
      await this.#waitForEntryEnd();
      const { consistentIndex } = backend;
      await backend.flush();
      if (store.epoch !== epoch) return await writer.abandon();
      await writer.end({ revision, records }, consistentIndex);
    } catch (error) {
      await writer.abandon();
      throw error;
    }
    this.#revision = revision;
    this.#epoch = epoch;
    this.#flushedBytes -= flushedBytes;
    logger.debug("wrote a checkpoint of the key index", { revision, bytes: writer.bytes });
  }

  async #waitForEntryEnd(): Promise<void> {
    while (this.#options.isBusy()) await this.#options.yield();
  }

  /** Sleeps after a slice, or yields without sleeping if the shutdown is waiting for the checkpoint. */
  async #throttleCpu(workMs: number): Promise<void> {
    const { clock, compactor, sleep, store, yield: yieldNow } = this.#options;
    if (this.#isEnding) return await yieldNow();
    const startedAt = clock.now();
    if (store.pendingCompactions.length > 0) await compactor.pacer.share(workMs, yieldNow);
    else await sleep(sliceSleepMs);
    this.#sleptMs += clock.now() - startedAt;
  }

  /** Flushes and sleeps if enough was written, except at shutdown, when nothing else needs the disk. */
  async #throttleDisk(writer: CheckpointWriter): Promise<void> {
    const { clock, compactor, sleep, store } = this.#options;
    if (this.#isEnding || writer.unflushedBytes < flushBytes) return;
    const startedAt = clock.now();
    await writer.flush();
    const flushMs = clock.now() - startedAt;
    await (store.pendingCompactions.length > 0 ? compactor.pacer.pause(flushMs) : sleep(throttleFactor * flushMs));
  }
}
