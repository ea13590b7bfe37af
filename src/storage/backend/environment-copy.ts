/**
 * Copies the live environment into a new one, without its free pages, while write transactions continue.
 *
 * Records in the `key` bucket are immutable, so they are copied in passes. Each pass resumes where the previous one
 * stopped and uses its own read transaction, so no transaction is held for long, and later passes pick up concurrent
 * writes. The small buckets are updated in place, so they are copied once at the end, after writes to the old
 * environment have stopped. No record may be removed during the copy, so compaction has to wait.
 *
 * Thread: the rebuild job's. Memory use: one write transaction.
 */
import { Bucket, smallBuckets, type SmallBucket } from "./bucket.js";
import type { EnvironmentWriter } from "./environment-writer.js";
import type { PinnedCursor, PinnedRead, PinnedReader } from "./pinned-reader.js";
import type { CopyPace } from "./rebuild.js";
import { RevisionKeyReader } from "./revision-key.js";

/** Maximum memory of a write transaction of the copy. */
const transactionBytesMax = 2 << 20;
/**
 * A write transaction delays the WAL's fsync in proportion to its size, which `entryBytesMax` limits further. After one,
 * the copy pauses for `pauseFactor` times its duration. `growthShare` is the part of the initial size that concurrent
 * writes may add before throttling is disabled.
 */
const paces = {
  normal: { entryBytesMax: Infinity, pauseFactor: 2, growthShare: 0 },
  gentle: { entryBytesMax: 128 << 10, pauseFactor: 10, growthShare: 0.5 },
} as const;
const pauseMsMax = 100;
/** Bytes copied per read transaction. */
const passBytes = 32 << 20;
/** Once at most this many new bytes are found, the remainder is copied with writes to the old environment halted. */
const remainderBytesMax = 2 << 20;
/**
 * Number of times the copy may reach the end without having caught up before throttling is disabled. After `roundsMax`
 * times it stops trying to catch up.
 */
const throttledRoundsMax = 4;
const roundsMax = 12;
/**
 * Throttling is disabled once the copy exceeds the initial size, and its pace's allowance, by this many bytes. At twice
 * that total, the copy stops trying to catch up.
 */
const catchUpBytesMax = 64 << 20;

/** Maximum length of a revision key, including the tombstone mark. */
const recordKeyBytesMax = 18;
/** Bytes copied between two readahead requests. */
const readAheadIntervalBytes = 256 << 10;
/** Number of records copied between two calls of `maybeYield`. */
const recordsPerYieldCheck = 64;

interface EnvironmentCopyOptions {
  readonly from: PinnedReader;
  readonly into: EnvironmentWriter;
  /** Approximate number of bytes to copy at the start. */
  readonly bytesInUse: number;
  /** Called regularly so that other work on this thread can run. Throws to abort the copy. */
  readonly maybeYield: () => Promise<void> | undefined;
  readonly pace: CopyPace;
  /** Waits between write transactions, to leave disk bandwidth for other work. Throws to abort the copy. */
  readonly pause: (milliseconds: number) => Promise<void>;
}

export class EnvironmentCopy {
  readonly #options: EnvironmentCopyOptions;
  /** Key of the last record copied. */
  readonly #last = new Uint8Array(recordKeyBytesMax);
  #lastLength = 0;
  readonly #revision = new RevisionKeyReader();
  #isThrottled = true;
  /** Stored size of the entries in the current write transaction. */
  #unflushedBytes = 0;

  constructor(options: EnvironmentCopyOptions) {
    this.#options = options;
  }

  /** Copies records until few concurrently written ones remain, or until it is clear that writers outpace the copy. */
  async copy(): Promise<void> {
    const { bytesInUse, pace, into } = this.#options;
    into.suspendSyncs();
    const unthrottleAtBytes = bytesInUse * (1 + paces[pace].growthShare) + catchUpBytesMax;
    let sinceEnd = 0;
    let copied = 0;
    for (let rounds = 0; rounds < roundsMax && copied < 2 * unthrottleAtBytes;) {
      const { bytes, reachedEnd } = await this.#withPinnedRead((read) => this.#copyRecords(read, passBytes));
      sinceEnd += bytes;
      copied += bytes;
      if (copied >= unthrottleAtBytes) this.#isThrottled = false;
      if (!reachedEnd) continue;
      if (sinceEnd <= remainderBytesMax) break;
      sinceEnd = 0;
      if (++rounds >= throttledRoundsMax) this.#isThrottled = false;
    }
    await this.#flush();
    into.resumeSyncs();
  }

  /** Copies the remaining records and the small buckets. The old environment must no longer be written. */
  async finish(): Promise<void> {
    this.#isThrottled = false;
    await this.#withPinnedRead(async (read) => {
      await this.#copyRecords(read, Infinity);
      for (const bucket of smallBuckets) await this.#copyBucket(read, bucket);
      await this.#flush();
      // The copy computes its own digest, which would hide a lost record from every later check.
      read.checkRecordsDigest(this.#options.into.recordsDigest);
    });
  }

  async #withPinnedRead<T>(work: (read: PinnedRead) => Promise<T>): Promise<T> {
    const read = this.#options.from.pin();
    try {
      return await work(read);
    } finally {
      read.release();
    }
  }

  async #copyRecords(read: PinnedRead, bytesMax: number): Promise<{ bytes: number; reachedEnd: boolean }> {
    const start = this.#last.subarray(0, this.#lastLength);
    const cursor = this.#lastLength === 0 ? read.open(Bucket.Key) : read.open(Bucket.Key, start);
    let bytes = 0;
    let nextReadAheadAt = 0;
    for (let records = 0; bytes < bytesMax; records++) {
      if (!cursor.next()) return { bytes, reachedEnd: true };
      if (records === 0 && Buffer.compare(cursor.key, start) === 0) continue;
      this.#last.set(cursor.key);
      this.#lastLength = cursor.keyLength;
      if (bytes >= nextReadAheadAt) {
        this.#revision.read(this.#last, 0, this.#lastLength);
        read.records?.readAhead(this.#revision.main, this.#revision.sub);
        nextReadAheadAt = bytes + readAheadIntervalBytes;
      }
      bytes += cursor.storedLength;
      const pause = this.#put(Bucket.Key, cursor, records);
      if (pause !== undefined) await pause;
    }
    cursor.close();
    return { bytes, reachedEnd: false };
  }

  async #copyBucket(read: PinnedRead, bucket: SmallBucket): Promise<void> {
    const cursor = read.open(bucket);
    for (let entries = 0; cursor.next(); entries++) {
      const pause = this.#put(bucket, cursor, entries);
      if (pause !== undefined) await pause;
    }
  }

  /** Adds an entry. Usually this only buffers it and returns undefined; otherwise the caller must await the promise. */
  #put(bucket: Bucket, cursor: PinnedCursor, count: number): Promise<void> | undefined {
    const { into, maybeYield, pace } = this.#options;
    const { entryBytesMax } = paces[this.#isThrottled ? pace : "normal"];
    into.put(bucket, cursor.key, cursor.value, true);
    this.#unflushedBytes += cursor.keyLength + cursor.storedLength;
    if (into.bytes >= transactionBytesMax || this.#unflushedBytes >= entryBytesMax) return this.#flush();
    return count % recordsPerYieldCheck === 0 ? maybeYield() : undefined;
  }

  async #flush(): Promise<void> {
    const { into, pace, pause } = this.#options;
    const startMs = performance.now();
    this.#unflushedBytes = 0;
    await into.flush();
    if (this.#isThrottled) await pause(Math.min(pauseMsMax, (performance.now() - startMs) * paces[pace].pauseFactor));
  }
}
