/**
 * Performs the physical work of one compaction, in short time slices. First the key index drops the revisions that can
 * no longer be read, and reports those that are kept. Then the records are scanned in order: all are hashed, and those
 * not kept are deleted.
 *
 *   stepIndex until false → wait until all records up to the revision are on disk → visit each → finish
 *
 * Reads, puts and deletes continue between time slices, at or above the compaction revision. A crash at any point
 * leaves the scheduled revision above the finished one, so the whole pass is repeated, without the records already
 * deleted.
 */
import { assert } from "../../platform/base/index.js";
import { Bucket, metaKey, revisionKey, type Backend, type RecordSummary } from "../backend/index.js";
import type { KeyValueHash } from "./contract.js";
import type { MvccStoreOptions } from "./store-options.js";
import type { KeyIndex, KeyIndexScan } from "./key-index.js";
import { KeyHasher } from "./key-hasher.js";

/** Number of keys compacted in one time slice, chosen so that it takes well under a millisecond. */
const sliceKeys = 400;

/** A compaction requested by a Raft entry. */
export interface ScheduledCompaction {
  readonly revision: number;
  /** The previous compaction revision. The hash covers the revisions after it. */
  readonly previousRevision: number;
  /** True if the previous compaction had finished when this one was scheduled. Only then is the hash complete. */
  readonly isHashValid: boolean;
}

export class Compaction {
  readonly scheduled: ScheduledCompaction;
  readonly #backend: Backend;
  readonly #crc32c: MvccStoreOptions["crc32c"];
  readonly #scan: KeyIndexScan;
  /** Created once the key index is compacted. */
  #hasher: KeyHasher | null = null;
  #removed = 0;

  constructor({ backend, crc32c }: MvccStoreOptions, index: KeyIndex, scheduled: ScheduledCompaction) {
    this.scheduled = scheduled;
    this.#backend = backend;
    this.#crc32c = crc32c;
    this.#scan = index.compaction(scheduled.revision);
  }

  /** Number of records deleted so far. */
  get removed(): number {
    return this.#removed;
  }

  /** Compacts the key index for one time slice. Returns true if more remains. */
  stepIndex(): boolean {
    if (this.#hasher === null && this.#scan.step(sliceKeys)) return true;
    const { revision, previousRevision } = this.scheduled;
    const rules = { compactRevision: previousRevision, revision, keep: this.#scan.available };
    this.#hasher ??= new KeyHasher(this.#crc32c, rules);
    return false;
  }

  /** Hashes the next record, and deletes it unless its revision survives the compaction. */
  visit(record: RecordSummary): void {
    assert(this.#hasher !== null, "mvcc: compaction must finish the index before deleting records");
    const { main, sub, tombstone } = record;
    if (main > this.scheduled.revision) return;
    if (!this.#scan.available.has(main, sub)) {
      this.#backend.deleteRecord(main, sub, tombstone, record);
      this.#removed++;
    }
    this.#hasher.addSummary(record);
  }

  /** Records the compaction as finished, which becomes durable with the next commit. Returns the hash. */
  finish(): KeyValueHash {
    const { revision, previousRevision } = this.scheduled;
    this.#backend.putOutsideEntry(Bucket.Meta, metaKey.finishedCompactRevision, revisionKey(revision, 0));
    return { hash: this.#hasher!.finish(), compactRevision: previousRevision, revision };
  }
}
