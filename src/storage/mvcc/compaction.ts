/**
 * Performs the physical work of one compaction, in short time slices. First the key index drops the revisions that can
 * no longer be read. Then the records are visited in order: they are hashed, and those not kept are deleted. Records
 * that the previous compaction kept are visited only if one of their run is deleted (`kept-runs.ts`).
 *
 *   stepIndex until false → wait until all records up to the revision are on disk → skip and visit in turn → finish
 *
 * Reads, puts and deletes continue between time slices, at or above the compaction revision. A crash at any point
 * leaves the scheduled revision above the finished one, so the whole pass is repeated, without the records already
 * deleted.
 */
import { assert } from "../../platform/base/index.js";
import {
  Bucket,
  isInRanges,
  metaKey,
  revisionKey,
  revisionKeyBytes,
  tombstoneKeyBytes,
  type Backend,
  type RecordSummary,
  type RevisionRange,
  type ScanPosition,
} from "../backend/index.js";
import type { KeyValueHash } from "./contract.js";
import type { MvccStoreOptions } from "./store-options.js";
import { KeptRuns } from "./kept-runs.js";
import { RevisionSet, type KeyIndex, type KeyIndexCompaction } from "./key-index.js";
import { combineCrcs } from "./crc-combine.js";
import { hashedRanges, hashPrefix } from "./hashed-records.js";

/** Number of keys compacted in one time slice, chosen so that it takes well under a millisecond. */
const sliceKeys = 400;
/** Likewise for runs that are skipped, and for slots of a revision set that are prefaulted. */
const sliceRuns = 1000;
const sliceSlots = 16 * sliceKeys;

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
  /** The first revision that has been neither visited nor skipped. */
  readonly position: ScanPosition = { main: 0, sub: 0 };
  /** The records kept so far. */
  readonly kept: KeptRuns;
  readonly #backend: Backend;
  readonly #index: KeyIndexCompaction;
  /** The records that the previous compaction kept, and the puts among them that this one removes. */
  readonly #earlier: KeptRuns;
  readonly #dropped: RevisionSet;
  /** The first of the earlier runs that has not been entered. */
  #nextRun = 0;
  /** Number of records of the last entered run that have yet to be visited. */
  #recordsLeft = 0;
  /** Set once the key index is compacted. */
  #hashedRanges: readonly RevisionRange[] | null = null;
  #hash: number;
  #removed = 0;

  constructor(options: MvccStoreOptions, index: KeyIndex, scheduled: ScheduledCompaction, earlier: KeptRuns) {
    this.scheduled = scheduled;
    this.kept = new KeptRuns(scheduled.revision);
    this.#backend = options.backend;
    this.#hash = options.crc32c(0, hashPrefix) >>> 0;
    this.#earlier = earlier;
    this.#dropped = new RevisionSet(Math.min(earlier.puts, index.records.changed.size));
    this.#index = index.compaction(scheduled.revision, {
      revision: earlier.revision,
      drop: (main, sub) => {
        this.#dropped.add(main, sub);
        earlier.markChanged(main, sub);
      },
    });
  }

  /** Number of records deleted so far. */
  get removed(): number {
    return this.#removed;
  }

  /** Compacts the key index for one time slice. Returns true if more remains. */
  stepIndex(): boolean {
    if (this.#hashedRanges !== null) return false;
    if (this.#dropped.prepare(sliceSlots) || this.#index.step(sliceKeys)) return true;
    const { revision, previousRevision: compactRevision } = this.scheduled;
    const keptEarlier = this.#earlier.puts - this.#dropped.size;
    this.kept.puts = keptEarlier;
    const keepsAny = keptEarlier + this.#index.available.size > 0;
    this.#hashedRanges = hashedRanges({ revision, compactRevision, keepsAny });
    return false;
  }

  /**
   * Moves `position` past records that need no visit, for up to one time slice. Returns how many of the next records do
   * need one, up to `recordsMax`.
   */
  skip(recordsMax: number): number {
    const [earlier, { position }] = [this.#earlier, this];
    if (position.main > earlier.revision) return recordsMax;
    if (this.#recordsLeft === 0) {
      const end = Math.min(earlier.size, this.#nextRun + sliceRuns);
      while (this.#nextRun < end && !earlier.changed.has(this.#nextRun)) this.#enterRun();
      const isPastRuns = this.#nextRun === earlier.size;
      Object.assign(position, isPastRuns ? { main: earlier.revision + 1, sub: 0 } : earlier.start(this.#nextRun));
      if (isPastRuns) return recordsMax;
    }
    let records = this.#recordsLeft;
    for (let run = this.#nextRun; records < recordsMax && earlier.changed.has(run); run++)
      records += earlier.records(run);
    return Math.min(records, recordsMax);
  }

  /** Hashes the next record, and deletes it unless it survives the compaction. Returns true if it was deleted. */
  visit(record: RecordSummary): boolean {
    assert(this.#hashedRanges !== null, "mvcc: compaction must finish the index before deleting records");
    const { main, sub, tombstone, checksum } = record;
    this.position.main = main;
    this.position.sub = sub + 1;
    if (main > this.scheduled.revision) return false;
    const earlier = this.#earlier;
    while (this.#nextRun < earlier.size && !earlier.startsAfter(this.#nextRun, main, sub)) this.#enterRun();
    const isEarlier = main <= earlier.revision;
    if (isEarlier) {
      // An unchanged run is hashed as a whole.
      if (this.#recordsLeft === 0) return false;
      this.#recordsLeft--;
    }
    const isKept = isEarlier ? !tombstone && !this.#dropped.has(main, sub) : this.#index.available.has(main, sub);
    // A record's checksum is the CRC of the same bytes that the hash covers.
    const bytes = (tombstone ? tombstoneKeyBytes : revisionKeyBytes) + record.valueBytes;
    if (isKept || isInRanges(this.#hashedRanges, main, tombstone))
      this.#hash = combineCrcs(this.#hash, checksum, bytes);
    if (!isKept) {
      this.#backend.deleteRecord(main, sub, tombstone, record);
      this.#removed++;
      return true;
    }
    this.kept.append(main, sub, 1, bytes, checksum);
    // The next compaction removes every tombstone that this one keeps.
    if (tombstone) this.kept.changed.add(this.kept.size - 1);
    else if (!isEarlier) this.kept.puts++;
    return false;
  }

  /** Starts the next of the earlier runs. If it is unchanged, it is hashed and kept as a whole. */
  #enterRun(): void {
    const [earlier, run] = [this.#earlier, this.#nextRun++];
    this.#recordsLeft = earlier.changed.has(run) ? earlier.records(run) : 0;
    if (this.#recordsLeft > 0) return;
    const { main, sub } = earlier.start(run);
    this.#hash = combineCrcs(this.#hash, earlier.crc(run), earlier.bytes(run));
    this.kept.append(main, sub, earlier.records(run), earlier.bytes(run), earlier.crc(run));
  }

  /** Records the compaction as finished, which becomes durable with the next commit. Returns the hash. */
  finish(): KeyValueHash {
    const { revision, previousRevision } = this.scheduled;
    this.#backend.putOutsideEntry(Bucket.Meta, metaKey.finishedCompactRevision, revisionKey(revision, 0));
    return { hash: this.#hash, compactRevision: previousRevision, revision };
  }
}
