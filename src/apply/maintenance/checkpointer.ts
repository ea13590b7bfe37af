/**
 * Writes checkpoints of the key index, so that a start need not read all records: at a stop, and from time to time
 * while the member runs, if much has changed since the last one. Only compaction waits meanwhile. Thread: apply.
 */
import { dirname } from "node:path";
import type { Clock, Logger } from "../../platform/base/index.js";
import { holdForRemoval } from "../../platform/native/index.js";
import { volumeSpaceAsync, volumeShares, type Backend } from "../../storage/backend/index.js";
import { CheckpointWriter, type MvccStore, type MvccStoreOptions } from "../../storage/mvcc/index.js";
import type { Compactor } from "./compactor.js";

/** While the member runs so much is flushed at a time, and the disk then left alone for twice as long as that took. */
const flushBytes = 2 << 20;
const throttleFactor = 2;
/** After a checkpoint comes none for so many times as long as it took. */
const pauseFactor = 20;

/** When a checkpoint is worth its writing. */
interface CheckpointLimits {
  /** With fewer records than this a start reads them as fast. */
  readonly recordsMin: number;
  /** So many new revisions since the last one, or a compaction, which makes it useless. */
  readonly revisionsMin: number;
  /** Between one and the next. */
  readonly pauseMsMin: number;
}

export const checkpointLimits: CheckpointLimits = { recordsMin: 50_000, revisionsMin: 50_000, pauseMsMin: 60_000 };

interface CheckpointerOptions extends CheckpointLimits {
  readonly path: string;
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly compactor: Pick<Compactor, "withoutCompaction">;
  readonly crc32c: MvccStoreOptions["crc32c"];
  /** An entry is under way. */
  readonly isBusy: () => boolean;
  /** Lets what else waits on this thread run. */
  readonly yield: () => Promise<void>;
  readonly sleep: (milliseconds: number) => Promise<void>;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class Checkpointer {
  readonly #options: CheckpointerOptions;
  /** Of the checkpoint that is there. */
  #revision: number;
  #compactRevision: number;
  #notBefore: number;
  #writing: Promise<void> | null = null;
  #isEnding = false;

  /** `loaded`: the revision of the checkpoint from which the store has just been opened; 0: there was none. */
  constructor(options: CheckpointerOptions, loaded: number) {
    this.#options = options;
    this.#revision = loaded;
    this.#compactRevision = loaded > 0 ? options.store.compactRevision : Number.NaN;
    this.#notBefore = options.clock.now() + options.pauseMsMin;
  }

  /** The backend has flushed something. */
  committed(): void {
    const { clock, store } = this.#options;
    if (this.#writing !== null || this.#isEnding || clock.now() < this.#notBefore) return;
    // One that is under way would make it useless at once.
    if (store.pendingCompactions.length > 0 || !this.#isDue) return;
    this.#writing = this.#write().finally(() => (this.#writing = null));
  }

  /** Writes the last one. No entry is applied any more, and compaction has ended. */
  async end(): Promise<void> {
    this.#isEnding = true;
    await this.#writing;
    if (this.#isDue) await this.#write();
  }

  get #isDue(): boolean {
    const { store, recordsMin, revisionsMin } = this.#options;
    const { currentRevision, compactRevision, liveKeys } = store;
    if (Math.max(liveKeys, currentRevision - compactRevision) < recordsMin) return false;
    return compactRevision !== this.#compactRevision || currentRevision - this.#revision >= revisionsMin;
  }

  async #write(): Promise<void> {
    const { clock, compactor, logger, pauseMsMin } = this.#options;
    const startedAt = clock.now();
    try {
      await compactor.withoutCompaction(() => this.#writeFile());
    } catch (error) {
      logger.warn("failed to write a checkpoint of the key index; a start will read all records", { error });
    }
    this.#notBefore = clock.now() + Math.max(pauseMsMin, pauseFactor * (clock.now() - startedAt));
  }

  async #writeFile(): Promise<void> {
    const { store, backend, path, crc32c, logger } = this.#options;
    await this.#checkSpace();
    await this.#waitForEntryEnd();
    const { currentRevision: revision, compactRevision, epoch } = store;
    const records = backend.recordsDigest!();
    const writer = await CheckpointWriter.begin(path, crc32c);
    const isObsolete = (): boolean => store.epoch !== epoch || (this.#isEnding && this.#writing !== null);
    try {
      for (const part of store.checkpointParts(revision)) {
        for (const chunk of part) {
          await writer.add(chunk);
          await this.#throttle(writer);
          if (isObsolete()) return await writer.abandon();
        }
        await writer.endPart();
      }
      // Attached keys are noted as they are by now.
      await this.#waitForEntryEnd();
      const { consistentIndex } = backend;
      await backend.flush();
      const previousFile = holdForRemoval(path);
      await writer.end({ revision, records }, consistentIndex).finally(() => previousFile.free());
    } catch (error) {
      await writer.abandon();
      throw error;
    }
    this.#revision = revision;
    this.#compactRevision = compactRevision;
    logger.debug("wrote a checkpoint of the key index", { revision, bytes: writer.bytes });
  }

  async #waitForEntryEnd(): Promise<void> {
    while (this.#options.isBusy()) await this.#options.yield();
  }

  /** What the member needs to take writes must be left. */
  async #checkSpace(): Promise<void> {
    const { path, store } = this.#options;
    const { freeBytes, volumeBytes } = await volumeSpaceAsync(dirname(path));
    if (freeBytes < store.indexBytes + volumeShares(volumeBytes).resumeBytes) throw new Error("not enough disk space");
  }

  /** Between two pieces. At a stop nobody else needs the disk. */
  async #throttle(writer: CheckpointWriter): Promise<void> {
    const { clock, sleep, yield: yieldNow } = this.#options;
    await yieldNow();
    if (this.#isEnding || writer.unflushedBytes < flushBytes) return;
    const startedAt = clock.now();
    await writer.flush();
    await sleep(throttleFactor * (clock.now() - startedAt));
  }
}
