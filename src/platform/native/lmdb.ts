/**
 * Bindings for verifying and loading LMDB files, and for record checksums and compression. `native/core/src/lmdb/`
 * describes the file layout.
 *
 * Thread: any.
 */
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  startLmdbCheck(path: string): void;
  findLmdbError(path: string): string | null;
  findLmdbErrorOutsideRecords(path: string): string | null;
  readLmdbPosition(path: string): LmdbPosition;
  lmdbWriteChecksums(keys: Uint8Array, values: Uint8Array, table: Uint32Array): number;
  lmdbEntryChecksum(key: Uint8Array, stored: Uint8Array, length: number): number;
  RecordLoader: new (source: RecordSource, into: string | null) => RecordLoader;
  lmdbUncompressedLength(stored: Uint8Array): number;
  lmdbDecompress(key: Uint8Array, stored: Uint8Array, length: number, into: Uint8Array): boolean;
  lmdbRegisterDictionary(bytes: Uint8Array): boolean;
  BucketSalvage: new (path: string, bucket: string) => BucketSalvage;
  RecordCompressor: new () => RecordCompressor;
};

/** Compresses records before they are written to LMDB, and trains compression dictionaries on them. */
interface RecordCompressor {
  /**
   * Sets the dictionary for subsequent compression. `number` is its sequence number in the database; 0 means that there
   * is none and records stay uncompressed. Returns false if `bytes` is not a valid dictionary.
   */
  setDictionary(bytes: Uint8Array, number: number): boolean;
  /**
   * Returns a dictionary trained since the last call, or null. The caller must store it before it calls
   * `setDictionary`.
   */
  takeTrainedDictionary(): Uint8Array | null;
  /**
   * Compresses, on another thread, the records that the LMDB write instructions at `address` put into `database`. The
   * instructions can then be submitted to LMDB. Neither they nor this packer may be touched until LMDB has executed
   * them.
   */
  pack(address: number, database: number): Promise<void>;
}

export const newRecordPacker = (): RecordCompressor => new native.RecordCompressor();

/**
 * Starts verifying an LMDB file on a background thread; `findLmdbError` returns the result. The file must not be
 * written in between.
 */
export function startLmdbCheck(path: string): void {
  native.startLmdbCheck(path);
}

/** Location of the records in an etcd (bbolt) file, according to its meta page and its `key` bucket. */
interface RecordSource {
  readonly path: string;
  readonly pageBytes: number;
  /** Number of pages in the file. */
  readonly pages: number;
  /** Root page of the bucket, or 0 if it has none. */
  readonly root: number;
  /** The only page of a small (inline) bucket, which has no root. */
  readonly page: Uint8Array | null;
}

/** Summary of the loaded records: their totals for the digests, and the last main revision. */
export interface LoadedRecords {
  readonly count: number;
  readonly checksums: number;
  readonly valueBytes: number;
  readonly lastMain: number;
}

/** An incremental copy of the records of a bbolt file into a new LMDB file, which must not be open elsewhere. */
export interface RecordLoader {
  /**
   * Works for about a millisecond and returns the number of bytes read, or 0 at the end. Throws if the file is corrupt.
   */
  read(): number;
  /** Commits the records after all have been read. They become durable with LMDB's next sync. */
  finish(): LoadedRecords;
  /** Closes both files. */
  close(): void;
}

/**
 * Starts a load that verifies each record and writes it to the LMDB file at `into`. If `into` is null, it only
 * verifies.
 */
export function loadRecords(source: RecordSource, into: string | null): RecordLoader {
  return new native.RecordLoader(source, into);
}

/**
 * Reads and verifies the whole LMDB file at `path`, which must not be written concurrently. Returns a description of
 * the corruption, or null if there is none.
 */
export function findLmdbError(path: string): string | null {
  return native.findLmdbError(path);
}

/** Like `findLmdbError`, but reads only the branch pages of the `key` bucket. */
export function findLmdbErrorOutsideRecords(path: string): string | null {
  return native.findLmdbErrorOutsideRecords(path);
}

/** An entry with its plain value or, if it is not intact, the bytes that could be read, which may be none. */
export interface SalvagedEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly isIntact: boolean;
}

interface BucketSalvage {
  /** Returns the entries of the next leaf, or null after the last one. */
  nextLeaf(): SalvagedEntry[] | null;
}

/** Starts reading one bucket of a corrupt LMDB file. Throws if the bucket cannot be found. */
export function openBucketSalvage(path: string, bucket: string): BucketSalvage {
  return new native.BucketSalvage(path, bucket);
}

/** The last Raft entry that was applied to an LMDB database. */
interface LmdbPosition {
  readonly index: number;
  readonly term: number;
}

/**
 * Verifies the whole LMDB file at `path`, as `findLmdbError` does, and returns its position. Throws if it is
 * corrupt.
 */
export function readLmdbPosition(path: string): LmdbPosition {
  return native.readLmdbPosition(path);
}

/**
 * Writes each entry's checksum after its value, and returns the sum of the checksums of the entries that are records.
 * `table` has four numbers per entry: the key's offset in `keys`, the key's length (with the top bit set for a record),
 * and the value's start and end in `values`.
 */
export function stampEntries(keys: Uint8Array, values: Uint8Array, table: Uint32Array): number {
  return native.lmdbWriteChecksums(keys, values, table);
}

/**
 * Returns the checksum of the entry whose stored value is `stored[0, length)`, or -1 if the entry is corrupt. The
 * checksum always covers the uncompressed value.
 */
export function entryChecksum(key: Uint8Array, stored: Uint8Array, length: number): number {
  return native.lmdbEntryChecksum(key, stored, length);
}

/** Returns the uncompressed length of a compressed record, or -1 if it is malformed. */
export function uncompressedLength(stored: Uint8Array): number {
  return native.lmdbUncompressedLength(stored);
}

/**
 * Decompresses the record `stored[0, length)` into `into`, which must have its uncompressed length. Returns false if
 * the record is corrupt.
 */
export function decompressRecord(key: Uint8Array, stored: Uint8Array, length: number, into: Uint8Array): boolean {
  return native.lmdbDecompress(key, stored, length, into);
}

/**
 * Registers a dictionary, so that all threads can decompress the records that use it. Returns false if it is invalid.
 */
export function registerDictionary(bytes: Uint8Array): boolean {
  return native.lmdbRegisterDictionary(bytes);
}
