/**
 * Restores the key index in time slices, either from all records of the `key` bucket or from a key index checkpoint and
 * the records after it. Also determines the current and compaction revisions.
 */
import {
  Bucket,
  checkDigest,
  checksumsModulus,
  metaKey,
  RevisionKeyReader,
  type Backend,
  type RecordVisitor,
} from "../backend/index.js";
import type { HistoryOptions, KeyLeases } from "./contract.js";
import type { MvccStoreOptions } from "./store-options.js";
import { CheckpointError, type IndexCheckpoint } from "./index-checkpoint.js";
import type { KeyIndex } from "./key-index.js";
import { KeyValueReader } from "./key-value.js";

/** Limits on the records read in one time slice, which takes a few milliseconds. */
const slice = { records: 1_000, bytes: 4 << 20 } as const;
/** Number of keys compacted in one time slice. */
const sliceKeys = 10_000;

class IndexBuilder implements RecordVisitor {
  readonly #index: KeyIndex;
  readonly #keyLeases: KeyLeases | undefined;
  readonly #record = new KeyValueReader();
  lastMain: number;
  /** Number of records visited so far, and the sum of their checksums. */
  count = 0;
  sum = 0;

  constructor(index: KeyIndex, keyLeases: KeyLeases | undefined, lastMain: number) {
    this.#index = index;
    this.#keyLeases = keyLeases;
    this.lastMain = lastMain;
  }

  visit(
    main: number,
    sub: number,
    tombstone: boolean,
    bytes: Uint8Array,
    start: number,
    end: number,
    checksum = Number.NaN,
  ): void {
    this.count++;
    this.sum += checksum;
    if (this.sum >= checksumsModulus) this.sum -= checksumsModulus;
    const record = this.#record;
    record.read(bytes, start, end);
    const { keyStart, keyEnd } = record;
    if (tombstone) {
      this.#index.restoreTombstone(bytes, keyStart, keyEnd, main, sub);
      this.#keyLeases?.keyDeleted(bytes, keyStart, keyEnd);
    } else {
      const valueBytes = record.valueEnd - record.valueStart;
      this.#index.restorePut(bytes, keyStart, keyEnd, record.createRevision, main, sub, record.version, valueBytes);
      this.#keyLeases?.keyPut(bytes, keyStart, keyEnd, record.leaseLow, record.leaseHigh);
    }
    this.lastMain = main;
  }
}

/** Builds the index from all records. Returns the main revision of the last record, or 0 if there is none. */
export async function restoreIndex(index: KeyIndex, options: HistoryOptions): Promise<number> {
  const { backend } = options;
  const { count, sum, lastMain } = await addRecords(index, options, 0);
  if (backend.isUnverified === true) checkDigest({ count, sum }, backend.recordsDigest!());
  return lastMain;
}

/**
 * Builds the key index from a checkpoint file and the records after it, and returns the last main revision. Throws
 * `CheckpointError` if the checkpoint does not match this database, in which case the index and the lease attachments
 * must be discarded.
 */
export async function restoreFrom(
  checkpoint: IndexCheckpoint,
  index: KeyIndex,
  options: MvccStoreOptions,
): Promise<number> {
  const { backend, keyLeases, yield: yieldNow } = options;
  if (backend.consistentIndex < checkpoint.consistentIndex)
    throw new CheckpointError("the database is older than the checkpoint");
  index.adopt(checkpoint.index);
  if (keyLeases !== undefined) await checkpoint.attach(index, keyLeases, yieldNow);
  const { revision, records } = checkpoint;
  // The checkpoint can predate the last compaction. If possible, free that memory before newer records need it.
  const compacted = readCompactRevision(backend, metaKey.finishedCompactRevision);
  if (compacted > 0 && compacted <= revision) await compactIndex(index, compacted, options);
  const { count, sum, lastMain } = await addRecords(index, options, revision);
  const all = backend.writtenDigest?.();
  if (all?.count !== records.count + count || all.sum !== (records.sum + sum) % checksumsModulus)
    throw new CheckpointError("the database holds other records: it was replaced, or compacted beyond the checkpoint");
  if (compacted > revision) await compactIndex(index, compacted, options);
  return lastMain;
}

async function compactIndex(index: KeyIndex, revision: number, options: HistoryOptions): Promise<void> {
  const scan = index.compaction(revision);
  while (scan.step(sliceKeys)) await options.yield();
}

/** Adds the `key` bucket's records above revision `after` to the key index. */
async function addRecords(index: KeyIndex, options: HistoryOptions, after: number): Promise<IndexBuilder> {
  const { backend, keyLeases, yield: yieldNow } = options;
  const builder = new IndexBuilder(index, keyLeases, after);
  const position = { main: after + 1, sub: 0 };
  if (backend.isUnverified === true) {
    // Another thread stays one slice ahead. It loads scattered pages faster, and checks them before LMDB follows them.
    const ahead = { ...position };
    const verifyNext = (): Promise<unknown[]> => backend.verifyRecords!(ahead, slice);
    for (let { length: records } = await verifyNext(); records > 0;) {
      const scan = async (): Promise<boolean> => backend.scanRecords(position, { records, bytes: Infinity }, builder);
      [{ length: records }] = await Promise.all([verifyNext(), scan()]);
    }
  }
  while (backend.scanRecords(position, slice, builder)) await yieldNow();
  return builder;
}

/** The revisions recorded in a database. The compaction revisions are −1 if there was no compaction. */
interface StoredRevisions {
  readonly currentRevision: number;
  /** Revision of the last scheduled compaction. Nothing below it can be read. */
  readonly compactRevision: number;
  /** Revision of the last finished compaction. Below `compactRevision` if a compaction was interrupted. */
  readonly finishedCompaction: number;
}

/**
 * Reads the store's revisions. `lastMain` is the revision of the last record. A compaction may have removed later
 * records, so the compaction revisions also count toward the current revision.
 */
export function readRevisions(backend: Pick<Backend, "get">, lastMain: number): StoredRevisions {
  const finished = readCompactRevision(backend, metaKey.finishedCompactRevision);
  const scheduled = readCompactRevision(backend, metaKey.scheduledCompactRevision);
  return {
    currentRevision: Math.max(1, lastMain, finished, scheduled),
    // As in etcd, a compaction to revision 0, which removes nothing, counts only once it has finished.
    compactRevision: scheduled <= Math.max(0, finished) ? finished : scheduled,
    finishedCompaction: finished,
  };
}

function readCompactRevision(backend: Pick<Backend, "get">, key: Uint8Array): number {
  const value = backend.get(Bucket.Meta, key);
  if (value === undefined) return -1;
  const revision = new RevisionKeyReader();
  revision.read(value, 0, value.length);
  return revision.main;
}
