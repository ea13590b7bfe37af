/**
 * Populates a new environment before anything else uses it. Records from a bbolt file are loaded directly into the LMDB
 * file by `RecordLoader` beforehand. Everything added since the last `flush` forms one write transaction, which runs on
 * libuv's thread pool. After a failure the file is unusable, and the caller must remove it.
 */
import { closeSync, fdatasyncSync, openSync } from "node:fs";
import { assert, bufferBytes, latin1Of } from "../../platform/base/index.js";
import { writeBack, type LoadedRecords } from "../../platform/native/index.js";
import type { BackendEntry, RecordsDigest } from "./backend.js";
import { BlockPool } from "./blocks.js";
import { Bucket, metaKey, smallBuckets, type SmallBucket } from "./bucket.js";
import { checksKey, checksumOf, Digests } from "./checks.js";
import type { Dictionary } from "./dictionaries.js";
import { LmdbCommitter } from "./lmdb-committer.js";
import { LmdbStores } from "./lmdb-stores.js";
import { entriesFromStored, hasNamesAsKeys, storedKeyOf, storedValueOf } from "./long-keys.js";
import { RecordCompression } from "./record-compression.js";
import { SegmentQueue } from "./segment-queue.js";
import { wastedShareOf } from "./sizes.js";
import { decodeUint64 } from "./uint64.js";

/** Keys of `meta` that are excluded from its digest. */
const consistentIndexText = latin1Of(metaKey.consistentIndex);
const termText = latin1Of(metaKey.term);
/** Maximum bytes of unused blocks kept for the next transaction. */
const poolBytesMax = bufferBytes("rebuildPool");

/** Describes an environment to create. Its map gets the same size as that of a backend with this quota. */
export interface NewEnvironment {
  readonly dbPath: string;
  readonly quotaBytes: number;
  /** Whether to compress records. With a `dictionary` trained on similar records, this starts with the first record. */
  readonly compresses?: boolean;
  readonly dictionary?: Dictionary | null;
}

/**
 * Creates the environment and leaves it closed, so that records can be loaded into its file. Returns the file's path.
 */
export function makeEnvironment(environment: NewEnvironment): string {
  LmdbStores.make(environment);
  return environment.dbPath;
}

/** Atomically replaces a database that is not open with an empty one, so that its path is never vacant. */
export function emptyEnvironment(dbPath: string): void {
  LmdbStores.reset({ dbPath, quotaBytes: 0 });
}

/** Describes an environment that is not open. */
interface EnvironmentSummary extends LoadedRecords {
  /** Upper bound for the share of its size that compactions have left unused. */
  readonly wastedShare: number;
}

export function summarizeEnvironment(environment: NewEnvironment): EnvironmentSummary {
  const stores = LmdbStores.reopen(environment);
  try {
    const digests = stores.readDigests();
    const { count, sum: checksums } = digests.of(Bucket.Key);
    const wastedShare = digests.removed.count === 0 ? 0 : wastedShareOf(stores.usage());
    return { count, checksums, valueBytes: digests.recordBytes, lastMain: stores.lastRevision().main, wastedShare };
  } finally {
    stores.close();
  }
}

export class EnvironmentWriter {
  readonly #environment: NewEnvironment;
  #stores: LmdbStores;
  /** Descriptor of the file between `suspendSyncs` and `resumeSyncs`. */
  #unsyncedFile: number | null = null;
  readonly #queue = new SegmentQueue(new BlockPool(poolBytesMax));
  readonly #compression: RecordCompression | null;
  readonly #committer: LmdbCommitter;
  readonly #digests = new Digests();
  readonly #smallChecksums = new Map<SmallBucket, Map<string, number>>(smallBuckets.map((name) => [name, new Map()]));
  #consistentIndex = 0;
  #newRecords = 0;
  #settle: { resolve: () => void; reject: (error: Error) => void } | null = null;

  /** Creates the environment. If `loaded` is given, opens the existing one that holds those records. */
  constructor(environment: NewEnvironment, loaded?: LoadedRecords) {
    this.#environment = environment;
    this.#stores = loaded === undefined ? LmdbStores.open(environment) : LmdbStores.reopen(environment);
    if (loaded !== undefined) this.#digests.add(Bucket.Key, loaded.count, loaded.checksums);
    this.#digests.recordBytes = loaded?.valueBytes ?? 0;
    const { compresses, dictionary } = environment;
    this.#compression = compresses === true ? new RecordCompression(this.#stores, dictionary?.bytes) : null;
    this.#committer = new LmdbCommitter({
      env: this.#stores.env,
      queue: this.#queue,
      compression: this.#compression,
      changesMax: Number.POSITIVE_INFINITY,
      onFlushed: ({ segments }) => {
        this.#queue.release(segments);
        this.#settle?.resolve();
      },
      onError: (error) => this.#settle?.reject(error),
    });
  }

  /** Opens a complete environment, which holds `records`, to amend it. */
  static reopen(environment: NewEnvironment, records: LoadedRecords): EnvironmentWriter {
    const writer = new EnvironmentWriter(environment, records);
    for (const bucket of smallBuckets)
      for (const { key, value } of writer.#stores.readEntries(bucket)) writer.#noteSmall(bucket, key, value);
    return writer;
  }

  /** Bytes buffered in memory for the next `flush`. */
  get bytes(): number {
    return this.#queue.bytes;
  }

  /** Digest of the records that have been flushed. */
  get recordsDigest(): RecordsDigest {
    return this.#digests.of(Bucket.Key);
  }

  /** Returns the entries of a small bucket that have been flushed. */
  entries(bucket: SmallBucket): BackendEntry[] {
    this.#stores.refresh();
    return entriesFromStored(bucket, this.#stores.readEntries(bucket));
  }

  /** Adds an entry. Set `append` if its key is greater than all others in the bucket. A record may be put only once. */
  put(bucket: Bucket, realKey: Uint8Array, realValue: Uint8Array, append: boolean): void {
    const isRecord = bucket === Bucket.Key;
    const key = storedKeyOf(bucket, realKey);
    const value = storedValueOf(bucket, realKey, realValue);
    // Surrogate keys arrive out of order, and LMDB would drop an entry that is appended out of order.
    this.#queue.current().addPut(this.#stores.dbiOf(bucket), key, value, append && !hasNamesAsKeys(bucket), isRecord);
    if (!isRecord) return this.#noteSmall(bucket, key, value);
    this.#newRecords++;
    this.#digests.recordBytes += value.length;
  }

  /** Updates the digest of a small bucket, whose entries may be overwritten or removed (`value` is null). */
  #noteSmall(bucket: SmallBucket, key: Uint8Array, value: Uint8Array | null): void {
    const text = latin1Of(key);
    if (bucket === Bucket.Meta && text === consistentIndexText) {
      this.#consistentIndex = value === null ? 0 : decodeUint64(value);
      return;
    }
    if (bucket === Bucket.Meta && text === termText) return;
    const checksums = this.#smallChecksums.get(bucket)!;
    const previous = checksums.get(text);
    if (previous !== undefined) this.#digests.add(bucket, -1, previous);
    checksums.delete(text);
    if (value === null) return;
    const checksum = checksumOf(key, value);
    this.#digests.add(bucket, 1, checksum);
    checksums.set(text, checksum);
  }

  /** Removes an entry of a small bucket. */
  delete(bucket: SmallBucket, realKey: Uint8Array): void {
    const key = storedKeyOf(bucket, realKey);
    this.#noteSmall(bucket, key, null);
    this.#queue.current().addDelete(this.#stores.dbiOf(bucket), key);
  }

  /**
   * Makes `flush` write pages to the disk without syncing them. Each sync of a growing file commits the file system's
   * journal and flushes the disk's cache, and the WAL's fsyncs would wait for both. No flush may be in flight.
   */
  suspendSyncs(): void {
    const file = (this.#unsyncedFile = openSync(this.#environment.dbPath, "r"));
    this.#stores.close();
    this.#switchTo(LmdbStores.reopenUnsynced(this.#environment));
    this.#committer.writeBack = () => writeBack(file);
  }

  /** Makes everything that has been flushed durable, as later flushes will be. No flush may be in flight. */
  resumeSyncs(): void {
    assert(this.#unsyncedFile !== null, "backend: syncs are not suspended");
    fdatasyncSync(this.#unsyncedFile);
    this.close();
    this.#switchTo(LmdbStores.reopen(this.#environment));
    this.#committer.writeBack = null;
  }

  #switchTo(stores: LmdbStores): void {
    this.#stores = stores;
    this.#committer.env = stores.env;
    this.#compression?.switchTo(stores);
  }

  /**
   * Writes all buffered changes, and resolves when they are durable, unless syncs are suspended. Only one flush may be in
   * flight.
   */
  flush(): Promise<void> {
    if (!this.#queue.isFilling) return Promise.resolve();
    const segment = this.#queue.current();
    this.#compression?.addDictionary(segment);
    this.#digests.add(Bucket.Key, this.#newRecords, segment.stamp());
    this.#newRecords = 0;
    segment.addPut(this.#stores.checksDbi, checksKey.digests, this.#digests.encode(this.#consistentIndex));
    segment.stamp();
    this.#queue.end();
    return new Promise((resolve, reject) => {
      this.#settle = { resolve, reject };
      this.#committer.start();
    });
  }

  close(): void {
    if (this.#unsyncedFile !== null) closeSync(this.#unsyncedFile);
    this.#unsyncedFile = null;
    this.#stores.close();
  }
}
