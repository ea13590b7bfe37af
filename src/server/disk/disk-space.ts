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
const looksPerReserve = 12;
/** Entries are counted together up to so many bytes. */
const groupBytes = 64 << 10;

interface DiskSpaceOptions {
  /** Asks the volume on which the database is. */
  readonly ask: () => Promise<VolumeSpace>;
  /** The newest entry that the database has on the disk. */
  readonly flushedIndex: () => number;
  /** The space could not be read; nothing is concluded from that. */
  readonly failed: (error: unknown) => void;
}

export class DiskSpace {
  readonly #options: DiskSpaceOptions;
  readonly #listeners: ((isLow: boolean) => void)[] = [];
  #logLow = false;
  #databaseLow = false;
  #asking = false;
  /** As of the last look; null before the first. */
  #volume: VolumeSpace | null = null;
  /** Entries that the database may not have on the disk yet, in order. */
  #unflushed: { lastIndex: number; bytes: number }[] = [];
  /** Bytes of these when the disk was last looked at, and of those that came since. */
  #underWay = 0;
  #since = 0;
  /**
   * Bytes that were granted since the last look, and between the one before and that one, and have not come to the log
   * yet. Older ones are forgotten: many a request is refused later, or only reads.
   */
  #granted = 0;
  #grantedBefore = 0;

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
  }

  /** `listener` is called at each look, so that what came of a shortage is put right again. */
  onLook(listener: (isLow: boolean) => void): void {
    this.#listeners.push(listener);
  }

  /** The log cannot prepare its next segment, or can again. */
  log(low: boolean): void {
    this.#logLow = low;
    this.#tell();
  }

  /** The log has got entries, which the database will get. */
  appended({ lastIndex, bytes }: EntryBatch): void {
    this.#granted = this.#grantedBefore = 0;
    this.#since += bytes.length;
    const group = this.#unflushed.at(-1);
    if (group === undefined || group.bytes >= groupBytes) this.#unflushed.push({ lastIndex, bytes: bytes.length });
    else {
      group.lastIndex = lastIndex;
      group.bytes += bytes.length;
    }
  }

  /** Whether a client may write so many bytes more. A small disk can be filled between two looks of a clock. */
  hasRoomFor(bytes: number): boolean {
    if (this.#volume === null) return !this.#logLow;
    this.#granted += bytes;
    if (!this.#databaseLow && this.#isShort(this.#volume)) {
      this.#databaseLow = true;
      this.#tell();
    }
    const { reserveBytes } = volumeShares(this.#volume.volumeBytes);
    if (this.#granted + this.#since >= reserveBytes / looksPerReserve) void this.look();
    return !this.#logLow && !this.#databaseLow;
  }

  /** Looks at the disk, unless the last look is still under way: a disk that hangs is asked once. */
  async look(): Promise<void> {
    if (this.#asking) return;
    this.#asking = true;
    const underWay = this.#unflushedBytes();
    const before = this.#since;
    try {
      this.#volume = await this.#options.ask();
      this.#underWay = underWay;
      this.#since -= before;
      this.#grantedBefore = this.#granted;
      this.#granted = 0;
      this.#databaseLow = this.#isShort(this.#volume);
      this.#tell();
    } catch (error) {
      this.#options.failed(error);
    } finally {
      this.#asking = false;
    }
  }

  #unflushedBytes(): number {
    const flushedIndex = this.#options.flushedIndex();
    this.#unflushed = this.#unflushed.filter(({ lastIndex }) => lastIndex > flushedIndex);
    return this.#unflushed.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  #isShort({ freeBytes, volumeBytes }: VolumeSpace): boolean {
    const { reserveBytes, returnBytes } = volumeShares(volumeBytes);
    const left = freeBytes - copies * (this.#underWay + this.#since + this.#grantedBefore + this.#granted);
    return left < (this.#databaseLow ? returnBytes : reserveBytes);
  }

  #tell(): void {
    for (const listener of this.#listeners) listener(this.#logLow || this.#databaseLow);
  }
}
