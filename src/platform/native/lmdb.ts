/**
 * The check of an LMDB file and the checksums in it; `native/core/src/lmdb/` has the layout.
 * Thread: any.
 */
import { addon } from "./addon.js";

// The addon is built from this tree, or published with this version.
const native = addon as {
  startLmdbCheck(path: string): void;
  findLmdbError(path: string): string | null;
  readLmdbPosition(path: string): LmdbPosition;
  lmdbWriteChecksums(keys: Uint8Array, values: Uint8Array, table: Uint32Array): number;
  lmdbEntryChecksum(key: Uint8Array, stored: Uint8Array, length: number): number;
  RecordLoader: new (source: RecordSource, into: string | null) => RecordLoader;
  lmdbUncompressedLength(stored: Uint8Array): number;
  lmdbDecompress(key: Uint8Array, stored: Uint8Array, length: number, into: Uint8Array): boolean;
  lmdbRegisterDictionary(bytes: Uint8Array): boolean;
  RecordCompressor: new () => RecordCompressor;
};

/** Compresses records before LMDB gets them, and makes dictionaries of what goes by. */
interface RecordCompressor {
  /**
   * Compresses with this dictionary from now on, the `number`th of the environment. With number 0 there is none, and
   * records stay plain. False: it is no dictionary.
   */
  setDictionary(bytes: Uint8Array, number: number): boolean;
  /** A dictionary made since the last call, or null. It is to be stored, then set. */
  takeTrainedDictionary(): Uint8Array | null;
  /**
   * Compresses the records that the instructions at `address` put into a database, on another thread. They may then be
   * given to LMDB, and must be left alone until it has done its work; so must this.
   */
  pack(address: number, database: number): Promise<void>;
}

export const newRecordPacker = (): RecordCompressor => new native.RecordCompressor();

/** Begins on a thread of its own what `environmentFault` will be asked for; nobody may write the file before. */
export function startLmdbCheck(path: string): void {
  native.startLmdbCheck(path);
}

/** Where the records of a file of etcd's are, as its meta page and the bucket `key` tell. */
interface RecordSource {
  readonly path: string;
  readonly pageBytes: number;
  /** Pages that the file has. */
  readonly pages: number;
  /** 0: there is none. */
  readonly root: number;
  /** Instead of a root: the only page of a small bucket. */
  readonly page: Uint8Array | null;
}

/** What was read: count and sum of checksums for the digest, and the last main revision. */
export interface LoadedRecords {
  readonly count: number;
  readonly checksums: number;
  readonly lastMain: number;
}

/** Records on their way from a file of etcd's into the file of a new environment, which nobody has open. */
export interface RecordLoader {
  /** Goes on for about a millisecond; returns the bytes read, 0 at the end. Throws what is wrong with the file. */
  read(): number;
  /** All records have been read: they are the environment's, and on the disk with LMDB's next flush. */
  finish(): LoadedRecords;
  /** Lets go of the LMDB file. */
  close(): void;
}

/** Each record is checked, and written to the LMDB file at `into`; null: only checked. */
export function loadRecords(source: RecordSource, into: string | null): RecordLoader {
  return new native.RecordLoader(source, into);
}

/** What is wrong with the LMDB file at `path`, which nobody writes meanwhile; null: nothing. Reads all of it. */
export function findLmdbError(path: string): string | null {
  return native.findLmdbError(path);
}

/** The last entry of Raft's log that an environment holds. */
interface LmdbPosition {
  readonly index: number;
  readonly term: number;
}

/** Reads all of the LMDB file at `path`, as `environmentFault` does. Throws what is wrong with it. */
export function readLmdbPosition(path: string): LmdbPosition {
  return native.readLmdbPosition(path);
}

/**
 * Writes the checksum of each entry behind its value and returns the sum of those of records. `table` has four numbers
 * an entry: start of its key in `keys`, length of the key (top bit: a record), start and end of its value in `values`.
 */
export function stampEntries(keys: Uint8Array, values: Uint8Array, table: Uint32Array): number {
  return native.lmdbWriteChecksums(keys, values, table);
}

/**
 * The checksum of an entry whose stored value is `stored[0, length)`: that of the plain value, also where it is
 * compressed. −1: it is not what was written.
 */
export function entryChecksum(key: Uint8Array, stored: Uint8Array, length: number): number {
  return native.lmdbEntryChecksum(key, stored, length);
}

/** The plain length of a compressed record; −1: it cannot be one. */
export function uncompressedLength(stored: Uint8Array): number {
  return native.lmdbUncompressedLength(stored);
}

/** Expands the compressed record `stored[0, length)` into `room`, which has its plain length. False: it is damaged. */
export function decompressRecord(key: Uint8Array, stored: Uint8Array, length: number, into: Uint8Array): boolean {
  return native.lmdbDecompress(key, stored, length, into);
}

/** Lets all threads expand what was compressed with a dictionary; false: it is none. */
export function registerDictionary(bytes: Uint8Array): boolean {
  return native.lmdbRegisterDictionary(bytes);
}
