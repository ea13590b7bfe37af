/**
 * Performs the physical work of one compaction, in short time slices. First the key index drops the revisions that can
 * no longer be read, and reports those that are kept. Then the records are scanned in order: all are hashed, and those
 * not kept are deleted.
 *
 *   stepIndex until false → wait until all records up to the revision are on disk → stepRecords until Done → finish
 *
 * Reads, puts and deletes continue between time slices, at or above the compaction revision. A crash at any point
 * leaves the scheduled revision above the finished one, so the whole pass is repeated, without the records already
 * deleted.
 */
import { assert } from "../../platform/base/index.js";
import { Bucket, metaKey, revisionKey, type Backend, type RecordVisitor } from "../backend/index.js";
import type { KeyValueHash } from "./contract.js";
import type { MvccStoreOptions } from "./store-options.js";
import type { KeyIndex, KeyIndexScan } from "./key-index.js";
import { KeyHasher } from "./key-hasher.js";

/** Limits on the compaction work done in one time slice, chosen so that it takes well under a millisecond. */
const sliceKeys = 400;
const sliceRecords = 250;
const sliceBytes = 256 << 10;

export const CompactionStep = { More: 0, ChunkEnd: 1, Done: 2 } as const;
export type CompactionStep = (typeof CompactionStep)[keyof typeof CompactionStep];

/** A compaction requested by a Raft entry. */
export interface ScheduledCompaction {
  readonly revision: number;
  /** The previous compaction revision. The hash covers the revisions after it. */
  readonly previousRevision: number;
  /** True if the previous compaction had finished when this one was scheduled. Only then is the hash complete. */
  readonly isHashValid: boolean;
}

export class Compaction implements RecordVisitor {
  readonly scheduled: ScheduledCompaction;
  readonly #backend: Backend;
  readonly #crc32c: MvccStoreOptions["crc32c"];
  readonly #scan: KeyIndexScan;
  readonly #position = { main: 0, sub: 0 };
  #hasher: KeyHasher | null = null;
  #recordsInChunk = 0;
  #isPastRevision = false;
  #removed = 0;
  #indexDone = false;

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
    if (!this.#indexDone) this.#indexDone = !this.#scan.step(sliceKeys);
    return !this.#indexDone;
  }

  /**
   * Hashes the next records for one time slice, and deletes those that the compaction drops. Returns `ChunkEnd` after
   * every `chunkMax` records.
   */
  stepRecords(chunkMax: number): CompactionStep {
    assert(this.#indexDone, "mvcc: compaction must finish the index before deleting records");
    const { revision, previousRevision } = this.scheduled;
    this.#hasher ??= new KeyHasher(this.#crc32c, {
      compactRevision: previousRevision,
      revision,
      keep: this.#scan.available,
    });
    const limits = { records: Math.min(sliceRecords, chunkMax - this.#recordsInChunk), bytes: sliceBytes };
    const isEnd = !this.#backend.scanRecords(this.#position, limits, this);
    if (isEnd || this.#isPastRevision) return CompactionStep.Done;
    if (this.#recordsInChunk < chunkMax) return CompactionStep.More;
    this.#recordsInChunk = 0;
    return CompactionStep.ChunkEnd;
  }

  /** Hashes one scanned record, and deletes it unless its revision survives the compaction. */
  visit(main: number, sub: number, tombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    if (main > this.scheduled.revision) {
      this.#isPastRevision = true;
      return;
    }
    this.#recordsInChunk++;
    if (!this.#scan.available.has(main, sub)) {
      this.#backend.deleteRecord(main, sub, tombstone);
      this.#removed++;
    }
    this.#hasher!.visit(main, sub, tombstone, bytes, start, end);
  }

  /** Records the compaction as finished, which becomes durable with the next commit. Returns the hash. */
  finish(): KeyValueHash {
    const { revision, previousRevision } = this.scheduled;
    this.#backend.putOutsideEntry(Bucket.Meta, metaKey.finishedCompactRevision, revisionKey(revision, 0));
    return { hash: this.#hasher!.finish(), compactRevision: previousRevision, revision };
  }
}
