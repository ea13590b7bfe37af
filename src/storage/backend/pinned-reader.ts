/**
 * Reads all of the store as it was at one commit, on any thread but apply's: it opens the environment itself (LMDB
 * shares one among the threads of a process) and holds a read transaction. While one is held, pages that it sees are
 * not used anew and the file may grow, so whoever pins bounds the time.
 */
import { open, type Database, type RootDatabase } from "lmdb";
import { copyOf } from "../../platform/base/index.js";
import { dropMappedPages, openRecordFile, type RecordFile, type RecordSnapshot } from "../../platform/native/index.js";
import { Bucket, buckets, type SmallBucket } from "./bucket.js";
import { checksDatabase, checksKey, checkStored, corruptEntryError, keyText } from "./checks.js";
import { loadDictionaries, type Dictionary } from "./dictionaries.js";
import { environmentInode } from "./lmdb-file.js";
import { environmentOptions } from "./lmdb-stores.js";
import { PinnedFile } from "./pinned-file.js";
import { plainBytesOf, RecordUnpacker } from "./record-unpacker.js";

/** Stands on one entry of a bucket after another, each verified; the arrays are valid until the next call. */
export interface PinnedCursor {
  next(): boolean;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly keyLength: number;
  readonly valueLength: number;
  /** What the value takes in the store. */
  readonly storedLength: number;
  close(): void;
}

/** What lmdb-js's transactions have beside their declarations. */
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

/** Keeps what lmdb says of the entry it stands on. */
class EntryView {
  bucket: Bucket = Bucket.Key;
  keyBytes: Uint8Array = new Uint8Array(0);
  keyStart = 0;
  keyEnd = 0;
  valueLength = 0;
  storedLength = 0;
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
    checkStored(this.bucket, this.key, bytes, size);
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

  /** A compressed one is expanded only here: whoever sizes a file asks for lengths alone. */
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

/** The environment on this thread. */
export class PinnedReader {
  readonly #dbPath: string;
  readonly #inode: bigint;
  readonly #root: RootDatabase;
  readonly #view = new EntryView();
  readonly #databases = new Map<Bucket, EntryDatabase>();
  readonly #checks: Database<Uint8Array, Uint8Array>;
  /** For native code; opened by the first pin. */
  #file: RecordFile | null = null;
  /** The newest one that compressed records have here; null: they are all plain. */
  readonly dictionary: Dictionary | null;

  /** The apply thread has the environment in `dbPath` open. */
  constructor(dbPath: string) {
    this.#dbPath = dbPath;
    this.#inode = environmentInode(dbPath);
    this.#root = open(environmentOptions(dbPath, 0) as Parameters<typeof open>[0]);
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

  /** Another file has taken the place of the one that is open here: its own must be opened to see what is new. */
  get isReplaced(): boolean {
    return environmentInode(this.#dbPath) !== this.#inode;
  }

  /**
   * Pins what has been committed until now. Native code finds only the newest commit, so one that comes in between makes
   * it try again: without `records` a scan reads a page at a time from the disk.
   */
  pin(): PinnedRead {
    for (let tries = 1; ; tries++) {
      this.#root.resetReadTxn();
      const transaction = this.#root.useReadTransaction();
      const records = this.#recordsOf(transaction);
      if (records !== null || tries === pinTriesMax)
        return new PinnedRead(transaction, records, this.#databases, this.#view);
      transaction.done();
    }
  }

  /** The same with the file that holds it, which is to be closed first; null: another has just taken its place. */
  pinFile(): { readonly file: PinnedFile; readonly read: PinnedRead } | null {
    const pinned = PinnedFile.open(this.#dbPath, () => this.pin());
    if (!this.isReplaced) return pinned;
    pinned.file.close();
    pinned.read.release();
    return null;
  }

  #recordsOf(transaction: ReadTransaction): RecordSnapshot | null {
    this.#file ??= openRecordFile(this.#dbPath);
    if (this.isReplaced) return null;
    const newest = this.#file.newest();
    const digests = newest?.digests() ?? null;
    const pinned = this.#checks.get(checksKey.digests, { transaction });
    if (digests !== null && pinned !== undefined && Buffer.compare(digests, pinned) === 0) return newest;
    newest?.release();
    return null;
  }

  /**
   * Makes the closing of a file that was replaced quick. Only for whoever has replaced it: another reader may have been
   * opened in the midst of that, and not hold the map that is emptied.
   */
  dropMappedPages(): void {
    dropMappedPages(this.#dbPath, this.#inode);
  }

  /** All pins must have been released. */
  async close(): Promise<void> {
    this.#file?.close();
    await this.#root.close();
  }
}

/** The store at one commit. */
export class PinnedRead {
  /** All records, for native code that is done with them before `release`; null: it cannot read this state. */
  readonly records: RecordSnapshot | null;
  readonly #transaction: ReadTransaction;
  readonly #databases: ReadonlyMap<Bucket, EntryDatabase>;
  readonly #view: EntryView;
  readonly #cursors = new Set<LmdbEntryCursor>();
  #released = false;

  constructor(
    transaction: ReadTransaction,
    records: RecordSnapshot | null,
    databases: ReadonlyMap<Bucket, EntryDatabase>,
    view: EntryView,
  ) {
    this.records = records;
    this.#transaction = transaction;
    this.#databases = databases;
    this.#view = view;
  }

  /** The bucket's entries from the first (or from `start`) on, in order of key. Cursors of a thread share their arrays. */
  open(bucket: Bucket, start: Uint8Array = firstKey): PinnedCursor {
    const database = this.#databases.get(bucket)!;
    const entries = database.getRange({ start, transaction: this.#transaction })[Symbol.iterator]();
    const cursor = new LmdbEntryCursor(bucket, entries, this.#view, (closed) => this.#cursors.delete(closed));
    this.#cursors.add(cursor);
    return cursor;
  }

  /** A copy of one value; for buckets of few entries. */
  get(bucket: SmallBucket, key: Uint8Array): Uint8Array | undefined {
    const cursor = this.open(bucket);
    try {
      while (cursor.next()) if (Buffer.compare(cursor.key, key) === 0) return Uint8Array.from(cursor.value);
      return undefined;
    } finally {
      cursor.close();
    }
  }

  /** A copy of a bucket's last key; undefined: it is empty. */
  lastKey(bucket: Bucket): Uint8Array | undefined {
    this.#view.bucket = bucket;
    const options = { reverse: true, limit: 1, end: firstKey, transaction: this.#transaction };
    for (const _ of this.#databases.get(bucket)!.getRange(options)) {
      const { keyBytes, keyStart, keyEnd } = this.#view;
      return copyOf(keyBytes, keyStart, keyEnd);
    }
    return undefined;
  }

  /** Ends the read transaction, its cursors first. */
  release(): void {
    if (this.#released) return;
    this.#released = true;
    for (const cursor of this.#cursors) cursor.close();
    this.records?.release();
    this.#transaction.done();
  }
}

/** Not above any key: none is empty. */
const firstKey = new Uint8Array(1);

class LmdbEntryCursor implements PinnedCursor {
  readonly #bucket: Bucket;
  readonly #entries: Iterator<unknown>;
  readonly #view: EntryView;
  readonly #onClose: (cursor: LmdbEntryCursor) => void;
  #closed = false;

  constructor(bucket: Bucket, entries: Iterator<unknown>, view: EntryView, onClose: (cursor: LmdbEntryCursor) => void) {
    this.#bucket = bucket;
    this.#entries = entries;
    this.#view = view;
    this.#onClose = onClose;
  }

  next(): boolean {
    if (this.#closed) return false;
    this.#view.bucket = this.#bucket;
    if (this.#entries.next().done !== true) return true;
    this.#end();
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
