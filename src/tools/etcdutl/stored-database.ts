/**
 * Access to the database of a stopped etcd-ts or etcd member. It can be read bucket by bucket, or rewritten without its
 * free pages. The rewritten file replaces the old one by a rename.
 */
import { closeSync, existsSync, fsyncSync, openSync, renameSync, rmSync, statSync, writeSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { keepOwner, syncPath } from "../../platform/base/index.js";
import {
  type BoltFile,
  runToCompletion,
  PageOutput,
  sizeBuckets,
  writeBuckets,
  type BucketSource,
  type EntryCursor,
} from "../../storage/bolt/index.js";
import { CommandError, ExitCode } from "../cli/index.js";
import type { DirLock } from "../../platform/native/index.js";
import {
  locateDatabase,
  memberPaths,
  checkLegacyNotOverwritten,
  checkNotUnfinished,
  type DataDirs,
  type MemberPaths,
} from "../../server/index.js";
import {
  Bucket,
  buckets,
  checkEnvironment,
  environmentLockPath,
  EnvironmentWriter,
  PinnedReader,
  rebuildPath,
  removeRebuild,
  replaceEnvironment,
  volumeSpaceSync,
  type PinnedRead,
} from "../../storage/backend/index.js";
import { fileFormatOf, validatedEntriesOf } from "../../storage/snap/index.js";
import { databaseBytes, openDatabase, requireFile } from "./database.js";
import { toCommandError } from "./failure.js";
import { lockDatabase } from "./lock-database.js";

export interface Entry {
  /** `key` and `value` are valid only until the iterator advances. */
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Changes to the meta bucket, by latin1 key. A null value deletes the key. */
export type MetaChanges = ReadonlyMap<string, Uint8Array | null>;

export interface StoredDatabase {
  entries(bucket: Bucket): Iterable<Entry>;
  /**
   * Rewrites the database with `changes` applied. It must not be read afterwards. Throws, leaving the database
   * unchanged, if there is not enough disk space for a copy.
   */
  rewrite(changes: MetaChanges): Promise<void>;
  close(): Promise<void>;
}

/**
 * Returns the paths of the stopped member in `dataDir`, with the database where it is. Throws DataDirError if the file at
 * `member/snap/db` is not the member's data.
 */
export function storedMember({ dataDir, walDir }: DataDirs): MemberPaths {
  const paths = memberPaths(dataDir, walDir);
  checkNotUnfinished(paths);
  checkLegacyNotOverwritten(paths);
  return locateDatabase(paths);
}

/** Returns the data directory of which `path` is `member/snap/db`, or null. */
export function dataDirOf(path: string): string | null {
  const dataDir = dirname(dirname(dirname(path)));
  return resolve(memberPaths(dataDir, "").dbPath) === resolve(path) ? dataDir : null;
}

/** Returns `path`, or the member's real database if `path` is `member/snap/db` of a directory in the old layout. */
export function databaseFileAt(path: string): string {
  const dataDir = dataDirOf(path);
  if (dataDir === null) return path;
  try {
    return storedMember({ dataDir, walDir: "" }).dbPath;
  } catch (error) {
    throw toCommandError(error);
  }
}

/** Returns whether the member is one of etcd-ts. If the database's header is corrupt, the other files decide. */
export function isEtcdTsMember({ dbPath, pairFile }: MemberPaths): boolean {
  const format = fileFormatOf(dbPath);
  return format === "lmdb" || (format === "unknown" && existsSync(pairFile));
}

/** Locks and opens a member's database in place. */
export async function openStored(paths: MemberPaths, timeoutMs: number): Promise<StoredDatabase> {
  const { dbPath, lockFile } = paths;
  requireFile(dbPath);
  if (isEtcdTsMember(paths)) return LmdbDatabase.open(dbPath, await lockDatabase(lockFile, timeoutMs));
  return openBolt(dbPath, timeoutMs);
}

/** Locks and opens a bbolt file. */
export async function openBolt(path: string, timeoutMs: number): Promise<StoredDatabase> {
  return BoltDatabase.open(path, await lockDatabase(path, timeoutMs));
}

/** Opens an etcd-ts LMDB database. The caller must already have checked it and must hold its lock. */
export const openLmdbDatabase = (dbPath: string): StoredDatabase => new LmdbDatabase(dbPath, null);

/** Wraps an open bbolt file as a `StoredDatabase`. */
export const readBolt = (path: string, file: BoltFile): StoredDatabase => new BoltDatabase(path, file, null);

function requireFreeSpace(dir: string, bytes: number): void {
  const { freeBytes } = volumeSpaceSync(dir);
  if (freeBytes >= bytes) return;
  const text = `not enough disk space: ${bytes} bytes are needed in ${dir}, ${freeBytes} are free`;
  throw new CommandError(ExitCode.Error, text);
}

class BoltDatabase implements StoredDatabase {
  readonly #path: string;
  readonly #file: BoltFile;
  readonly #lock: DirLock | null;

  constructor(path: string, file: BoltFile, lock: DirLock | null) {
    this.#path = path;
    this.#file = file;
    this.#lock = lock;
  }

  static open(path: string, lock: DirLock | null): BoltDatabase {
    try {
      return new BoltDatabase(path, openDatabase(path), lock);
    } catch (error) {
      lock?.release();
      throw error;
    }
  }

  entries(bucket: Bucket): Iterable<Entry> {
    return validatedEntriesOf(this.#file, bucket);
  }

  rewrite(changes: MetaChanges): Promise<void> {
    const dir = dirname(this.#path);
    requireFreeSpace(dir, databaseBytes(this.#path));
    // etcd removes leftover files with this name pattern at startup.
    const temporary = `${this.#path}.tmp.${process.pid}`;
    try {
      this.#write(temporary, changes);
      renameSync(temporary, this.#path);
      syncPath(dir);
    } finally {
      rmSync(temporary, { force: true });
    }
    return Promise.resolve();
  }

  #write(path: string, changes: MetaChanges): void {
    const fd = openSync(path, "wx", 0o600);
    try {
      const sources = Array.from(this.#file.buckets(), ({ name, header }): BucketSource => {
        const isMeta = Buffer.from(name).toString() === Bucket.Meta;
        const entries = isMeta ? applyMetaChanges(this.#file.entries(header), changes) : null;
        return { name, open: () => new Cursor(entries ?? this.#file.entries(header)) };
      });
      const layout = runToCompletion(sizeBuckets(sources));
      const output = new PageOutput();
      const flush = (): void => {
        for (let at = 0; at < output.length;) at += writeSync(fd, output.bytes, at, output.length - at);
        output.drop(output.length);
      };
      for (const _ of writeBuckets(sources, layout, output)) if (output.length >= writeBytes) flush();
      flush();
      keepOwner(this.#path, path);
      fsyncSync(fd);
    } finally {
      closeSync(fd);
    }
  }

  close(): Promise<void> {
    this.#file.close();
    this.#lock?.release();
    return Promise.resolve();
  }
}

const writeBytes = 1 << 20;

/** Returns the entries of the small meta bucket with `changes` applied, in key order. */
function applyMetaChanges(entries: Iterable<Entry>, changes: MetaChanges): readonly Entry[] {
  const values = new Map<string, Uint8Array>();
  for (const { key, value } of entries) values.set(Buffer.from(key).toString("latin1"), Uint8Array.from(value));
  for (const [key, value] of changes) {
    if (value === null) values.delete(key);
    else values.set(key, value);
  }
  return [...values]
    .map(([key, value]) => ({ key: Buffer.from(key, "latin1"), value }))
    .toSorted((a, b) => Buffer.compare(a.key, b.key));
}

class Cursor implements EntryCursor {
  readonly #entries: Iterator<Entry>;
  #entry: Entry = { key: new Uint8Array(0), value: new Uint8Array(0) };

  constructor(entries: Iterable<Entry>) {
    this.#entries = entries[Symbol.iterator]();
  }

  next(): boolean {
    const step = this.#entries.next();
    if (step.done === true) return false;
    this.#entry = step.value;
    return true;
  }

  get key(): Uint8Array {
    return this.#entry.key;
  }
  get value(): Uint8Array {
    return this.#entry.value;
  }
  get valueLength(): number {
    return this.#entry.value.length;
  }

  close(): void {
    this.#entries.return?.();
  }
}

/** Size at which a write transaction is committed. */
const transactionBytes = 8 << 20;

class LmdbDatabase implements StoredDatabase {
  readonly #dbPath: string;
  readonly #lock: DirLock | null;
  readonly #reader: PinnedReader;
  readonly #read: PinnedRead;

  constructor(dbPath: string, lock: DirLock | null) {
    this.#dbPath = dbPath;
    this.#lock = lock;
    this.#reader = new PinnedReader(dbPath);
    this.#read = this.#reader.pin();
    // LMDB may have just created the lock file, owned by a different user than the server's.
    keepOwner(dbPath, environmentLockPath(dbPath));
  }

  static open(dbPath: string, lock: DirLock | null): LmdbDatabase {
    try {
      checkEnvironment(dbPath);
      return new LmdbDatabase(dbPath, lock);
    } catch (error) {
      lock?.release();
      throw error;
    }
  }

  *entries(bucket: Bucket): Iterable<Entry> {
    const cursor = this.#read.open(bucket);
    try {
      while (cursor.next()) yield cursor;
    } finally {
      cursor.close();
    }
  }

  async rewrite(changes: MetaChanges): Promise<void> {
    const bytes = statSync(this.#dbPath).size;
    requireFreeSpace(dirname(this.#dbPath), bytes);
    removeRebuild(this.#dbPath);
    try {
      const { dictionary } = this.#reader;
      const into = new EnvironmentWriter({
        dbPath: rebuildPath(this.#dbPath),
        quotaBytes: bytes,
        compresses: dictionary !== null,
        dictionary,
      });
      await this.#copy(into, changes);
      replaceEnvironment(this.#dbPath);
    } finally {
      removeRebuild(this.#dbPath);
    }
  }

  async #copy(into: EnvironmentWriter, changes: MetaChanges): Promise<void> {
    try {
      for (const bucket of buckets) {
        const entries = this.entries(bucket);
        for (const { key, value } of bucket === Bucket.Meta ? applyMetaChanges(entries, changes) : entries) {
          into.put(bucket, key, value, true);
          if (into.bytes >= transactionBytes) await into.flush();
        }
      }
      await into.flush();
    } finally {
      into.close();
    }
  }

  async close(): Promise<void> {
    this.#read.release();
    await this.#reader.close();
    this.#lock?.release();
  }
}
