/**
 * The LMDB implementation of `Backend`. Changes are collected in write segments in memory. A segment's write
 * transaction starts when an entry fills it or when the batch interval expires, and runs on another thread.
 *
 * Thread: the apply thread, which is the only writer.
 *
 * After `onFatal`, the process must exit without running exit handlers, by sending itself SIGKILL. lmdb's exit handler
 * flushes again, and after a failed flush that would mark lost pages as durable.
 */
import { assert, bufferBytes, copyOf, fail } from "../../platform/base/index.js";
import { RecordReads, type RecordSummary } from "../../platform/native/index.js";
import type {
  Backend,
  BackendEntry,
  BackendSizes,
  ChecksumRequest,
  RecordsDigest,
  RecordView,
  RecordVisitor,
  ReusableSpace,
  ScanLimits,
  ScanPosition,
  VerifyOptions,
} from "./backend.js";
import { BlockPool } from "./blocks.js";
import { Bucket, buckets, metaKey, type SmallBucket } from "./bucket.js";
import { checksKey, checksumOf, checksumsModulus, corruptionError, type Digests } from "./checks.js";
import { CommitTimer } from "./commit-timer.js";
import { GaplessScan } from "./gapless-scan.js";
import { LmdbCommitter, type FlushedTransaction } from "./lmdb-committer.js";
import type { LmdbBackendOptions } from "./lmdb-options.js";
import { LmdbStores, type RevisionKey } from "./lmdb-stores.js";
import { checkSmallKey, entriesFromStored, entryFromStored, storedKeyOf, storedValueOf } from "./long-keys.js";
import type { CopyPace } from "./rebuild.js";
import { Rebuilder } from "./rebuilder.js";
import { RecordCompression } from "./record-compression.js";
import { LmdbFetcher } from "./lmdb-fetcher.js";
import type { FetcherOptions, RecordFetcher } from "./record-fetcher.js";
import { RecordPins } from "./record-pins.js";
import type { RecordPin } from "./backend.js";
import { checksumOnReaderThreads } from "./record-selection.js";
import { summarizeRecords, verifyOnReaderThread } from "./record-summaries.js";
import { SegmentQueue } from "./segment-queue.js";
import { paddingOf, sizesOf } from "./sizes.js";
import { SmallOverlay } from "./small-overlay.js";
import { decodeUint64, encodeUint64 } from "./uint64.js";
import { clearUnverifiedMark, distrustDatabase } from "./unverified-mark.js";
import { growthRoomOf } from "./volume.js";
import { Waiters } from "./waiters.js";

/** Maximum bytes of unused blocks kept for later segments. */
const poolBytesMax = bufferBytes("segmentPool");
/** Number of elements of `ReusableSpace`. The last is for values of 128 MiB. */
const reusableClasses = 16;
/** Minimum size of the recently freed pages for which an otherwise empty commit is made. */
const releasedBytesMin = 256 << 10;
/**
 * Upper estimate of the space needed per removal in a commit. Each copies a page or two, and the originals become
 * reusable only two commits later.
 */
const removalBytes = 8 * 4096;

export class LmdbBackend implements Backend {
  readonly #options: LmdbBackendOptions;
  #stores: LmdbStores;
  #diskScan: GaplessScan;
  /** Covers all changes, but the records of the segment being filled only as far as `#stamp` has summed them. */
  #digests: Digests;
  #writtenChecksums = 0;
  #isUnverified = false;
  readonly #queue: SegmentQueue;
  readonly #compression: RecordCompression | null;
  readonly #committer: LmdbCommitter;
  readonly #pins: RecordPins;
  readonly reads = new RecordReads();
  /** Holds entries in their stored form (see `long-keys.ts`). */
  readonly #overlay = new SmallOverlay();
  readonly #commitThresholdChanges: number;
  readonly #keyDbi: number;

  #consistentIndex = 0;
  #term = 0;
  #flushedIndex = 0;
  /** Numbers of the last segment with a change made outside an entry, and of the last flushed segment. */
  #outsideEntryNumber = 0;
  #flushedNumber = 0;
  /** Number of the last segment that was committed only to make freed pages reusable. */
  #releasingNumber: number | null = null;
  #isClosing = false;
  /** True if changes were made since the last `endEntry`. */
  #entryOpen = false;
  /** True if the batch interval expired, or `commit` was called, while an entry was open. */
  #commitWanted = false;
  readonly #timer: CommitTimer;
  readonly #rebuilder: Rebuilder;
  readonly #waiters = new Waiters();
  #sizes: BackendSizes | undefined;
  /** True if a transaction was committed since `#sizes` was computed. */
  #sizesStale = false;
  #sizesMs = 0;

  // The record started by the last `beginRecord`.
  #recordMain = 0;
  #recordSub = 0;
  #recordStart = 0;
  #recordEndMax = 0;
  #recordTombstone = false;
  #lastMain = 0;
  #lastSub = 0;

  readonly #revision: RevisionKey = { main: 0, sub: 0, tombstone: false };

  /** Opens the environment, creating it if it does not exist. Throws if the file is foreign or unusable. */
  static open(options: LmdbBackendOptions): LmdbBackend {
    const isUnverified = LmdbStores.make(options);
    const backend = new LmdbBackend(options, LmdbStores.reopen(options));
    backend.#isUnverified = isUnverified;
    return backend;
  }

  private constructor(options: LmdbBackendOptions, stores: LmdbStores) {
    this.#options = options;
    this.#stores = stores;
    this.#diskScan = new GaplessScan(stores);
    this.#digests = this.#stores.readDigests();
    this.#keyDbi = this.#stores.key.db.dbi;
    this.#queue = new SegmentQueue(new BlockPool(poolBytesMax));
    this.#commitThresholdChanges = Math.min(options.batchChangesMax, options.transactionChangesMax);
    this.#compression = options.compresses ? new RecordCompression(this.#stores) : null;
    this.#committer = new LmdbCommitter({
      env: this.#stores.env,
      queue: this.#queue,
      compression: this.#compression,
      changesMax: Math.max(options.batchChangesMax, this.#commitThresholdChanges),
      onWriting: () => this.#pins.writing(this.firstUnflushedMain),
      onFlushed: (flushed) => this.#onFlushed(flushed),
      onError: (error) => this.#fail(error),
    });
    this.#timer = new CommitTimer(options, () => this.commit());
    this.#pins = new RecordPins(this.#committer, this.#stores);
    this.#rebuilder = new Rebuilder(options, this.#committer, (error) => this.#fail(error));
    this.#consistentIndex = this.#flushedIndex = this.#readMetaNumber(metaKey.consistentIndex);
    this.#term = this.#readMetaNumber(metaKey.term);
    this.#noteLastRecord();
  }

  #readMetaNumber(key: Uint8Array): number {
    const value = this.get("meta", key);
    return value === undefined ? 0 : decodeUint64(value);
  }

  #noteLastRecord(): void {
    ({ main: this.#lastMain, sub: this.#lastSub } = this.#stores.lastRevision());
  }

  get consistentIndex(): number {
    return this.#consistentIndex;
  }
  get term(): number {
    return this.#term;
  }
  get flushedIndex(): number {
    return this.#flushedIndex;
  }
  get overlayBytes(): number {
    return this.#queue.bytes;
  }
  get isFull(): boolean {
    return this.#queue.bytes >= this.#options.overlayBytesMax;
  }

  put(bucket: SmallBucket, key: Uint8Array, value: Uint8Array): void {
    checkSmallKey(bucket, key);
    this.#entryOpen = true;
    this.#writeSmall(bucket, key, value);
  }

  #writeSmall(bucket: SmallBucket, realKey: Uint8Array, realValue: Uint8Array): void {
    const key = storedKeyOf(bucket, realKey);
    const value = storedValueOf(bucket, realKey, realValue);
    const segment = this.#queue.current();
    this.#removeFromDigest(bucket, key);
    this.#digests.add(bucket, 1, checksumOf(key, value));
    segment.addPut(this.#stores.small(bucket).db.dbi, key, value);
    this.#overlay.set(bucket, copyOf(key), copyOf(value), this.#queue.currentNumber);
  }

  /** Removes an entry that is about to be overwritten or deleted from the digest. */
  #removeFromDigest(bucket: SmallBucket, key: Uint8Array): void {
    const change = this.#overlay.get(bucket, key);
    const value = change === undefined ? this.#stores.readSmall(bucket, key) : change.value;
    if (value !== undefined) this.#digests.add(bucket, -1, checksumOf(key, value));
  }

  putOutsideEntry(bucket: SmallBucket, key: Uint8Array, value: Uint8Array): void {
    assert(!this.#entryOpen, "backend: change must be made between entries");
    this.#writeSmall(bucket, key, value);
    this.#outsideEntryNumber = this.#queue.currentNumber;
  }

  deleteRecord(main: number, sub: number, tombstone: boolean, summary?: RecordSummary): void {
    assert(!this.#entryOpen, "backend: change must be made between entries");
    const { checksum, valueBytes } = summary ?? this.#stores.recordSummary(this.#revisionOf(main, sub, tombstone));
    this.#digests.removeRecord(checksum, valueBytes);
    this.#queue.current().addRecordDelete(this.#keyDbi, main, sub, tombstone);
    this.#outsideEntryNumber = this.#queue.currentNumber;
  }

  #revisionOf(main: number, sub: number, tombstone: boolean): RevisionKey & Uint8Array {
    const revision = this.#revision;
    revision.main = main;
    revision.sub = sub;
    revision.tombstone = tombstone;
    return revision as RevisionKey & Uint8Array;
  }

  delete(bucket: SmallBucket, realKey: Uint8Array): void {
    checkSmallKey(bucket, realKey);
    const key = storedKeyOf(bucket, realKey);
    this.#entryOpen = true;
    this.#removeFromDigest(bucket, key);
    this.#queue.current().addDelete(this.#stores.small(bucket).db.dbi, key);
    this.#overlay.set(bucket, copyOf(key), undefined, this.#queue.currentNumber);
  }

  get(bucket: SmallBucket, realKey: Uint8Array): Uint8Array | undefined {
    const key = storedKeyOf(bucket, realKey);
    const change = this.#overlay.get(bucket, key);
    const value = change === undefined ? this.#stores.readSmall(bucket, key) : change.value && copyOf(change.value);
    return value && entryFromStored(bucket, { key, value }).value;
  }

  entries(bucket: SmallBucket): BackendEntry[] {
    return entriesFromStored(bucket, this.#overlay.merge(bucket, this.#stores.readEntries(bucket)));
  }

  beginRecord(main: number, sub: number, tombstone: boolean, valueBytesMax: number): number {
    this.#recordMain = main;
    this.#recordSub = sub;
    this.#recordTombstone = tombstone;
    const start = this.#queue.current().reserveValue(valueBytesMax);
    this.#recordStart = start;
    this.#recordEndMax = start + valueBytesMax;
    return start;
  }

  get recordBlock(): Uint8Array {
    return this.#queue.current().valueBytes;
  }

  endRecord(end: number): void {
    const main = this.#recordMain;
    const sub = this.#recordSub;
    const lastMain = this.#lastMain;
    const lastSub = this.#lastSub;
    if (main < lastMain || (main === lastMain && sub <= lastSub)) {
      fail("backend: record revision is not greater than the previous one", { main, sub, lastMain, lastSub });
    }
    if (end > this.#recordEndMax) fail("backend: record exceeds its reservation", { end, endMax: this.#recordEndMax });
    this.#lastMain = main;
    this.#lastSub = sub;
    this.#entryOpen = true;
    this.#digests.recordBytes += end - this.#recordStart;
    this.#queue.current().addRecord(this.#keyDbi, main, sub, this.#recordTombstone, end);
  }

  readRecord(main: number, sub: number, tombstone: boolean, into: RecordView): boolean {
    if (this.#queue.readRecord(main, sub, tombstone, into)) return true;
    // The flush of the pending changes ends the transaction, so it never keeps a later commit from reusing pages.
    if (this.#queue.isFilling) this.#stores.holdReadTransaction();
    if (!this.#stores.readRecord(this.#revisionOf(main, sub, tombstone))) return false;
    const { reader } = this.#stores;
    into.bytes = reader.bytes;
    into.start = 0;
    into.end = reader.end;
    return true;
  }

  recordsDigest(): RecordsDigest {
    assert(!this.#entryOpen, "backend: records digest requested during an entry");
    // The records of the segment being filled are added to the digest only when it ends.
    this.commit();
    return this.#digests.of(Bucket.Key);
  }

  writtenDigest(): RecordsDigest {
    const [stored, { removed }] = [this.recordsDigest(), this.#digests];
    return { count: stored.count + removed.count, sum: (stored.sum + removed.sum) % checksumsModulus };
  }

  get isUnverified(): boolean {
    return this.#isUnverified;
  }

  recordsVerified(): void {
    if (this.#isUnverified) clearUnverifiedMark(this.#options.dbPath);
    this.#isUnverified = false;
  }

  distrust(): void {
    // Neither a check that is about to finish nor `close` may clear the mark.
    this.#isUnverified = false;
    distrustDatabase(this.#options.dbPath);
  }

  checksumTotals(): { readonly stored: number; readonly written: number } {
    assert(!this.#entryOpen, "backend: checksum totals requested during an entry");
    if (this.#queue.isFilling) this.#stamp();
    return { stored: this.#digests.of(Bucket.Key).sum, written: this.#writtenChecksums };
  }

  /** Computes the checksums that the segment being filled still lacks, and adds those of records to the totals. */
  #stamp(): void {
    const sum = this.#queue.current().stamp();
    this.#digests.add(Bucket.Key, 0, sum);
    this.#writtenChecksums = (this.#writtenChecksums + sum) % checksumsModulus;
  }

  newFetcher(options: FetcherOptions): RecordFetcher {
    return new LmdbFetcher(this, options);
  }

  pinRecords(): RecordPin | undefined {
    return this.#pins.acquire(this.firstUnflushedMain, this.#flushedIndex);
  }

  prefetchRecords(revisions: readonly number[], onFetched: (hasWaited: boolean) => void): boolean {
    const { firstUnflushedMain } = this;
    const onDisk = revisions.filter((_, at) => revisions[at & ~1]! < firstUnflushedMain);
    if (onDisk.length === 0) return false;
    this.reads.fetch(this.#stores.records, onDisk, ({ result }) => onFetched(result > 0));
    return true;
  }

  /** Lowest main revision that may exist only in memory. All records below it are on disk. */
  get firstUnflushedMain(): number {
    return Math.min(this.#queue.firstMain, this.#lastMain + 1);
  }

  scanRecords(position: ScanPosition, limits: ScanLimits, visitor: RecordVisitor): boolean {
    const { main, sub } = position;
    if (main < this.firstUnflushedMain) {
      const visited = this.#diskScan.scan(position, limits, visitor, this.firstUnflushedMain);
      const pin = this.pinRecords();
      // A page that hides the last records of a revision leaves no gap.
      const problem = pin?.state.findPageError(main, sub, position.main, position.sub) ?? null;
      if (visited > 0) pin?.state.readAhead(position.main, position.sub - 1);
      pin?.release();
      if (problem !== null) throw corruptionError(problem);
      if (visited > 0) return true;
    }
    return this.#queue.scan(position, limits, visitor);
  }

  async verifyRecords(position: ScanPosition, options: VerifyOptions): Promise<RecordSummary[]> {
    const pin = this.pinRecords();
    if (pin === undefined) return summarizeRecords(this, position, options);
    try {
      return await verifyOnReaderThread(this.reads, pin.state, position, options);
    } finally {
      pin.release();
    }
  }

  checksumRecords(request: ChecksumRequest): Promise<number | undefined> {
    return checksumOnReaderThreads(this, this.reads, request);
  }

  endEntry(index: number, term: number, confState?: Uint8Array): void {
    if (index <= this.#consistentIndex) {
      fail("backend: consistent index did not increase", { index, consistentIndex: this.#consistentIndex });
    }
    if (term < this.#term) fail("backend: term decreased", { term, lastTerm: this.#term, index });
    if (confState !== undefined) this.#writeSmall("meta", metaKey.confState, confState);
    this.#consistentIndex = index;
    this.#term = term;
    this.#entryOpen = false;
    const segment = this.#queue.current();
    segment.consistentIndex = index;
    if (
      this.#commitWanted ||
      segment.changes >= this.#commitThresholdChanges ||
      segment.bytes >= this.#options.transactionBytesMax
    ) {
      this.commit();
    } else this.#timer.entryEnded(segment.bytes);
  }

  setCommitLimit(index: number): void {
    this.#committer.indexMax = index;
    this.#committer.start();
  }

  commit(): void {
    this.#commitWanted = this.#entryOpen;
    if (this.#entryOpen || !this.#queue.isFilling) return;
    const segment = this.#queue.current();
    segment.consistentIndex = this.#consistentIndex;
    segment.addPut(this.#metaDbi, metaKey.consistentIndex, encodeUint64(this.#consistentIndex));
    segment.addPut(this.#metaDbi, metaKey.term, encodeUint64(this.#term));
    this.#compression?.addDictionary(segment);
    this.#stamp();
    this.#digests.add(Bucket.Key, segment.recordCount, 0);
    segment.addPut(this.#stores.checksDbi, checksKey.digests, this.#digests.encode(this.#consistentIndex));
    segment.stamp();
    this.#queue.end();
    this.#timer.stop();
    this.#committer.start();
  }

  get #metaDbi(): number {
    return this.#stores.small("meta").db.dbi;
  }

  #onFlushed(flushed: FlushedTransaction): void {
    this.#flushedIndex = this.#queue.at(flushed.segments - 1).consistentIndex;
    // Reads must see the new transaction before its records are dropped from memory.
    this.#stores.refresh();
    this.#flushedNumber = this.#queue.release(flushed.segments);
    this.#overlay.drop(this.#flushedNumber);
    this.#pins.flushed();
    this.#sizesStale = true;
    this.#options.onCommit?.({ ...flushed, flushedIndex: this.#flushedIndex });
    this.#waiters.wake();
  }

  #fail(error: Error): void {
    this.#waiters.fail(error);
    this.#options.onFatal(error);
  }

  flush(): Promise<void> {
    const index = this.#consistentIndex;
    const outsideEntryNumber = this.#outsideEntryNumber;
    this.commit();
    return this.#waiters.wait(() => this.#flushedIndex >= index && this.#flushedNumber >= outsideEntryNumber);
  }

  waitForCapacity(): Promise<void> {
    if (this.isFull) this.commit();
    return this.#waiters.wait(() => !this.isFull);
  }

  get openReads(): number {
    return this.#stores.openReads;
  }

  sizes(ageMsMax = this.#options.sizesAgeMsMax): BackendSizes {
    if (this.#sizes === undefined || (this.#sizesStale && performance.now() - this.#sizesMs >= ageMsMax)) {
      const [usage, digests] = [this.#stores.usage(), this.#digests];
      digests.paddingBytesPeak = Math.max(digests.paddingBytesPeak, paddingOf(usage));
      this.#sizes = sizesOf(usage, digests.paddingBytesPeak);
      this.#sizesStale = false;
      this.#sizesMs = performance.now();
    }
    return this.#sizes;
  }

  reusableSpace(): ReusableSpace {
    if (this.#isClosing) return [];
    const { allocatedBytes, usedBytes } = this.#stores.usage();
    const space = new Float64Array(reusableClasses);
    // The next commit reads the same records, and reports the error if they are corrupt.
    if (this.#stores.env.measureFreeSpace(space) !== 0) return [];
    // Pages become reusable one commit after they were freed, and a member that rejects writes may never make another.
    const isIdle = !this.#queue.isFilling && this.#queue.endedCount === 0;
    const isWorthwhile = allocatedBytes - usedBytes - space[0]! >= releasedBytesMin;
    if (isIdle && isWorthwhile && this.#flushedNumber !== this.#releasingNumber) {
      this.#releasingNumber = this.#queue.currentNumber;
      this.#commitDigests();
    }
    return [...space];
  }

  async removalsMax(wanted: number): Promise<number> {
    let bytes = await growthRoomOf(this.#options.dbPath);
    if (bytes < wanted * removalBytes) bytes += this.reusableSpace()[0] ?? 0;
    return Math.max(1, Math.min(wanted, Math.floor(bytes / removalBytes)));
  }

  async defragment(pace: CopyPace = "normal"): Promise<void> {
    // Recompute the sizes, because a compaction may have just freed pages.
    this.#sizes = undefined;
    const { inUseOnDisk } = this.sizes();
    // The copy numbers its own dictionaries. One from a queued segment could overwrite one of those after the switch.
    this.#compression?.hold();
    try {
      await this.#rebuilder.defragment(inUseOnDisk, pace, { flush: () => this.flush(), swap: () => this.#swap() });
      // The copy lacks the digest of removed records, without which the key index checkpoint does not match.
      if (this.#digests.removed.count > 0) this.#commitDigests();
    } finally {
      this.#compression?.release();
    }
  }

  #commitDigests(): void {
    this.#queue.current();
    this.#outsideEntryNumber = this.#queue.currentNumber;
    this.commit();
  }

  async beginInstall(file: string): Promise<Backend> {
    const dbPath = await this.#rebuilder.build(file);
    const options = { ...this.#options, dbPath };
    // Skip verification: the file was just written from verified data.
    return new LmdbBackend(options, LmdbStores.reopen(options));
  }

  finishInstall(fresh: Backend, adopt: () => void): Promise<void> {
    assert(!this.#entryOpen, "backend: snapshot installed during an entry");
    assert(fresh instanceof LmdbBackend, "backend: snapshot backend is of a different type");
    return this.#rebuilder.replace(() => {
      this.#takeOver(fresh);
      adopt();
    });
  }

  /** Switches to the environment that is now at `dbPath`. No transaction may be in flight. */
  #swap(): void {
    const previous = this.#stores;
    const stores = LmdbStores.reopen(this.#options);
    // Queued instructions refer to buckets by their LMDB database number, so the numbers must not change.
    for (const bucket of buckets) {
      const [dbi, previousDbi] = [stores.dbiOf(bucket), previous.dbiOf(bucket)];
      if (dbi !== previousDbi)
        fail("backend: a bucket's database number changed in the rebuild", { bucket, dbi, previousDbi });
    }
    const { checksDbi } = stores;
    if (checksDbi !== previous.checksDbi) {
      fail("backend: the number of the checks database changed in the rebuild", {
        checksDbi,
        previousDbi: previous.checksDbi,
      });
    }
    this.#stores = stores;
    this.#diskScan = new GaplessScan(stores);
    // The digests are kept, because they also cover the queued segments.
    this.#digests.paddingBytesPeak = 0;
    this.#sizes = undefined;
    this.#committer.env = stores.env;
    this.#compression?.switchTo(stores);
    this.#pins.switchTo(stores);
    previous.close();
  }

  /** Like `#swap`, but also discards queued changes and adopts the state of `fresh`. */
  #takeOver(fresh: LmdbBackend): void {
    this.#swap();
    fresh.#pins.close();
    fresh.#stores.close();
    this.#flushedNumber = this.#queue.drop();
    this.#overlay.drop(this.#flushedNumber);
    this.#digests = fresh.#digests;
    this.#commitWanted = false;
    this.#consistentIndex = this.#flushedIndex = fresh.#consistentIndex;
    this.#term = fresh.#term;
    this.#lastMain = fresh.#lastMain;
    this.#lastSub = fresh.#lastSub;
    this.#waiters.wake();
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    await this.#rebuilder.cancel();
    await this.flush();
    this.#timer.stop();
    this.reads.close();
    this.#pins.close();
    this.#stores.close();
    if (this.#isUnverified) clearUnverifiedMark(this.#options.dbPath);
  }
}
