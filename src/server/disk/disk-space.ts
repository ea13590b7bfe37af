/**
 * Keeps a reserve of free disk space for the database. LMDB's file grows as transactions are written, and a transaction
 * that hits a full disk cannot be undone, so the member would have to stop. The disk therefore counts as low while
 * there is still space for all in-flight data, and `SpaceGuard` then stops further writes.
 *
 * The WAL has its own reserve, its preallocated segment, and reports when it cannot preallocate the next one. Either
 * shortage makes the disk low.
 *
 * Thread: main.
 */
import type { EntryBatch } from "../../platform/base/index.js";
import { volumeShares, type VolumeSpace } from "../../storage/backend/index.js";

/** Client data is written twice: to the WAL and to the database. */
const copies = 2;
/** Number of times that the disk is polled while one reserve's worth of data is written. */
const pollsPerReserve = 12;
/** Consecutive entries are tracked as one group until it reaches this many bytes. */
const groupBytes = 64 << 10;

interface DiskSpaceOptions {
  /** Returns the free and total space of the database's volume. */
  readonly querySpace: () => Promise<VolumeSpace>;
  /** Returns the index of the last entry that the database has flushed to disk. */
  readonly flushedIndex: () => number;
  /** Called when the free space could not be read. The state is left unchanged. */
  readonly failed: (error: unknown) => void;
}

export class DiskSpace {
  readonly #options: DiskSpaceOptions;
  readonly #listeners: ((isLow: boolean) => void)[] = [];
  #walLow = false;
  #databaseLow = false;
  #isPolling = false;
  /** The result of the last poll, or null before the first one. */
  #volume: VolumeSpace | null = null;
  /** Groups of entries that the database may not have flushed yet, in log order. */
  #unflushed: { lastIndex: number; bytes: number }[] = [];
  /** Bytes of unflushed entries at the last poll, and bytes appended since then. */
  #unflushedAtPoll = 0;
  #appendedSincePoll = 0;
  /**
   * Bytes of admitted requests that have not reached the WAL yet: those admitted since the last poll, and those
   * admitted in the interval before it. Older ones are forgotten, because many requests are rejected later or only
   * read.
   */
  #admitted = 0;
  #admittedBeforePoll = 0;

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
  }

  /**
   * Calls `listener` after every poll, not only on changes, so that it can restore an alarm that was lost or disarmed.
   */
  onPoll(listener: (isLow: boolean) => void): void {
    this.#listeners.push(listener);
  }

  get isLow(): boolean {
    return this.#walLow || this.#databaseLow;
  }

  /** Whether so little of the reserve is left that more entries could fill the disk. */
  get isExhausted(): boolean {
    const volume = this.#volume;
    return volume !== null && this.#bytesLeft(volume) < volumeShares(volume.volumeBytes).reserveBytes / 3;
  }

  /** Records whether the WAL is unable to preallocate its next segment. */
  setWalLow(low: boolean): void {
    this.#walLow = low;
    this.#notifyListeners();
  }

  /** Records entries that were appended to the WAL and will be written to the database. */
  appended({ lastIndex, bytes }: EntryBatch): void {
    this.#admitted = this.#admittedBeforePoll = 0;
    this.#appendedSincePoll += bytes.length;
    const group = this.#unflushed.at(-1);
    if (group === undefined || group.bytes >= groupBytes) this.#unflushed.push({ lastIndex, bytes: bytes.length });
    else {
      group.lastIndex = lastIndex;
      group.bytes += bytes.length;
    }
    // A follower's entries were admitted by other members.
    this.#check();
  }

  /** Returns whether a client may write `bytes` more, and counts them as admitted. */
  admitWrite(bytes: number): boolean {
    if (this.#volume === null) return !this.#walLow;
    const { isLow } = this;
    this.#admitted += bytes;
    this.#check();
    if (this.isLow !== isLow) this.#notifyListeners();
    return !this.isLow;
  }

  /** Updates the estimate. Polls early under heavy writes, because a small disk can fill up between two timed polls. */
  #check(): void {
    if (this.#volume === null) return;
    this.#databaseLow ||= this.#isBelowReserve(this.#volume);
    const { reserveBytes } = volumeShares(this.#volume.volumeBytes);
    if (this.#admitted + this.#appendedSincePoll >= reserveBytes / pollsPerReserve) void this.poll();
  }

  /** Polls the free space, unless a poll is still in flight. A hung disk is therefore queried only once. */
  async poll(): Promise<void> {
    if (this.#isPolling) return;
    this.#isPolling = true;
    const unflushedBytes = this.#unflushedBytes();
    const before = this.#appendedSincePoll;
    try {
      this.#volume = await this.#options.querySpace();
      this.#unflushedAtPoll = unflushedBytes;
      this.#appendedSincePoll -= before;
      this.#admittedBeforePoll = this.#admitted;
      this.#admitted = 0;
      this.#databaseLow = this.#isBelowReserve(this.#volume);
      this.#notifyListeners();
    } catch (error) {
      this.#options.failed(error);
    } finally {
      this.#isPolling = false;
    }
  }

  #unflushedBytes(): number {
    const flushedIndex = this.#options.flushedIndex();
    this.#unflushed = this.#unflushed.filter(({ lastIndex }) => lastIndex > flushedIndex);
    return this.#unflushed.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  #bytesLeft({ freeBytes }: VolumeSpace): number {
    return (
      freeBytes - copies * (this.#unflushedAtPoll + this.#appendedSincePoll + this.#admittedBeforePoll + this.#admitted)
    );
  }

  #isBelowReserve(volume: VolumeSpace): boolean {
    const { reserveBytes, resumeBytes } = volumeShares(volume.volumeBytes);
    return this.#bytesLeft(volume) < (this.#databaseLow ? resumeBytes : reserveBytes);
  }

  #notifyListeners(): void {
    for (const listener of this.#listeners) listener(this.isLow);
  }
}
