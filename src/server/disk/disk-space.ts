/**
 * Keeps a reserve for the database. LMDB's file grows while transactions are written, and one that finds the disk
 * full cannot be undone: the member would have to stop. So writes are refused, by the NOSPACE alarm, while there is
 * still room for all that is on its way; the alarm is taken back once there is more again.
 *
 * The log has a reserve of its own, its prepared segment, and tells when it cannot prepare the next; either shortage
 * counts. Thread: main.
 */
import type { EntryBatch } from "../../platform/base/index.js";
import { volumeShares, type VolumeSpace } from "../../storage/backend/index.js";

/** What a client writes is written twice: to the log and to the database. */
const copies = 2;
/** So many times in a reserve's worth of writes the disk is looked at. */
const pollsPerReserve = 12;
/** Entries are counted together up to so many bytes. */
const groupBytes = 64 << 10;

interface DiskSpaceOptions {
  /** Asks the volume on which the database is. */
  readonly querySpace: () => Promise<VolumeSpace>;
  /** The newest entry that the database has on the disk. */
  readonly flushedIndex: () => number;
  /** The space could not be read; nothing is concluded from that. */
  readonly failed: (error: unknown) => void;
}

export class DiskSpace {
  readonly #options: DiskSpaceOptions;
  readonly #listeners: ((isLow: boolean) => void)[] = [];
  #walLow = false;
  #databaseLow = false;
  #isPolling = false;
  /** As of the last look; null before the first. */
  #volume: VolumeSpace | null = null;
  /** Entries that the database may not have on the disk yet, in order. */
  #unflushed: { lastIndex: number; bytes: number }[] = [];
  /** Bytes of these when the disk was last looked at, and of those that came since. */
  #unflushedAtPoll = 0;
  #appendedSincePoll = 0;
  /**
   * Bytes that were granted since the last look, and between the one before and that one, and have not come to the log
   * yet. Older ones are forgotten: many a request is refused later, or only reads.
   */
  #admitted = 0;
  #admittedBeforePoll = 0;

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
  }

  /** `listener` is called at each look, so that what came of a shortage is put right again. */
  onPoll(listener: (isLow: boolean) => void): void {
    this.#listeners.push(listener);
  }

  /** The log cannot prepare its next segment, or can again. */
  setWalLow(low: boolean): void {
    this.#walLow = low;
    this.#notifyListeners();
  }

  /** The log has got entries, which the database will get. */
  appended({ lastIndex, bytes }: EntryBatch): void {
    this.#admitted = this.#admittedBeforePoll = 0;
    this.#appendedSincePoll += bytes.length;
    const group = this.#unflushed.at(-1);
    if (group === undefined || group.bytes >= groupBytes) this.#unflushed.push({ lastIndex, bytes: bytes.length });
    else {
      group.lastIndex = lastIndex;
      group.bytes += bytes.length;
    }
  }

  /** Whether a client may write so many bytes more. A small disk can be filled between two looks of a clock. */
  admitWrite(bytes: number): boolean {
    if (this.#volume === null) return !this.#walLow;
    this.#admitted += bytes;
    if (!this.#databaseLow && this.#isLow(this.#volume)) {
      this.#databaseLow = true;
      this.#notifyListeners();
    }
    const { reserveBytes } = volumeShares(this.#volume.volumeBytes);
    if (this.#admitted + this.#appendedSincePoll >= reserveBytes / pollsPerReserve) void this.poll();
    return !this.#walLow && !this.#databaseLow;
  }

  /** Looks at the disk, unless the last look is still under way: a disk that hangs is asked once. */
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
      this.#databaseLow = this.#isLow(this.#volume);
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

  #isLow({ freeBytes, volumeBytes }: VolumeSpace): boolean {
    const { reserveBytes, resumeBytes } = volumeShares(volumeBytes);
    const left =
      freeBytes -
      copies * (this.#unflushedAtPoll + this.#appendedSincePoll + this.#admittedBeforePoll + this.#admitted);
    return left < (this.#databaseLow ? resumeBytes : reserveBytes);
  }

  #notifyListeners(): void {
    for (const listener of this.#listeners) listener(this.#walLow || this.#databaseLow);
  }
}
