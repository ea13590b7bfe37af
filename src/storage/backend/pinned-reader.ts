/**
 * Reads the whole store as of one commit, on any thread except the apply thread. It opens the environment itself (LMDB
 * shares it among the threads of a process) and holds a read transaction. While that is held, the pages it sees cannot
 * be reused and the file may grow, so callers must limit how long they keep a pin.
 */
import type { Database, RootDatabase } from "lmdb";
import { copyOf } from "../../platform/base/index.js";
import {
  dropMappedPages,
  openRecordFile,
  RecordReads,
  type RecordFile,
  type RecordSnapshot,
} from "../../platform/native/index.js";
import type { BackendEntry, RecordsDigest } from "./backend.js";
import { Bucket, buckets, type SmallBucket } from "./bucket.js";
import {
  addToDigest,
  checkDigest,
  checksDatabase,
  checksKey,
  checksumBytes,
  checksumsModulus,
  checkStored,
  corruptEntryError,
  corruptionError,
  Digests,
  keyText,
} from "./checks.js";
import { loadDictionaries, type Dictionary } from "./dictionaries.js";
import { allocateLockFile, doMetaPagesAgree, environmentInode } from "./lmdb-file.js";
import { withStoreErrors } from "./lmdb-native.js";
import { environmentOptions } from "./lmdb-stores.js";
import { openLmdb } from "./lmdb-package.js";
import { entriesFromStored, hasNamesAsKeys } from "./long-keys.js";
import { PinnedFile } from "./pinned-file.js";
import { verifyOnReaderThread } from "./record-summaries.js";
import { plainBytesOf, RecordUnpacker } from "./record-unpacker.js";
import { distrustDatabase, isMarkedUnverified } from "./unverified-mark.js";

/** Iterates over the entries of a bucket and verifies each. The arrays are valid until the next call. */
export interface PinnedCursor {
  next(): boolean;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly keyLength: number;
  readonly valueLength: number;
  /** Size of the value as stored, after any compression and including its checksum. */
  readonly storedLength: number;
  close(): void;
}

/** lmdb-js's read transaction type, which the package does not export by name. */
type ReadTransaction = ReturnType<RootDatabase["useReadTransaction"]>;
type EntryDatabase = Omit<RootDatabase, "getRange"> & {
  getRange(options: {
    start?: Uint8Array;
    end?: Uint8Array;
    reverse?: boolean;
    limit?: number;
    transaction: ReadTransaction;
  }): Iterable<unknown>;
};

/** Holds the key and value that lmdb reported for the current entry. */
class EntryView {
  bucket: Bucket = Bucket.Key;
  keyBytes: Uint8Array = new Uint8Array(0);
  keyStart = 0;
  keyEnd = 0;
  valueLength = 0;
  storedLength = 0;
  checksum = 0;
  #stored: Uint8Array = new Uint8Array(0);
  readonly #unpacker = new RecordUnpacker();
  #isUnpacked = false;

  readKey = (bytes: Uint8Array, start: number, end: number): EntryView => {
    this.keyBytes = bytes;
    this.keyStart = start;
    this.keyEnd = end;
    return this;
  };

  decode = (bytes: Uint8Array, size: number): number => {
    this.checksum = checkStored(this.bucket, this.key, bytes, size);
    this.#stored = bytes;
    this.#isUnpacked = false;
    this.storedLength = size;
    this.valueLength = plainBytesOf(bytes, size);
    if (this.valueLength < 0) this.#throwCorrupt();
    return this.valueLength;
  };

  get key(): Uint8Array {
    return this.keyBytes.subarray(this.keyStart, this.keyEnd);
  }

  /** The value. It is decompressed only on access, because a sizing pass needs only the lengths. */
  get value(): Uint8Array {
    const unpacker = this.#unpacker;
    this.#isUnpacked ||= unpacker.unpack(this.key, this.#stored, this.storedLength);
    if (!this.#isUnpacked) this.#throwCorrupt();
    return unpacker.bytes.subarray(0, unpacker.end);
  }

  #throwCorrupt(): never {
    throw corruptEntryError(this.bucket, `the entry ${keyText(this.key)}`);
  }

  writeKey = (key: Uint8Array, target: Uint8Array, start: number): number => {
    target.set(key, start);
    return start + key.length;
  };
}

const pinTriesMax = 16;
const verificationSlice = { records: 4000, bytes: 4 << 20 };

/** This thread's handle to the environment. */
export class PinnedReader {
  readonly #dbPath: string;
  readonly #inode: bigint;
  readonly #root: RootDatabase;
  readonly #view = new EntryView();
  readonly #databases = new Map<Bucket, EntryDatabase>();
  readonly #checks: Database<Uint8Array, Uint8Array>;
  /** The file as opened for native code, on the first pin. */
  #file: RecordFile | null = null;
  /** The newest compression dictionary when this reader was opened, or null if no record was compressed. */
  readonly dictionary: Dictionary | null;

  /**
   * The apply thread must already have the environment at `dbPath` open. Opening waits for a commit in progress, unless
   * `readOnly` is set. That is not allowed while the file is being replaced, because the first thread to open an
   * environment determines its mode.
   */
  constructor(dbPath: string, readOnly = false) {
    this.#dbPath = dbPath;
    this.#inode = environmentInode(dbPath);
    allocateLockFile(dbPath);
    this.#root = openLmdb({ ...environmentOptions(dbPath, 0), readOnly });
    const { decode, readKey, writeKey } = this.#view;
    for (const name of buckets) {
      const options = {
        name,
        encoder: { encode: (value: Uint8Array) => value, decode },
        keyEncoder: { writeKey, readKey },
      };
      this.#databases.set(name, this.#root.openDB(options as unknown as { name: string }) as unknown as EntryDatabase);
    }
    this.#checks = this.#root.openDB({ name: checksDatabase, encoding: "binary", keyEncoding: "binary" });
    this.dictionary = loadDictionaries(this.#checks);
  }

  /** True if the file has been replaced since this reader was opened. A new reader is needed to see later commits. */
  get isReplaced(): boolean {
    return environmentInode(this.#dbPath) !== this.#inode;
  }

  /**
   * Pins the latest commit. Native code can only locate the newest commit, so this retries if another commit happens in
   * between. Without `PinnedRead.records` there is no readahead, and a scan reads from disk one page at a time.
   */
  pin(): PinnedRead {
    for (let tries = 1; !doMetaPagesAgree(this.#dbPath); tries++)
      if (tries === pinTriesMax) throw corruptionError("the meta pages describe different trees");
    for (let tries = 1; ; tries++) {
      this.#root.resetReadTxn();
      const transaction = this.#root.useReadTransaction();
      const digests = withStoreErrors(() => this.#checks.get(checksKey.digests, { transaction }));
      const records = this.#recordsOf(digests);
      if (records !== null || tries === pinTriesMax)
        return new PinnedRead({ transaction, digests }, records, this.#databases, this.#view);
      transaction.done();
    }
  }

  /**
   * Like `pin`, but also opens the file, which must be closed before the read is released. Returns null if the file has
   * just been replaced.
   */
  pinFile(): { readonly file: PinnedFile; readonly read: PinnedRead } | null {
    const pinned = PinnedFile.open(this.#dbPath, () => this.pin());
    if (!this.isReplaced) return pinned;
    pinned.file.close();
    pinned.read.release();
    return null;
  }

  #recordsOf(pinned: Uint8Array | undefined): RecordSnapshot | null {
    this.#file ??= openRecordFile(this.#dbPath);
    if (this.isReplaced) return null;
    const newest = this.#file.newest();
    const digests = newest?.digests() ?? null;
    if (digests !== null && pinned !== undefined && Buffer.compare(digests, pinned) === 0) return newest;
    newest?.release();
    return null;
  }

  /**
   * Empties the memory maps of a replaced file, so that closing it is fast. Only the code that replaced the file may
   * call this: another reader may have been opened during the replacement, and might not hold the map that is emptied.
   */
  dropMappedPages(fileBytes: number): void {
    dropMappedPages(this.#dbPath, this.#inode, fileBytes);
  }

  /** True while the member has not verified the records since its start. */
  get isUnverified(): boolean {
    return isMarkedUnverified(this.#dbPath);
  }

  /** Called after a read has found corruption, so that the next start verifies everything. */
  distrust(): void {
    distrustDatabase(this.#dbPath);
  }

  /** Closes the reader. All pins must have been released. */
  async close(): Promise<void> {
    this.#file?.close();
    await this.#root.close();
  }
}

/** A read transaction: the store as of one commit. */
export class PinnedRead {
  /**
   * The records, for native code, which must finish with them before `release`. Null if native code cannot read this
   * commit.
   */
  readonly records: RecordSnapshot | null;
  readonly #transaction: ReadTransaction;
  /** The stored form of the commit's digests. */
  readonly #digests: Uint8Array | undefined;
  readonly #databases: ReadonlyMap<Bucket, EntryDatabase>;
  readonly #view: EntryView;
  readonly #cursors = new Set<LmdbEntryCursor>();
  #released = false;

  constructor(
    { transaction, digests }: { transaction: ReadTransaction; digests: Uint8Array | undefined },
    records: RecordSnapshot | null,
    databases: ReadonlyMap<Bucket, EntryDatabase>,
    view: EntryView,
  ) {
    this.records = records;
    this.#digests = digests;
    this.#transaction = transaction;
    this.#databases = databases;
    this.#view = view;
  }

  /**
   * Opens a cursor over the bucket in key order, from the first key or, in the `key` bucket, from `start`. A reader's
   * cursors share their arrays.
   */
  open(bucket: Bucket, start: Uint8Array = firstKey): PinnedCursor {
    const database = this.#databases.get(bucket)!;
    const entries = withStoreErrors(() =>
      database.getRange({ start, transaction: this.#transaction })[Symbol.iterator](),
    );
    const written = bucket === Bucket.Key ? null : this.#digestOf(bucket);
    const cursor = new LmdbEntryCursor({ bucket, entries, written }, this.#view, (closed) =>
      this.#cursors.delete(closed),
    );
    this.#cursors.add(cursor);
    return hasNamesAsKeys(bucket) ? new SortedCursor(bucket, cursor) : cursor;
  }

  /** Returns a copy of one value. Uses a linear search, so it is only for buckets with few entries. */
  get(bucket: SmallBucket, key: Uint8Array): Uint8Array | undefined {
    const cursor = this.open(bucket);
    try {
      while (cursor.next()) if (Buffer.compare(cursor.key, key) === 0) return Uint8Array.from(cursor.value);
      return undefined;
    } finally {
      cursor.close();
    }
  }

  /** Returns a copy of the bucket's last key, or undefined if the bucket is empty. */
  lastKey(bucket: typeof Bucket.Key): Uint8Array | undefined {
    this.#view.bucket = bucket;
    const options = { reverse: true, limit: 1, end: firstKey, transaction: this.#transaction };
    return withStoreErrors(() => {
      for (const _ of this.#databases.get(bucket)!.getRange(options)) {
        const { keyBytes, keyStart, keyEnd } = this.#view;
        return copyOf(keyBytes, keyStart, keyEnd);
      }
      return undefined;
    });
  }

  /** Throws `StoreCorruptError` unless `found` is the digest that this commit stored for its records. */
  checkRecordsDigest(found: RecordsDigest): void {
    checkDigest(found, this.#digestOf(Bucket.Key));
  }

  #digestOf(bucket: Bucket): RecordsDigest {
    const stored = this.#digests;
    if (stored !== undefined) checkStored(checksDatabase, checksKey.digests, stored, stored.length);
    return Digests.decode(stored?.subarray(0, -checksumBytes)).of(bucket);
  }

  /** Verifies all records, and awaits `between` after each slice of them. Rejects with `StoreCorruptError`. */
  async verifyRecords(between: () => Promise<void>): Promise<void> {
    if (this.records === null) return;
    const [reads, position, found] = [new RecordReads(), { main: 0, sub: 0 }, { count: 0, sum: 0 }];
    try {
      for (;;) {
        const records = await verifyOnReaderThread(reads, this.records, position, verificationSlice);
        if (records.length === 0) return this.checkRecordsDigest(found);
        found.count += records.length;
        for (const { checksum } of records) found.sum = (found.sum + checksum) % checksumsModulus;
        await between();
      }
    } finally {
      reads.close();
    }
  }

  /** Closes all cursors and ends the read transaction. */
  release(): void {
    if (this.#released) return;
    this.#released = true;
    for (const cursor of this.#cursors) cursor.close();
    this.records?.release();
    this.#transaction.done();
  }
}

/** The smallest possible key, since keys are never empty. */
const firstKey = new Uint8Array(1);

/** Iterates over copies of the entries of a bucket that may have surrogate keys, in the order of their real keys. */
class SortedCursor implements PinnedCursor {
  readonly #entries: Iterator<BackendEntry>;
  key: Uint8Array = new Uint8Array(0);
  value: Uint8Array = new Uint8Array(0);

  constructor(bucket: Bucket, stored: PinnedCursor) {
    const entries: BackendEntry[] = [];
    while (stored.next()) entries.push({ key: copyOf(stored.key), value: copyOf(stored.value) });
    this.#entries = entriesFromStored(bucket, entries).values();
  }

  next(): boolean {
    const step = this.#entries.next();
    if (step.done === true) return false;
    ({ key: this.key, value: this.value } = step.value);
    return true;
  }

  get keyLength(): number {
    return this.key.length;
  }
  get valueLength(): number {
    return this.value.length;
  }
  get storedLength(): number {
    return this.value.length + checksumBytes;
  }

  close(): void {}
}

interface EntrySource {
  readonly bucket: Bucket;
  readonly entries: Iterator<unknown>;
  /** The digest that the entries must have. Null for records, whose scan can start anywhere. */
  readonly written: RecordsDigest | null;
}

class LmdbEntryCursor implements PinnedCursor {
  readonly #bucket: Bucket;
  readonly #entries: Iterator<unknown>;
  readonly #view: EntryView;
  readonly #onClose: (cursor: LmdbEntryCursor) => void;
  readonly #written: RecordsDigest | null;
  readonly #found = { count: 0, sum: 0 };
  readonly #step = (): IteratorResult<unknown> => this.#entries.next();
  #closed = false;

  constructor({ bucket, entries, written }: EntrySource, view: EntryView, onClose: (cursor: LmdbEntryCursor) => void) {
    this.#bucket = bucket;
    this.#entries = entries;
    this.#written = written;
    this.#view = view;
    this.#onClose = onClose;
  }

  next(): boolean {
    if (this.#closed) return false;
    this.#view.bucket = this.#bucket;
    if (withStoreErrors(this.#step).done !== true) {
      if (this.#written !== null) addToDigest(this.#found, this.#bucket, this.key, this.#view.checksum);
      return true;
    }
    this.#end();
    if (this.#written !== null) checkDigest(this.#found, this.#written, this.#bucket);
    return false;
  }

  get key(): Uint8Array {
    return this.#view.key;
  }
  get value(): Uint8Array {
    return this.#view.value;
  }
  get keyLength(): number {
    return this.#view.keyEnd - this.#view.keyStart;
  }
  get valueLength(): number {
    return this.#view.valueLength;
  }
  get storedLength(): number {
    return this.#view.storedLength;
  }

  close(): void {
    if (this.#closed) return;
    this.#entries.return?.();
    this.#end();
  }

  #end(): void {
    this.#closed = true;
    this.#onClose(this);
  }
}
