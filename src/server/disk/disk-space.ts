/**
 * Tracks how much more the member can store. A write that hits a full disk cannot be undone, and would stop the member,
 * so every entry is counted against the available space before it is accepted.
 *
 * Another program can take the volume's free space at any time. Entries in flight are therefore covered by space that
 * the member has already allocated: the WAL's segments, and a reserve after the end of the database file, which each
 * poll replenishes. The disk is low when the free space, the allocated space and the free pages inside the database
 * together are nearly used up.
 *
 * Thread: main.
 */
import type { ApplyProgress } from "../../apply/index.js";
import type { EntryBatch } from "../../platform/base/index.js";
import { reusableBytesFor, volumeShares } from "../../storage/backend/index.js";
import type { Wal } from "../../storage/wal/index.js";
import type { DataVolumes, VolumesUsage } from "./data-volumes.js";

/** Upper estimate of the bytes of database pages per byte of an entry. */
const databaseBytesPerByte = 2;
/** Upper estimate of the bytes of new segments per byte of a WAL batch, which cannot span two segments. */
const segmentBytesPerByte = 2;
/** Upper estimate of the padding of a WAL append. */
const appendOverheadBytes = 4096;
/** Number of times that the disk is polled while one reserve's worth of data is written. */
const pollsPerReserve = 8;
/** The reserve grows with the entries in flight, up to this multiple of its usual size. */
const reserveFactorMax = 3;
/** The WAL's equivalent of `VolumeShares.floorBytes`, as a share of a segment. */
const walFloorShare = 1 / 32;
/** With less free space than this many segments, the WAL reuses its segments as early as it can. */
const scarceSegments = 4;
/** Consecutive entries are tracked as one group until it reaches this many bytes. */
const groupBytes = 64 << 10;

/** The space that must remain, in multiples of the floor. */
const Margin = {
  /** To store the empty entry without which a new leader serves no reads, if no quorum has space. */
  Election: 0,
  /** To store the alarm, the deletes and the compactions of a cluster in which no quorum has space. */
  Recovery: 1 / 16,
  /** To accept a client's delete, so that the compaction after it still fits. */
  Delete: 1 / 8,
  /** To store any entry that a peer sends. */
  Peer: 1 / 4,
  /** To accept a client's write. With less, the disk is low. */
  Client: 1,
  /** To stop being low. */
  Resume: 2,
} as const;

interface DiskSpaceOptions {
  readonly volumes: Pick<DataVolumes, "usage" | "reserve">;
  readonly wal: Pick<Wal, "room" | "segmentBytes" | "heldBytes">;
  readonly progress: Readonly<Pick<ApplyProgress, "flushedIndex" | "leaseTombstoneBytes">>;
  /** Called when the free space could not be read or reserved. */
  readonly failed: (error: unknown) => void;
}

export class DiskSpace {
  readonly #options: DiskSpaceOptions;
  readonly #listeners: ((isLow: boolean) => void)[] = [];
  #isLow = false;
  #canKeepEntries = true;
  #isPolling = false;
  /** Whether the file system allocated the reserve when it was last asked to. */
  #supportsReserve = true;
  /** The result of the last poll. Until the first one, space is unlimited. */
  #usage: VolumesUsage = {
    volumeBytes: Infinity,
    freeBytes: Infinity,
    reservedBytes: 0,
    reusable: [],
    walFreeBytes: Infinity,
    isOneVolume: true,
  };
  #shares = volumeShares(Infinity);
  /** Groups of entries that the database may not have flushed yet, in log order. */
  #unflushed: { lastIndex: number; bytes: number; largestBytes: number }[] = [];
  /** Bytes of unflushed entries at the last poll, and bytes appended since then. */
  #unflushedAtPoll = 0;
  #appendedSincePoll = 0;
  /** Upper estimate of the WAL space that was used since the last poll began. */
  #walBytesSincePoll = 0;
  /**
   * Bytes of admitted requests that have not reached the WAL yet: those admitted since the last poll, and those
   * admitted in the interval before it. Older ones are forgotten, because many requests are rejected later or only
   * read.
   */
  #admitted = 0;
  #admittedBeforePoll = 0;
  /** Size of the largest entry or request in flight, and of the largest one since the last poll. */
  #largestBytes = 0;
  #largestSincePoll = 0;
  /** Tombstones of the admitted deletes, in bytes of entries. They are counted with the next append. */
  #tombstones = 0;
  /** The last entry that the database had flushed when the last poll began. */
  #measuredIndex = 0;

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
    return this.#isLow;
  }

  /** Whether the free space alone is too little for clients' writes, which then depend on space that is already allocated. */
  get isScarce(): boolean {
    const { freeBytes, walFreeBytes } = this.#usage;
    return Math.min(freeBytes, walFreeBytes) < this.#options.wal.segmentBytes + this.#shares.floorBytes;
  }

  /**
   * Whether the entries in flight could take more than half of the remaining space. Their size is an upper estimate, so
   * further writes could make the disk low although it has room for them.
   */
  get isCongested(): boolean {
    const bytes = this.#unflushedAtPoll + this.#appendedSincePoll + this.#admitted + this.#admittedBeforePoll;
    return !this.#isLow && bytes > this.#shares.floorBytes && !this.#fits(bytes, Margin.Client);
  }

  /** Free space on the database's volume at the last poll. */
  get freeBytes(): number {
    return this.#usage.freeBytes;
  }

  /**
   * While free space is scarce, the index up to which the Raft log should be truncated so that the WAL can reuse its
   * oldest segment. Otherwise Infinity.
   */
  get walReleaseIndex(): number {
    const { wal } = this.#options;
    const isScarce = this.#usage.walFreeBytes < scarceSegments * wal.segmentBytes + this.#walBytesSincePoll;
    return isScarce ? wal.room().releasableIndex : Infinity;
  }

  /**
   * Whether the WAL may keep entries for followers that are catching up. It may take half of the space that would
   * otherwise be free.
   */
  get canKeepEntries(): boolean {
    return this.#canKeepEntries && !this.#isLow;
  }

  /** Records entries that were appended to the WAL and will be written to the database. */
  appended(batch: EntryBatch): void {
    const { firstIndex, lastIndex } = batch;
    const bytes = batch.bytes.length + this.#tombstones;
    const largestBytes = largestEntryBytes(batch);
    this.#noteSize(largestBytes);
    this.#admitted = this.#admittedBeforePoll = this.#tombstones = 0;
    this.#appendedSincePoll += bytes;
    this.#walBytesSincePoll += batch.bytes.length + appendOverheadBytes;
    const group = this.#unflushed.at(-1);
    // A new leader has replaced entries. An idle cluster might never reach their indexes again.
    if (group !== undefined && group.lastIndex >= firstIndex)
      for (const each of this.#unflushed) each.lastIndex = Math.min(each.lastIndex, firstIndex - 1);
    if (group === undefined || group.bytes >= groupBytes) this.#unflushed.push({ lastIndex, bytes, largestBytes });
    else {
      group.lastIndex = lastIndex;
      group.bytes += bytes;
      group.largestBytes = Math.max(group.largestBytes, largestBytes);
    }
    this.#pollIfDue();
  }

  /**
   * Returns whether a client may write `bytes` more, and if so counts them as admitted. `heldBytes` were admitted
   * earlier and are waiting for a leader, possibly for so long that they are no longer counted.
   */
  admitWrite(bytes: number, heldBytes = 0): boolean {
    this.#check(bytes + Math.max(0, heldBytes - this.#admitted - this.#admittedBeforePoll));
    if (this.#isLow) return false;
    this.#admitted += bytes;
    this.#noteSize(bytes);
    return true;
  }

  /** Like `admitWrite`, for a peer's entries. They are admitted on a low disk too, for as long as that is safe. */
  admitEntries(batches: readonly EntryBatch[], isRecovering = false): boolean {
    let bytes = 0;
    let largestBytes = 0;
    for (const batch of batches) {
      bytes += batch.bytes.length;
      largestBytes = Math.max(largestBytes, largestEntryBytes(batch));
    }
    this.#check(bytes, largestBytes);
    const isElection = batches.length > 0 && bytes === 0;
    const margin = !isRecovering ? Margin.Peer : isElection ? Margin.Election : Margin.Recovery;
    if (this.#isLow && !this.#fits(bytes, margin, largestBytes)) return false;
    this.#admitted += bytes;
    this.#noteSize(largestBytes);
    return true;
  }

  /** Returns whether a delete may write `bytes` of tombstones. */
  hasRoomForTombstones(bytes: number): boolean {
    // The peers of a full member may have less space than it has, and cannot tell from the entry how much it needs.
    const neededBytes = (this.#isLow ? 2 : 1) * (bytes + databaseBytesPerByte * this.#tombstones);
    return this.#fits(0, Margin.Delete, 0, neededBytes);
  }

  /** Like `hasRoomForTombstones`, and counts them as admitted if they fit. */
  admitTombstones(bytes: number): boolean {
    const fits = this.hasRoomForTombstones(bytes);
    if (fits) this.#tombstones += bytes / databaseBytesPerByte;
    return fits;
  }

  /**
   * Returns whether the last poll has measured the entries up to `index`, and no request is only estimated. Until then,
   * a lack of space may end by itself. Starts that poll as soon as it can.
   */
  settle(index: number): boolean {
    if (this.#measuredIndex >= index && this.#admitted + this.#admittedBeforePoll === 0) return true;
    if (this.#options.progress.flushedIndex >= index) void this.poll();
    return false;
  }

  #noteSize(bytes: number): void {
    this.#largestBytes = Math.max(this.#largestBytes, bytes);
    this.#largestSincePoll = Math.max(this.#largestSincePoll, bytes);
  }

  /** Makes the disk low if `bytes` more do not fit. */
  #check(bytes: number, largestBytes = bytes): void {
    if (!this.#isLow && !this.#fits(bytes, Margin.Client, largestBytes)) this.#report(true);
    this.#pollIfDue();
  }

  /** Polls early under heavy writes, which could use up the reserve between two timed polls. */
  #pollIfDue(): void {
    if (this.#admitted + this.#walBytesSincePoll >= this.#shares.reserveBytes / pollsPerReserve) void this.poll();
  }

  /** Returns whether the entries in flight, `bytes` more and the tombstones fit, and leave `margin` times the floor. */
  #fits(bytes: number, margin: number, largestBytes = 0, tombstoneBytes = 0): boolean {
    const { progress, wal } = this.#options;
    // The expiry of a lease cannot be rejected, so puts must leave room for it.
    const leaseBytes = margin >= Margin.Client ? progress.leaseTombstoneBytes : 0;
    const { freeBytes, reservedBytes, reusable, walFreeBytes, isOneVolume } = this.#usage;
    const newBytes = bytes + this.#admitted + this.#admittedBeforePoll;
    const databaseBytes =
      this.#databaseBytesInFlight(newBytes) + tombstoneBytes + leaseBytes + margin * this.#shares.floorBytes;
    const walBytes = newBytes + margin * walFloorShare * wal.segmentBytes;
    // The free space that the WAL takes if its segments are full.
    const growthBytes = wal.segmentBytes + segmentBytesPerByte * (this.#walBytesSincePoll + walBytes);
    if (Math.min(freeBytes, walFreeBytes) >= growthBytes + databaseBytes) return true;
    const { pendingBytes, currentBytes, spareBytes } = wal.room();
    const needsGrowth = pendingBytes + walBytes > Math.max(currentBytes, spareBytes);
    if (needsGrowth && walFreeBytes < growthBytes) return false;
    // The WAL allocates a new spare whenever it starts a segment. Without a reserve, that could take the database's
    // space, so clients' writes stop while there is still room for it.
    const expectsSpare = pendingBytes + newBytes > currentBytes || (!this.#supportsReserve && margin >= Margin.Client);
    const takesSpace = isOneVolume && expectsSpare;
    const reusableBytes = reusableBytesFor(reusable, Math.max(largestBytes, this.#largestBytes));
    return databaseBytes <= reusableBytes + reservedBytes + Math.max(0, freeBytes - (takesSpace ? growthBytes : 0));
  }

  #databaseBytesInFlight(newBytes: number): number {
    return databaseBytesPerByte * (this.#unflushedAtPoll + this.#appendedSincePoll + newBytes);
  }

  /** Polls the free space and replenishes the reserve, unless a poll is in flight. A hung disk is queried only once. */
  async poll(): Promise<void> {
    if (this.#isPolling) return;
    this.#isPolling = true;
    try {
      await this.#measure();
      await this.#replenish();
    } catch (error) {
      this.#options.failed(error);
    }
    this.#isPolling = false;
    this.#report(!this.#fits(0, this.#isLow ? Margin.Resume : Margin.Client));
  }

  async #measure(): Promise<void> {
    const { volumes, wal, progress } = this.#options;
    const { flushedIndex } = progress;
    this.#unflushed = this.#unflushed.filter(({ lastIndex }) => lastIndex > flushedIndex);
    const unflushedBytes = this.#unflushed.reduce((sum, { bytes }) => sum + bytes, 0);
    const [appendedBytes, writtenBytes] = [this.#appendedSincePoll, this.#walBytesSincePoll - wal.room().pendingBytes];
    this.#usage = await volumes.usage();
    this.#shares = volumeShares(this.#usage.volumeBytes);
    this.#measuredIndex = flushedIndex;
    this.#canKeepEntries = this.#usage.walFreeBytes >= Math.max(wal.heldBytes, scarceSegments * wal.segmentBytes);
    this.#unflushedAtPoll = unflushedBytes;
    this.#appendedSincePoll -= appendedBytes;
    this.#walBytesSincePoll -= Math.max(0, writtenBytes);
    this.#admittedBeforePoll = this.#admitted;
    this.#admitted = 0;
    // A delete that no leader accepts is never appended, and must not keep later ones out.
    this.#tombstones = Math.floor(this.#tombstones / 2);
    this.#largestBytes = this.#unflushed.reduce(
      (max, group) => Math.max(max, group.largestBytes),
      this.#largestSincePoll,
    );
    this.#largestSincePoll = 0;
  }

  /** Enlarges the reserve, but to at most half of the available space, which the WAL and other programs need too. */
  async #replenish(): Promise<void> {
    const usage = this.#usage;
    const { reserveBytes } = this.#shares;
    const wantedBytes = Math.min(
      reserveBytes + this.#databaseBytesInFlight(0),
      reserveFactorMax * reserveBytes,
      (usage.reservedBytes + usage.freeBytes) / 2,
    );
    if (wantedBytes - usage.reservedBytes <= wantedBytes / pollsPerReserve) return;
    const hasSpace = await this.#options.volumes.reserve(Math.floor(wantedBytes));
    const reserved = await this.#options.volumes.usage();
    this.#supportsReserve = !hasSpace || reserved.reservedBytes >= wantedBytes / 2;
    // The free space that the file system reports does not reflect a user's disk quota.
    this.#usage = hasSpace ? reserved : { ...reserved, freeBytes: 0 };
  }

  #report(isLow: boolean): void {
    this.#isLow = isLow;
    for (const listener of this.#listeners) listener(isLow);
  }
}

function largestEntryBytes({ ends }: EntryBatch): number {
  let largest = ends[0]!;
  for (let i = 1; i < ends.length; i++) largest = Math.max(largest, ends[i]! - ends[i - 1]!);
  return largest;
}
