/**
 * An in-memory implementation of `Backend` for simulation and unit tests. It behaves like `LmdbBackend`, but favors
 * simplicity over speed. It tracks the flushed state separately: `crashed()` returns the backend that a restart would
 * find, with only the flushed changes.
 */
import { assert, copyOf, fail, latin1Of } from "../../platform/base/index.js";
import type { RecordSummary } from "../../platform/native/index.js";
import type {
  Backend,
  BackendEntry,
  BackendSizes,
  ChecksumRequest,
  RecordsDigest,
  RecordView,
  RecordVisitor,
  ScanLimits,
  ScanPosition,
} from "./backend.js";
import { Bucket, metaKey, smallBuckets, type SmallBucket } from "./bucket.js";
import { checksumsModulus, corruptEntryError } from "./checks.js";
import { checkSmallKey } from "./long-keys.js";
import { checksumByScan } from "./record-selection.js";
import { MemoryFetcher } from "./memory-fetcher.js";
import type { FetcherOptions, RecordFetcher } from "./record-fetcher.js";
import { recordChecksum, summarizeRecords } from "./record-summaries.js";
import { decodeUint64, encodeUint64 } from "./uint64.js";

interface StoredRecord {
  readonly main: number;
  readonly sub: number;
  readonly tombstone: boolean;
  bytes: Uint8Array;
  /** Sequence number of the record's removal, or 0 if it has not been removed. */
  removal: number;
  /** True if a simulated bit flip has invalidated its checksum. */
  isCorrupt: boolean;
}

/** The state at one point in time: the numbers of records and removals so far, and the small buckets' contents. */
interface Snapshot {
  readonly records: number;
  readonly removals: number;
  readonly small: SmallContents;
  readonly index: number;
}

type SmallContents = ReadonlyMap<SmallBucket, Map<string, BackendEntry>>;

/** Approximate overhead per record, so that sizes grow as they would on disk. */
const recordOverheadBytes = 32;

function checkRecord({ main, sub, isCorrupt }: StoredRecord): void {
  if (isCorrupt) throw corruptEntryError(Bucket.Key, `revision ${main}.${sub}`);
}

function addToDigest({ count, sum }: RecordsDigest, { main, sub, tombstone, bytes }: StoredRecord): RecordsDigest {
  return { count: count + 1, sum: (sum + recordChecksum(main, sub, tombstone, bytes)) % checksumsModulus };
}

/** Returns a copy with one bit flipped. */
function flipped(bytes: Uint8Array, place: number): Uint8Array {
  const copy = copyOf(bytes);
  if (copy.length > 0) copy[place % copy.length]! ^= 1 << (place % 8);
  return copy;
}

function copyOfContents(contents: SmallContents): SmallContents {
  return new Map([...contents].map(([bucket, entries]) => [bucket, new Map(entries)]));
}

export class MemoryBackend implements Backend {
  /** If false, nothing is flushed until `flushNow` is called, which simulates disk latency. */
  readonly #flushAtOnce: boolean;
  readonly #openSnapshot: ((file: string) => MemoryBackend) | undefined;
  #records: StoredRecord[] = [];
  #small: SmallContents = new Map(smallBuckets.map((bucket) => [bucket, new Map()]));
  /** Keys of the small-bucket entries whose checksums are invalid. */
  #corruptSmall = new Map<SmallBucket, Set<string>>(smallBuckets.map((bucket) => [bucket, new Set()]));
  #consistentIndex = 0;
  #term = 0;
  #bytes = 0;
  /** Digest of the records that were removed before the last simulated restart. */
  removedEarlier: RecordsDigest = { count: 0, sum: 0 };

  /** Runs the completion of a fetch. Tests replace it, so that fetches complete late and out of order. */
  completeFetch = (complete: () => void): void => complete();

  // The state as of the last ended entry, and as of the last flush.
  #ended: Snapshot;
  #flushed: Snapshot;
  #commitLimit = Infinity;
  /** The unflushed states before `#ended`, while there is a commit limit. */
  #earlier: Snapshot[] = [];
  #waiting: { index: number; removals: number; resolve: () => void }[] = [];
  /** Counts record removals and other changes made between entries. */
  #removals = 0;
  #entryOpen = false;

  #recordMain = 0;
  #recordSub = 0;
  #recordTombstone = false;
  #block = new Uint8Array(0);

  /** `openSnapshot` returns the contents of a simulated snapshot file. */
  constructor(
    options: { flushAtOnce: boolean; openSnapshot?: ((file: string) => MemoryBackend) | undefined } = {
      flushAtOnce: true,
    },
  ) {
    this.#flushAtOnce = options.flushAtOnce;
    this.#openSnapshot = options.openSnapshot;
    this.#ended = this.#flushed = this.#snapshot();
  }

  /** Returns the backend that a restart would find if the process crashed now. */
  crashed(): MemoryBackend {
    const backend = new MemoryBackend({ flushAtOnce: this.#flushAtOnce, openSnapshot: this.#openSnapshot });
    const { records, removals } = this.#flushed;
    backend.#records = this.#records
      .slice(0, records)
      .filter(({ removal }) => removal === 0 || removal > removals)
      .map((record) => ({ ...record, removal: 0 }));
    backend.removedEarlier = this.#records
      .filter(({ removal }) => removal > 0 && removal <= removals)
      .reduce(addToDigest, this.removedEarlier);
    backend.#small = copyOfContents(this.#flushed.small);
    backend.#corruptSmall = new Map([...this.#corruptSmall].map(([bucket, texts]) => [bucket, new Set(texts)]));
    backend.#consistentIndex = backend.#readMetaNumber(metaKey.consistentIndex);
    backend.#term = backend.#readMetaNumber(metaKey.term);
    backend.#bytes = backend.#records.reduce((sum, record) => sum + record.bytes.length + recordOverheadBytes, 0);
    backend.#ended = backend.#flushed = backend.#snapshot();
    return backend;
  }

  #snapshot(): Snapshot {
    return {
      records: this.#records.length,
      removals: this.#removals,
      small: copyOfContents(this.#small),
      index: this.#consistentIndex,
    };
  }

  /**
   * Flips one bit of the flushed data, selected by `place` (any number). Returns a description of the affected entry,
   * or undefined if the store is empty. Reading that entry fails afterwards, because CRC32C detects every single-bit
   * error.
   */
  flipBit(place: number): string | undefined {
    const records = this.#records.slice(0, this.#flushed.records).filter(({ removal }) => removal === 0);
    const small = [...this.#flushed.small].flatMap(([bucket, entries]) =>
      [...entries.keys()].map((text) => ({ bucket, text })),
    );
    if (records.length + small.length === 0) return undefined;
    const i = place % (records.length + small.length);
    const record = records[i];
    if (record !== undefined) {
      record.isCorrupt = true;
      record.bytes = flipped(record.bytes, place);
      return `revision ${record.main}.${record.sub}`;
    }
    const { bucket, text } = small[i - records.length]!;
    this.#corruptSmall.get(bucket)!.add(text);
    for (const contents of [this.#flushed.small, this.#ended.small, this.#small]) {
      const entry = contents.get(bucket)!.get(text);
      if (entry !== undefined) contents.get(bucket)!.set(text, { key: entry.key, value: flipped(entry.value, place) });
    }
    return `${bucket} ${JSON.stringify(text)}`;
  }

  #checkSmall(bucket: SmallBucket, text: string): void {
    if (this.#corruptSmall.get(bucket)!.has(text)) throw corruptEntryError(bucket, `the entry ${JSON.stringify(text)}`);
  }

  #readMetaNumber(key: Uint8Array): number {
    const value = this.get("meta", key);
    return value === undefined ? 0 : decodeUint64(value);
  }

  get consistentIndex(): number {
    return this.#consistentIndex;
  }
  get term(): number {
    return this.#term;
  }
  get flushedIndex(): number {
    return this.#flushed.index;
  }
  get overlayBytes(): number {
    return 0;
  }
  get isFull(): boolean {
    return false;
  }

  put(bucket: SmallBucket, key: Uint8Array, value: Uint8Array): void {
    this.#entryOpen = true;
    this.#putSmall(bucket, key, value);
  }

  #putSmall(bucket: SmallBucket, key: Uint8Array, value: Uint8Array): void {
    checkSmallKey(bucket, key);
    const text = latin1Of(key);
    this.#corruptSmall.get(bucket)!.delete(text);
    this.#small.get(bucket)!.set(text, { key: copyOf(key), value: copyOf(value) });
  }

  putOutsideEntry(bucket: SmallBucket, key: Uint8Array, value: Uint8Array): void {
    assert(!this.#entryOpen, "backend: change must be made between entries");
    this.#removals++;
    this.#putSmall(bucket, key, value);
  }

  deleteRecord(main: number, sub: number, tombstone: boolean): void {
    assert(!this.#entryOpen, "backend: change must be made between entries");
    const record = this.#records[this.#search(main, sub)];
    if (record?.main !== main || record.sub !== sub || record.tombstone !== tombstone || record.removal !== 0) {
      fail("backend: record to delete does not exist", { main, sub, tombstone });
    }
    record.removal = ++this.#removals;
    this.#bytes -= record.bytes.length + recordOverheadBytes;
  }

  delete(bucket: SmallBucket, key: Uint8Array): void {
    this.#entryOpen = true;
    this.#small.get(bucket)!.delete(latin1Of(key));
  }

  get(bucket: SmallBucket, key: Uint8Array): Uint8Array | undefined {
    const text = latin1Of(key);
    this.#checkSmall(bucket, text);
    const entry = this.#small.get(bucket)!.get(text);
    return entry === undefined ? undefined : copyOf(entry.value);
  }

  entries(bucket: SmallBucket): BackendEntry[] {
    const sorted = [...this.#small.get(bucket)!].toSorted((a, b) => (a[0] < b[0] ? -1 : 1));
    return sorted.map(([text, { key, value }]) => {
      this.#checkSmall(bucket, text);
      return { key: copyOf(key), value: copyOf(value) };
    });
  }

  beginRecord(main: number, sub: number, tombstone: boolean, valueBytesMax: number): number {
    this.#recordMain = main;
    this.#recordSub = sub;
    this.#recordTombstone = tombstone;
    this.#block = new Uint8Array(valueBytesMax);
    return 0;
  }

  get recordBlock(): Uint8Array {
    return this.#block;
  }

  endRecord(end: number): void {
    const main = this.#recordMain;
    const sub = this.#recordSub;
    const last = this.#records.at(-1);
    if (last !== undefined && (main < last.main || (main === last.main && sub <= last.sub))) {
      fail("backend: record revision is not greater than the previous one", {
        main,
        sub,
        lastMain: last.main,
        lastSub: last.sub,
      });
    }
    if (end > this.#block.length) fail("backend: record exceeds its reservation", { end, endMax: this.#block.length });
    const bytes = copyOf(this.#block, 0, end);
    this.#entryOpen = true;
    this.#records.push({ main, sub, tombstone: this.#recordTombstone, bytes, removal: 0, isCorrupt: false });
    this.#bytes += bytes.length + recordOverheadBytes;
  }

  /** Returns the index of the first record at or after a revision. */
  #search(main: number, sub: number): number {
    let low = 0;
    let high = this.#records.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const record = this.#records[middle]!;
      if (record.main < main || (record.main === main && record.sub < sub)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  readRecord(main: number, sub: number, tombstone: boolean, into: RecordView): boolean {
    const record = this.#records[this.#search(main, sub)];
    if (record?.main !== main || record.sub !== sub || record.tombstone !== tombstone) return false;
    if (record.removal !== 0) return false;
    checkRecord(record);
    into.bytes = record.bytes;
    into.start = 0;
    into.end = record.bytes.length;
    return true;
  }

  newFetcher(options: FetcherOptions): RecordFetcher {
    return new MemoryFetcher(this, options);
  }

  scanRecords(position: ScanPosition, limits: ScanLimits, visitor: RecordVisitor): boolean {
    let records = 0;
    let bytes = 0;
    for (let i = this.#search(position.main, position.sub); i < this.#records.length; i++) {
      if (records === limits.records || bytes >= limits.bytes) break;
      const record = this.#records[i]!;
      if (record.removal !== 0) continue;
      checkRecord(record);
      visitor.visit(record.main, record.sub, record.tombstone, record.bytes, 0, record.bytes.length);
      position.main = record.main;
      position.sub = record.sub + 1;
      records++;
      bytes += record.bytes.length;
      if (visitor.hasEnough === true) break;
    }
    return records > 0;
  }

  async verifyRecords(position: ScanPosition, limits: ScanLimits): Promise<RecordSummary[]> {
    return summarizeRecords(this, position, limits);
  }

  checksumRecords(request: ChecksumRequest): Promise<number | undefined> {
    return checksumByScan(this, request);
  }

  endEntry(index: number, term: number, confState?: Uint8Array): void {
    if (index <= this.#consistentIndex) {
      fail("backend: consistent index did not increase", { index, consistentIndex: this.#consistentIndex });
    }
    if (term < this.#term) fail("backend: term decreased", { term, lastTerm: this.#term, index });
    this.#consistentIndex = index;
    this.#term = term;
    this.#putSmall("meta", metaKey.consistentIndex, encodeUint64(index));
    this.#putSmall("meta", metaKey.term, encodeUint64(term));
    if (confState !== undefined) this.#putSmall("meta", metaKey.confState, confState);
    this.#entryOpen = false;
    if (index > this.#commitLimit) this.#earlier.push(this.#ended);
    this.#ended = this.#snapshot();
    if (this.#flushAtOnce) this.flushNow();
  }

  commit(): void {
    if (!this.#entryOpen && this.#removals > this.#ended.removals) this.#ended = this.#snapshot();
    if (this.#flushAtOnce) this.flushNow();
  }

  setCommitLimit(index: number): void {
    this.#commitLimit = index;
    if (this.#flushAtOnce) this.flushNow();
  }

  /** Marks the ended entries up to the commit limit as flushed. */
  flushNow(): void {
    this.#flushed =
      [...this.#earlier, this.#ended].findLast((state) => state.index <= this.#commitLimit) ?? this.#flushed;
    this.#earlier = this.#earlier.filter((state) => state.index > this.#commitLimit);
    const { index, removals } = this.#flushed;
    const reached = this.#waiting.filter((waiter) => waiter.index <= index && waiter.removals <= removals);
    this.#waiting = this.#waiting.filter((waiter) => !reached.includes(waiter));
    for (const waiter of reached) waiter.resolve();
  }

  flush(): Promise<void> {
    this.commit();
    const { index, removals } = this.#ended;
    if (index <= this.#flushed.index && removals <= this.#flushed.removals) return Promise.resolve();
    return new Promise((resolve) => this.#waiting.push({ index, removals, resolve }));
  }

  waitForCapacity(): Promise<void> {
    return Promise.resolve();
  }

  /** Always 0, because this backend has no read transactions. */
  get openReads(): number {
    return 0;
  }

  sizes(): BackendSizes {
    return { total: this.#bytes, inUse: this.#bytes, inUseOnDisk: this.#bytes, packed: this.#bytes };
  }

  /** There are no free pages in memory. */
  async defragment(): Promise<void> {
    await this.flush();
  }

  async beginInstall(file: string): Promise<Backend> {
    assert(this.#openSnapshot !== undefined, "backend: cannot install a snapshot without openSnapshot");
    return this.#openSnapshot(file).crashed();
  }

  async finishInstall(fresh: Backend, adopt: () => void): Promise<void> {
    assert(!this.#entryOpen, "backend: snapshot installed during an entry");
    assert(fresh instanceof MemoryBackend, "backend: snapshot backend is of a different type");
    this.#records = fresh.#records;
    this.removedEarlier = fresh.removedEarlier;
    this.#small = fresh.#small;
    this.#corruptSmall = fresh.#corruptSmall;
    this.#consistentIndex = fresh.#consistentIndex;
    this.#term = fresh.#term;
    this.#bytes = fresh.#bytes;
    this.#removals++;
    this.#earlier = [];
    this.#ended = this.#flushed = this.#snapshot();
    this.flushNow();
    adopt();
  }

  async close(): Promise<void> {
    this.flushNow();
  }
}
