/** The types of the MVCC store's inputs, results and listeners. */
import type { Backend, RecordView } from "../backend/index.js";

/** Whether a revision can be read. */
export const RevisionStatus = { Ok: 0, Future: 1, Compacted: 2 } as const;
export type RevisionStatus = (typeof RevisionStatus)[keyof typeof RevisionStatus];

/**
 * Tracks which lease each key is attached to. It is notified of every put and delete in revision order, including while
 * the store is restored.
 */
export interface KeyLeases {
  /** Called for each put. The int64 lease ID is passed as two unsigned halves; 0, 0 means no lease. */
  keyPut(bytes: Uint8Array, start: number, end: number, leaseLow: number, leaseHigh: number): void;
  keyDeleted(bytes: Uint8Array, start: number, end: number): void;
  /**
   * Returns the concatenated keys and values of the `lease` bucket as of this call, in key order and in chunks. An
   * empty chunk lets the caller yield.
   */
  bucketBytes?(): Iterable<Uint8Array>;
  /** Iterates over all keys that have a lease. Keys may be attached and detached during the iteration. */
  attached(): Iterable<AttachedKey>;
}

/** The key `bytes[0, length)`, valid until the next is requested, and its int64 lease ID as two unsigned halves. */
interface AttachedKey {
  readonly bytes: Uint8Array;
  readonly length: number;
  readonly low: number;
  readonly high: number;
}

/** Dependencies for reading the stored revisions of all keys, to build the key index or compute a hash. */
export interface HistoryOptions {
  readonly backend: Pick<Backend, "get" | "scanRecords" | "checksumRecords" | "isUnverified" | "recordsDigest"> &
    Partial<Pick<Backend, "verifyRecords">>;
  /** Lets other work run. Awaited between the time slices of long operations (restore, hash). */
  readonly yield: () => Promise<void>;
  /** Tracks which key is attached to which lease. */
  readonly keyLeases?: KeyLeases;
  /** Continues a CRC-32C over `bytes`. Pass 0 to start a new one. */
  readonly crc32c: (crc: number, bytes: Uint8Array) => number;
}

/** Filters a range's records by mod and create revision. 0 means no bound. */
export interface RevisionBounds {
  readonly minMod: number;
  readonly maxMod: number;
  readonly minCreate: number;
  readonly maxCreate: number;
}

/** A key or a range of keys, as offsets into a request. */
export interface KeySpan {
  bytes: Uint8Array;
  keyStart: number;
  keyEnd: number;
  /** Offsets of RangeRequest.range_end. Empty selects a single key, and a single zero byte means no upper bound. */
  endStart: number;
  endEnd: number;
}

/** A range to read. `RangeScan.start` copies the bytes, so the buffer may be reused afterwards. */
export interface RangeQuery extends KeySpan {
  /** Revision to read at. 0 or negative means the latest, including the open write transaction's own changes. */
  revision: number;
  /** Maximum number of records to return, or 0 for no limit. */
  limit: number;
  /** Records outside these bounds are skipped, but still counted. */
  bounds?: RevisionBounds | null;
  /**
   * Whether the count must include keys beyond the limit. This may require walking the index to the end of the range.
   */
  count: boolean;
  /** Whether to return only the count. */
  countOnly: boolean;
}

/** Limits for one time slice of a range read, after which it returns so that other work can run. */
export interface SliceLimits {
  /** Maximum number of index keys to visit. */
  readonly keys: number;
  /** Maximum bytes to read or copy. May be exceeded by one record. */
  readonly bytes: number;
}

/** The store's revision state, as needed by range scans and hashes. */
export interface Revisions {
  readonly currentRevision: number;
  readonly compactRevision: number;
  readonly visibleRevision: number;
  /** Incremented whenever a snapshot replaces the store's contents. Work started in an earlier epoch must restart. */
  readonly epoch: number;
  checkRevision(revision: number): RevisionStatus;
}

/** The changes of one write transaction, in order. Valid only during the listener call that receives them. */
export interface TxnChanges {
  readonly revision: number;
  readonly count: number;
  /** True when change `i` (its sub revision) is a delete; its record then holds only the key. */
  isDelete(i: number): boolean;
  /** Points `into` at change `i`'s record. */
  read(i: number, into: RecordView): void;
}

/** Receives the changes made by write transactions. */
export interface ChangeListener {
  /** Called when a transaction that changed something has ended. */
  keysChanged(changes: TxnChanges): void;
  /** Called periodically during a large transaction, with all of its changes so far. */
  keysChanging?(changes: TxnChanges): void;
}

/** The number and size of the live keys under a prefix. */
export interface LiveUsage {
  readonly keys: number;
  /** Total size of the keys and their values. */
  readonly bytes: number;
}

/** Notified of each put and delete with the value's length before and after. −1 means that the key does not exist. */
export interface ValueListener {
  valueChanged(bytes: Uint8Array, keyStart: number, keyEnd: number, before: number, after: number): void;
}

/** Receives each record that is written: an encoded `KeyValue`, which is valid only during the call. */
export type RecordListener = (record: Uint8Array, revision: number, isDelete: boolean) => void;

/**
 * A stored HashKV result: the hash of the records up to `revision`, when the compaction revision was `compactRevision`.
 */
export interface KeyValueHash {
  readonly hash: number;
  readonly compactRevision: number;
  readonly revision: number;
}

export interface HashResult {
  readonly status: RevisionStatus;
  readonly hash: number;
  readonly compactRevision: number;
  /** The highest revision included in the hash. */
  readonly revision: number;
  /** The store's revision when the hash began. */
  readonly currentRevision: number;
}

/** A key or a range of keys, as in a request. */
export interface KeyRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

/** What a delete would take, in bytes. */
export interface DeleteSizes {
  /** Estimated disk space for the tombstones. */
  readonly tombstoneBytes: number;
  /** Maximum size of the previous values in a response. */
  readonly previousBytes: number;
}
