/**
 * The interface of a bucket store. It is implemented on LMDB (`LmdbBackend`) and in memory (`MemoryBackend`, for
 * simulation and unit tests).
 *
 * Only the apply thread writes. Changes accumulate in memory (the overlay) and are immediately visible to reads through
 * this interface. They reach the disk in write transactions of whole Raft entries: all changes between two calls of
 * `endEntry` are in the same transaction, together with the consistent index and term passed to `endEntry`. A crash
 * therefore always leaves the state as of some entry.
 */
import type { RecordReads, RecordSnapshot, RecordSummary, RevisionRange } from "../../platform/native/index.js";
import type { SmallBucket } from "./bucket.js";
import type { CopyPace } from "./rebuild.js";
import type { FetcherOptions, RecordFetcher } from "./record-fetcher.js";

/** The location of a record that was read. Valid only until the next call to the backend; callers reuse one view. */
export interface RecordView {
  bytes: Uint8Array;
  /** The record's value, one marshalled mvccpb.KeyValue, is `bytes[start, end)`. */
  start: number;
  end: number;
}

/** Returns an empty view, to be filled by a read. */
export function emptyRecordView(): RecordView {
  return { bytes: new Uint8Array(0), start: 0, end: 0 };
}

/** One key-value pair of a small bucket. The caller owns both arrays. */
export interface BackendEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Receives the records of a scan in revision order. `bytes` is valid only during the call. */
export interface RecordVisitor {
  /** Called for each record. `checksum` is passed only for records read from disk, and is what `RecordsDigest` sums. */
  visit(
    main: number,
    sub: number,
    tombstone: boolean,
    bytes: Uint8Array,
    start: number,
    end: number,
    checksum?: number,
  ): void;
  /** When true, the scan stops after the record that was just visited. */
  readonly hasEnough?: boolean;
}

/** Fingerprint of a set of records: their count, and the sum of their checksums modulo `checksumsModulus`. */
export interface RecordsDigest {
  readonly count: number;
  readonly sum: number;
}

/** A position in the `key` bucket: the first revision that a scan has not visited yet. */
export interface ScanPosition {
  main: number;
  sub: number;
}

/** Limits for one slice of a scan. */
export interface ScanLimits {
  readonly records: number;
  readonly bytes: number;
}

export interface VerifyOptions extends ScanLimits {
  /** Whether the read yields the CPU to requests, even if that delays it. */
  readonly isBackground?: boolean;
}

/** The records below the main revision `end` that are in one of the ranges, or are listed. */
export interface RecordSelection {
  readonly ranges: readonly RevisionRange[];
  /** A `RevisionSet`. */
  readonly listed?:
    | { has(main: number, sub: number): boolean; parts(): { mains: Float64Array; subs: Uint32Array } }
    | undefined;
  readonly end: number;
}

export interface ChecksumRequest {
  readonly selection: RecordSelection;
  /** CRC of the data that precedes the records. */
  readonly crc: number;
  /** Awaited between time slices. */
  readonly yield: () => Promise<void>;
  /** Returns true if the result is no longer wanted. */
  readonly isStale: () => boolean;
}

/** Sizes as etcd reports them. `total` and `inUse` exclude the padding of large values; see sizes.ts. */
export interface BackendSizes {
  /** Size of the file's pages in bytes, excluding those reserved for LMDB's own use (dbSize). */
  readonly total: number;
  /** Size of the pages that hold data, in bytes (dbSizeInUse). */
  readonly inUse: number;
  /** Like `inUse`, but with the padding. A copy of the database needs this much disk space. */
  readonly inUseOnDisk: number;
  /** Uncompressed size of the records, with `recordOverheadBytes` for each. It does not depend on the page layout. */
  readonly packed: number;
}

/**
 * The free pages inside the file that no reader needs. A value takes consecutive pages, so element `i` is the number of
 * bytes that values of at most 2^i pages can use. Missing elements are zero.
 */
export type ReusableSpace = readonly number[];

export interface Backend {
  /** Index and term of the last entry passed to `endEntry`, or 0 in a new store. */
  readonly consistentIndex: number;
  readonly term: number;
  /** The highest consistent index known to survive a power failure. WAL segments below it may be removed. */
  readonly flushedIndex: number;
  /** Bytes of changes held in memory until they are flushed. */
  readonly overlayBytes: number;
  /** True when the overlay has reached its limit. Do not apply another entry until `waitForCapacity()` resolves. */
  readonly isFull: boolean;

  /** Stores a value in a small bucket; key and value are copied. */
  put(bucket: SmallBucket, key: Uint8Array, value: Uint8Array): void;
  /** Removes a key from a small bucket. Does nothing if the key does not exist. */
  delete(bucket: SmallBucket, key: Uint8Array): void;
  /** Returns a copy of the value, or undefined if the key does not exist. */
  get(bucket: SmallBucket, key: Uint8Array): Uint8Array | undefined;
  /** Returns copies of all entries of a small bucket, in key order. */
  entries(bucket: SmallBucket): BackendEntry[];

  /**
   * Starts a record in the `key` bucket and returns the offset in `recordBlock` at which to write its value. At most
   * `valueBytesMax` bytes may be written there before `endRecord`. Revisions must be ascending.
   */
  beginRecord(main: number, sub: number, tombstone: boolean, valueBytesMax: number): number;
  /** The buffer that `beginRecord`'s offset refers to. It may change with each call of `beginRecord`. */
  readonly recordBlock: Uint8Array;
  /** Completes the record started by `beginRecord`. Its value ends at offset `end` of `recordBlock`. */
  endRecord(end: number): void;
  /** Points `into` at the put or tombstone record of a revision. Returns false if there is no record of that kind. */
  readRecord(main: number, sub: number, tombstone: boolean, into: RecordView): boolean;
  /** Creates a fetcher, which builds one list of records at a time. */
  newFetcher(options: FetcherOptions): RecordFetcher;
  /** Reads records on native threads. Absent in a backend that can only be read through `readRecord`. */
  readonly reads?: RecordReads;
  /**
   * Returns the digest of all records up to the last ended entry. Must not be called during an entry. Every transaction
   * stores the digest, and a file whose records do not match it is corrupt. Absent in an in-memory backend.
   */
  recordsDigest?(): RecordsDigest;
  /** Like `recordsDigest`, but includes the records that have been removed, so that a compaction does not change it. */
  writtenDigest?(): RecordsDigest;
  /** True if the file was opened without reading its records, until `recordsVerified` is called. */
  readonly isUnverified?: boolean;
  /** Called when all records have been read, and match `recordsDigest`. */
  recordsVerified?(): void;
  /** Called when the member must exit for a reason that may be corruption. The next start then verifies everything. */
  distrust?(): void;
  /**
   * Returns sums of record checksums, modulo `checksumsModulus`: over all stored records, and over those written since
   * the backend was opened, even if they have been deleted. Unlike `recordsDigest`, it starts no commit.
   */
  checksumTotals?(): { readonly stored: number; readonly written: number };
  /** Pins the records on disk for use with `reads`. Returns undefined if no consistent state is available right now. */
  pinRecords?(): RecordPin | undefined;
  /**
   * Has another thread load put records, each given as its main and its sub revision, into the page cache. Returns
   * false, and never calls `onFetched`, if all of them are still in the overlay.
   */
  prefetchRecords?(revisions: readonly number[], onFetched: (hasWaited: boolean) => void): boolean;
  /**
   * `deleteRecord` removes a record that is on disk, and `putOutsideEntry` stores a value in a small bucket. Both are
   * meant for work such as compaction that is not the effect of a Raft entry. They may only be called between entries,
   * and reach the disk in order with the next commit. A scan may still visit a removed record until `flush` resolves.
   * Without its `summary`, the record is read.
   */
  deleteRecord(main: number, sub: number, tombstone: boolean, summary?: RecordSummary): void;
  putOutsideEntry(bucket: SmallBucket, key: Uint8Array, value: Uint8Array): void;
  /**
   * Visits records, including tombstones, in revision order starting at `position`, until a limit is reached or the
   * visitor sets `hasEnough`. Advances `position` past them. Returns false if there was nothing left to visit. Throws
   * `StoreCorruptError` if a record is corrupt or missing, so nothing that was visited may be sent before it returns.
   */
  scanRecords(position: ScanPosition, limits: ScanLimits, visitor: RecordVisitor): boolean;
  /**
   * Like `scanRecords`, but waits for the disk and verifies the values on another thread. Covers at least the records that
   * are flushed, and resolves to none at the end. Rejects with `StoreCorruptError`.
   */
  verifyRecords(position: ScanPosition, options: VerifyOptions): Promise<RecordSummary[]>;
  /**
   * Extends a CRC-32C with the keys and values of the selected records, in revision order. Resolves to undefined if the
   * request has become stale. Rejects with `StoreCorruptError`.
   */
  checksumRecords(request: ChecksumRequest): Promise<number | undefined>;

  /**
   * Ends a Raft entry. All changes since the previous call are its effects, and reach the disk together with `index`,
   * `term` and the optional ConfState (in etcd's JSON format). Must be called once for every applied entry, even one
   * without effects. May start a commit, but never waits for one.
   */
  endEntry(index: number, term: number, confState?: Uint8Array): void;
  /** Keeps entries after `index` from reaching the disk, until the limit is raised. It is initially Infinity. */
  setCommitLimit(index: number): void;
  /** Starts writing everything up to the last ended entry now, without waiting for the batch interval. */
  commit(): void;
  /**
   * Resolves when all entries ended before the call, and all changes made between them, are flushed. Rejects if the
   * backend has failed.
   */
  flush(): Promise<void>;
  /** Resolves once the overlay is below its limit, immediately if it already is. Rejects if the backend has failed. */
  waitForCapacity(): Promise<void>;
  /** Number of open read transactions, across all threads. */
  readonly openReads: number;
  /** Sizes as of the last commit, or of one that was the last `ageMsMax` ago. */
  sizes(ageMsMax?: number): BackendSizes;
  /** Measures the free pages. Those that the last commit has freed are included only by a later call. */
  reusableSpace?(): ReusableSpace;
  /** Returns how many of `wanted` records can be removed between two flushes without filling the disk. At least 1. */
  removalsMax?(wanted: number): Promise<number>;
  /**
   * Returns free pages to the file system. Reads and writes continue, but no record may be removed until the promise
   * resolves. Rejects without changing anything if there is no space for the copy or copying fails. Only one
   * defragmentation may run at a time.
   */
  defragment(pace?: CopyPace): Promise<void>;
  /**
   * Builds a second backend from a snapshot file while this one stays in use. The result may only be read and passed to
   * `finishInstall`. Rejects without changing anything if the file is missing or corrupt.
   */
  beginInstall(file: string): Promise<Backend>;
  /**
   * Replaces this backend's contents with those of `fresh`, in memory and on disk, and discards unflushed entries. No
   * entry may be open or ended until the promise resolves. `adopt` is called synchronously at the switch, before any
   * other code can observe the new contents.
   */
  finishInstall(fresh: Backend, adopt: () => void): Promise<void>;
  /** Flushes all ended entries, discards the changes of an open one, and closes the backend. No calls may follow. */
  close(): Promise<void>;
}

/** A reference to one committed state of the records, whose pages stay unchanged until it is released. */
export interface RecordPin {
  readonly state: RecordSnapshot;
  /** Records at or above this main revision may be missing from the state. */
  readonly endMain: number;
  /** Must be called exactly once, when no thread reads the state any more. */
  release(): void;
}
