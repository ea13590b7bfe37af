/**
 * Opens the LMDB environment and its databases, one per bucket, with the options that the backend needs:
 *
 * - `overlappingSync`: a commit becomes visible before it is flushed. `noSync` is used only for a copy that is not in
 *   place yet.
 * - `safeRestore`: after a crash, the file opens at the last flushed transaction, never at one that only reached the
 *   page cache. By default, lmdb trusts the page cache if the boot ID is unchanged, which is wrong for a disk that was
 *   detached and reattached. The missing entries are replayed from the WAL, which keeps everything after
 *   `flushedIndex`.
 * - `noReadAhead`: reading a record that is not in the page cache loads only its own pages, not a hundred neighboring
 *   ones. Scans request readahead explicitly (`RecordSnapshot.readAhead`).
 */
import { totalmem } from "node:os";
import type { Database, RootDatabase, Transaction } from "lmdb";
import { assert, memoryBudget } from "../../platform/base/index.js";
import { entryChecksum, openRecordFile, type RecordFile } from "../../platform/native/index.js";
import { checkAddressSpace, mapBytesFor } from "./address-space.js";
import { Bucket, buckets, type SmallBucket } from "./bucket.js";
import type { BackendEntry, RecordVisitor, ScanLimits, ScanPosition } from "./backend.js";
import {
  addToDigest,
  checkDigest,
  checksDatabase,
  checksKey,
  checksumBytes,
  checkStored,
  Digests,
  layoutVersion,
  corruptEntryError,
  corruptionError,
  withChecksum,
} from "./checks.js";
import { loadDictionaries, type Dictionary } from "./dictionaries.js";
import { allocateLockFile, prepareEnvironment, resetEnvironment } from "./lmdb-file.js";
import { storeErrorOf, withStoreErrors, type LmdbEnv, type TreeStat } from "./lmdb-native.js";
import type { LmdbBackendOptions } from "./lmdb-options.js";
import { openLmdb } from "./lmdb-package.js";
import { RecordUnpacker } from "./record-unpacker.js";
import {
  revisionKeyBytes,
  RevisionKeyError,
  RevisionKeyReader,
  tombstoneKeyBytes,
  writeRevisionKey,
} from "./revision-key.js";
import { pageBytes, type FileUsage } from "./sizes.js";

/**
 * Pages that are excluded from the reported database size. They are unused even in a nearly empty store, because LMDB
 * copies pages on write and cannot reuse those of the last two commits yet. bbolt files have no such pages, and a quota
 * of a few pages, as set by etcd's own tests, must allow as much data here as it does in etcd.
 */
const overheadPages = 8;

/** A revision as a key of the `key` database; one object is reused for all calls. */
export interface RevisionKey {
  main: number;
  sub: number;
  tombstone: boolean;
}

/** Properties of lmdb's database objects that its type declarations omit. */
interface DatabaseInternals {
  readonly env: LmdbEnv;
  readonly db: { readonly dbi: number; stat(): TreeStat };
  /** Length of the last value read. */
  readonly lastSize: number;
  getBinaryFast(key: Uint8Array, options: { readonly transaction: Transaction } | undefined): Uint8Array | undefined;
}

type SmallDatabase = Database<Uint8Array, Uint8Array> & DatabaseInternals;
type KeyDatabase = Database<number, RevisionKey & Uint8Array> & DatabaseInternals;

/** Verifies and decodes stored records. It encodes each record's key, which the checksum covers, in its own buffer. */
class RecordReader {
  readonly #bytes = new Uint8Array(tombstoneKeyBytes);
  readonly #view = new DataView(this.#bytes.buffer);
  readonly #putKey = this.#bytes.subarray(0, revisionKeyBytes);
  readonly #unpacker = new RecordUnpacker();
  /** Checksum of the last record read. */
  checksum = 0;

  /** The value of the last record read is `bytes[0, end)`. */
  get bytes(): Uint8Array {
    return this.#unpacker.bytes;
  }
  get end(): number {
    return this.#unpacker.end;
  }

  /** Reads the record in `stored[0, length)`. Throws if it is corrupt. */
  read(main: number, sub: number, tombstone: boolean, stored: Uint8Array, length: number): void {
    writeRevisionKey(this.#view, this.#bytes, 0, main, sub, tombstone);
    const key = tombstone ? this.#bytes : this.#putKey;
    this.checksum = entryChecksum(key, stored, length);
    if (this.checksum < 0 || !this.#unpacker.unpack(key, stored, length)) {
      throw corruptEntryError(Bucket.Key, `revision ${main}.${sub}`);
    }
  }
}

/** Passes the records of an iteration to the visitor in lmdb's own buffer, without allocating an array for each. */
class RecordDecoder {
  readonly #key = new RevisionKeyReader();
  readonly #reader: RecordReader;
  visitor: RecordVisitor | undefined;
  /** Revision of the last record visited. */
  main = 0;
  sub = 0;

  constructor(reader: RecordReader) {
    this.#reader = reader;
  }

  /** Called by lmdb with each record's key, before `decode`. */
  readKey = (bytes: Uint8Array, start: number, end: number): RevisionKeyReader => {
    this.#key.read(bytes, start, end);
    return this.#key;
  };

  /** Called by lmdb with each record's value. Returns its length, which the iterator yields as the value. */
  decode = (bytes: Uint8Array, size: number): number => {
    const { main, sub, tombstone } = this.#key;
    const reader = this.#reader;
    reader.read(main, sub, tombstone, bytes, size);
    this.main = main;
    this.sub = sub;
    const { end } = reader;
    this.visitor?.visit(main, sub, tombstone, reader.bytes, 0, end, reader.checksum);
    return end;
  };
}

/** lmdb uses a single buffer for all lookup keys, so its DataView is cached. */
let keyTarget = new Uint8Array(0);
let keyView: DataView = new DataView(keyTarget.buffer);

/** lmdb calls this to put a key into its own buffer. */
function writeKey(key: RevisionKey | Uint8Array, target: Uint8Array, start: number): number {
  if (key instanceof Uint8Array) {
    target.set(key, start);
    return start + key.length;
  }
  if (target !== keyTarget) {
    keyTarget = target as Uint8Array<ArrayBuffer>;
    keyView = new DataView(target.buffer, target.byteOffset, target.length);
  }
  return writeRevisionKey(keyView, target, start, key.main, key.sub, key.tombstone);
}

/** Returns the options with which every thread opens the environment. The first to open it determines the map size. */
export function environmentOptions(dbPath: string, quotaBytes: number): object {
  return {
    path: dbPath,
    noSubdir: true,
    maxDbs: 2 * buckets.length,
    maxReaders: 1024,
    mapSize: mapBytesFor(quotaBytes),
    pageSize: pageBytes,
    overlappingSync: true,
    safeRestore: true,
    noReadAhead: true,
    permissionsMode: 0o600,
    encoding: "binary",
    keyEncoding: "binary",
  };
}

function openEnvironment(dbPath: string, options: object): RootDatabase & DatabaseInternals {
  allocateLockFile(dbPath);
  try {
    return openLmdb(options) as RootDatabase & DatabaseInternals;
  } catch (error) {
    throw new Error(`backend: cannot open ${dbPath}: ${(error as Error).message}`, { cause: error });
  }
}

/**
 * Creates an environment with its databases and layout version, and leaves it closed. That takes two transactions,
 * because each initializes only one of the two meta pages.
 */
function createEnvironment(dbPath: string, quotaBytes: number): void {
  const root = openEnvironment(dbPath, environmentOptions(dbPath, quotaBytes));
  const checks = root.transactionSync(() => {
    for (const bucket of buckets) openBinary(root, bucket);
    return openBinary(root, checksDatabase);
  });
  checks.putSync(checksKey.layout, withChecksum(checksKey.layout, layoutVersion));
  void root.close();
}

function openBinary(root: RootDatabase, name: Bucket | typeof checksDatabase): SmallDatabase {
  return root.openDB({ name, encoding: "binary", keyEncoding: "binary" }) as unknown as SmallDatabase;
}

export class LmdbStores {
  readonly root: RootDatabase & DatabaseInternals;
  readonly key: KeyDatabase;
  /** The database file, opened for native reader threads. */
  readonly records: RecordFile;
  readonly reader = new RecordReader();
  readonly decoder = new RecordDecoder(this.reader);
  /** The newest compression dictionary at the time the environment was opened, or null if there was none. */
  readonly dictionary: Dictionary | null;
  readonly #checks: SmallDatabase;
  readonly #small = new Map<Bucket, SmallDatabase>();
  /** lmdb's options for reading in the transaction that `holdReadTransaction` has opened. */
  #held: { readonly transaction: Transaction } | undefined;
  #countedRecordBytes: number | undefined;

  /** Opens the environment, creating it if it does not exist. */
  static open(options: { dbPath: string; quotaBytes: number }): LmdbStores {
    LmdbStores.make(options);
    return LmdbStores.reopen(options);
  }

  /**
   * Creates the environment if it does not exist, and leaves it closed. An existing one is verified. Returns true if its
   * records were left out of that.
   */
  static make(options: Pick<LmdbBackendOptions, "dbPath" | "quotaBytes" | "defersVerification">): boolean {
    const { dbPath, quotaBytes, defersVerification = false } = options;
    checkAddressSpace(mapBytesFor(quotaBytes));
    return prepareEnvironment(dbPath, (making) => createEnvironment(making, quotaBytes), defersVerification);
  }

  /** Atomically replaces the file at `dbPath`, if any, with an empty environment, and leaves it closed. */
  static reset({ dbPath, quotaBytes }: { dbPath: string; quotaBytes: number }): void {
    checkAddressSpace(mapBytesFor(quotaBytes));
    resetEnvironment(dbPath, (making) => createEnvironment(making, quotaBytes));
  }

  /** Opens an environment without verifying it. It must be open on another thread, or have just been closed. */
  static reopen(options: { dbPath: string; quotaBytes: number }): LmdbStores {
    return new LmdbStores(options.dbPath, options.quotaBytes);
  }

  /**
   * Like `reopen`, but commits are not flushed, so a crash can corrupt the file. While it is open like this, lmdb rejects
   * every attempt to open it normally.
   */
  static reopenUnsynced(options: { dbPath: string; quotaBytes: number }): LmdbStores {
    return new LmdbStores(options.dbPath, options.quotaBytes, { overlappingSync: false, noSync: true });
  }

  private constructor(dbPath: string, quotaBytes: number, overrides: object = {}) {
    this.root = openEnvironment(dbPath, { ...environmentOptions(dbPath, quotaBytes), ...overrides });
    this.key = this.#openKey();
    for (const bucket of buckets) if (bucket !== "key") this.#small.set(bucket, openBinary(this.root, bucket));
    this.#checks = openBinary(this.root, checksDatabase);
    this.dictionary = loadDictionaries(this.#checks);
    this.records = openRecordFile(dbPath, Math.min(memoryBudget().cacheBytes, totalmem()));
  }

  /** Reads the bucket digests stored by the last transaction. If an earlier build wrote them, reads all records once. */
  readDigests(): Digests {
    const stored = withStoreErrors(() => this.#checks.getBinary(checksKey.digests));
    if (stored === undefined) return new Digests();
    checkStored(checksDatabase, checksKey.digests, stored, stored.length);
    const digests = Digests.decode(stored.subarray(0, stored.length - checksumBytes));
    if (Number.isNaN(digests.recordBytes)) digests.recordBytes = this.#countedRecordBytes ??= this.#countRecordBytes();
    return digests;
  }

  #countRecordBytes(): number {
    let total = 0;
    const visitor: RecordVisitor = {
      visit: (_main, _sub, _tombstone, _bytes, start, end) => void (total += end - start),
    };
    const [position, limits] = [
      { main: 0, sub: 0 },
      { records: 1 << 20, bytes: 1 << 20 },
    ];
    const snapshot = this.records.newest();
    while (this.scan(position, limits, visitor, Infinity) > 0) snapshot?.readAhead(position.main, position.sub - 1);
    snapshot?.release();
    return total;
  }

  /**
   * Makes `readRecord` use one read transaction until `refresh`. lmdb otherwise ends each transaction with a timer,
   * which wakes the thread once more for every request.
   */
  holdReadTransaction(): void {
    this.#held ??= { transaction: this.root.useReadTransaction() };
  }

  /** Makes later reads see the newest commit. */
  refresh(): void {
    this.#held?.transaction.done();
    this.#held = undefined;
    this.root.resetReadTxn();
  }

  /** Reads a record into `reader`. Returns false if it does not exist. */
  readRecord(revision: RevisionKey & Uint8Array): boolean {
    let stored;
    try {
      stored = this.key.getBinaryFast(revision, this.#held);
    } catch (error) {
      throw storeErrorOf(error);
    }
    if (stored === undefined) return false;
    this.reader.read(revision.main, revision.sub, revision.tombstone, stored, this.key.lastSize);
    return true;
  }

  /** Returns the revision of the last record, or zeros if there is none. */
  lastRevision(): ScanPosition {
    const end = { main: 0, sub: 0, tombstone: false } as RevisionKey & Uint8Array;
    const [last] = withStoreErrors(() => [...this.key.getRange({ reverse: true, limit: 1, end })]);
    return last === undefined ? { main: 0, sub: 0 } : { main: this.decoder.main, sub: this.decoder.sub };
  }

  /** Returns a copy of a value in a small bucket. */
  readSmall(bucket: SmallBucket, key: Uint8Array): Uint8Array | undefined {
    const stored = withStoreErrors(() => this.small(bucket).getBinary(key));
    if (stored === undefined) return undefined;
    checkStored(bucket, key, stored, stored.length);
    return Uint8Array.from(stored.subarray(0, stored.length - checksumBytes));
  }

  /** Returns copies of all entries of a small bucket. */
  readEntries(bucket: SmallBucket): BackendEntry[] {
    const entries: BackendEntry[] = [];
    const found = { count: 0, sum: 0 };
    withStoreErrors(() => {
      for (const { key, value: stored } of this.small(bucket).getRange({})) {
        addToDigest(found, bucket, key, checkStored(bucket, key, stored, stored.length));
        entries.push({
          key: Uint8Array.from(key),
          value: Uint8Array.from(stored.subarray(0, stored.length - checksumBytes)),
        });
      }
    });
    checkDigest(found, this.readDigests().of(bucket), bucket);
    return entries;
  }

  #openKey(): KeyDatabase {
    const options = {
      name: "key",
      encoder: { encode: (value: Uint8Array) => value, decode: this.decoder.decode },
      keyEncoder: { writeKey, readKey: this.decoder.readKey },
    };
    return this.root.openDB(options as unknown as { name: string }) as unknown as KeyDatabase;
  }

  /**
   * Flushes and closes the environment. No transaction may be in flight. lmdb's promise need not be awaited, because
   * lmdb has no pending writes of its own.
   */
  close(): void {
    this.refresh();
    this.records.close();
    void this.root.close();
  }

  small(bucket: Bucket): SmallDatabase {
    return this.#small.get(bucket)!;
  }

  /** Visits records on disk from `position` up to, not including, the main revision `end`. */
  scan(position: ScanPosition, limits: ScanLimits, visitor: RecordVisitor, end: number): number {
    const { key, decoder } = this;
    const start = { main: position.main, sub: position.sub, tombstone: false };
    const stop = end > Number.MAX_SAFE_INTEGER ? undefined : { main: end, sub: 0, tombstone: false };
    let records = 0;
    let bytes = 0;
    decoder.visitor = visitor;
    try {
      const range = { start, end: stop, limit: limits.records } as unknown as Parameters<typeof key.getRange>[0];
      for (const { value: size } of key.getRange(range)) {
        records++;
        bytes += size;
        if (bytes >= limits.bytes || visitor.hasEnough === true) break;
      }
    } catch (error) {
      throw error instanceof RevisionKeyError
        ? corruptionError('a key of the bucket "key" is not a revision')
        : storeErrorOf(error);
    } finally {
      decoder.visitor = undefined;
    }
    if (records > 0) {
      position.main = decoder.main;
      position.sub = decoder.sub + 1;
    }
    return records;
  }

  /** Reads an existing record, and returns its checksum and value length. */
  recordSummary(revision: RevisionKey & Uint8Array): { readonly checksum: number; readonly valueBytes: number } {
    const exists = this.readRecord(revision);
    assert(exists, "backend: record to delete does not exist");
    return { checksum: this.reader.checksum, valueBytes: this.reader.end };
  }

  /** Returns the LMDB database number of a bucket in this environment. */
  dbiOf(bucket: Bucket): number {
    return bucket === "key" ? this.key.db.dbi : this.small(bucket).db.dbi;
  }

  /** The LMDB database number of the `checks` database. */
  get checksDbi(): number {
    return this.#checks.db.dbi;
  }

  get env(): LmdbEnv {
    return this.root.env;
  }

  /**
   * Number of open read transactions. Each line of LMDB's reader table has a process ID, a thread ID, and a transaction
   * ID or "-" for an idle slot.
   */
  get openReads(): number {
    return (this.root.readerList().match(/^ *\d+ +[\da-f]+ +\d+$/gm) ?? []).length;
  }

  /**
   * Measures the newest commit. The allocated pages exclude `overheadPages`. The used ones are the two meta pages and
   * the pages of the free list, the main tree and the buckets.
   */
  usage(): FileUsage {
    this.root.resetReadTxn();
    const stats = this.root.getStats() as { lastPageNumber: number; root: TreeStat; free: TreeStat };
    const records = this.key.db.stat();
    let pages = 2 + pagesOf(stats.root) + pagesOf(stats.free) + pagesOf(records);
    for (const database of this.#small.values()) pages += pagesOf(database.db.stat());
    const { pageSize } = stats.root;
    const digests = this.readDigests();
    return {
      allocatedBytes: (stats.lastPageNumber + 1 - overheadPages) * pageSize,
      usedBytes: pages * pageSize,
      recordPagesBytes: pagesOf(records) * pageSize,
      overflowBytes: records.overflowPages * pageSize,
      records: digests.of(Bucket.Key).count,
      recordBytes: digests.recordBytes,
    };
  }
}

function pagesOf(tree: TreeStat): number {
  return tree.treeBranchPageCount + tree.treeLeafPageCount + tree.overflowPages;
}
