/**
 * Reads a range at a fixed revision, in time slices. Puts and deletes may happen between time slices; they have higher
 * revisions and are not seen. A compaction above the scan's revision removes data that it needs, so before resuming a
 * scan, its owner must check that `revision` is still at or above the compaction revision.
 */
import { assert, fail } from "../../platform/base/index.js";
import { emptyRecordView, type Backend } from "../backend/index.js";
import {
  RevisionStatus,
  type RangeQuery,
  type RangeSink,
  type RevisionBounds,
  type Revisions,
  type SliceLimits,
} from "./contract.js";
import { cursorEnd, cursorItem, cursorMore, isWithin, KeyIndexCursor, type KeyIndex } from "./key-index.js";
import { keyValueOverheadMax, writeKeyOnly, writeRevisions } from "./key-value.js";
import { readIndexed } from "./indexed-record.js";

/** Keys visited per cursor call. Kept small, because keys that do not exist at the revision are skipped silently. */
const visitMax = 16;

/**
 * Phases of a range scan. In `More`, the limit has been reached and the scan looks for one more record that passes the
 * mod and create revision filters.
 */
const Phase = { Records: 0, More: 1, Count: 2, Done: 3 } as const;
type Phase = (typeof Phase)[keyof typeof Phase];

export class RangeScan {
  readonly #revisions: Revisions;
  readonly #index: KeyIndex;
  readonly #backend: Backend;
  readonly #cursor: KeyIndexCursor;
  readonly #view = emptyRecordView();
  #scratch = new Uint8Array(1024);
  /** Buffers for the revisions passed to `RangeSink.recordRefs`. */
  readonly #mains = new Float64Array(visitMax);
  readonly #subs = new Uint32Array(visitMax);
  #phase: Phase = Phase.Done;
  #revision = 0;
  #limit = Infinity;
  #bounds: RevisionBounds | null = null;
  /** True if a matching record exists beyond the limit. Used only when the range has mod or create revision filters. */
  #hasMore = false;
  #keysOnly = false;
  #returned = 0;
  #count = 0;
  #visitedBefore = 0;
  /** If true, all remaining keys are counted. Otherwise the scan only checks whether one more exists. */
  #countsAll = false;
  /**
   * Number of keys in this range, as cached when the previous page of a paginated list was read, or NaN if there is
   * none.
   */
  #knownCount = Number.NaN;
  /** Cache key of the range that the next page would request, and the number of keys before that range. */
  #nextPageKey: string | null = null;
  #countBeforeNextPage = 0;

  /** Use `MvccStore.newRangeScan` to create a scan. */
  constructor(revisions: Revisions, index: KeyIndex, backend: Backend) {
    this.#revisions = revisions;
    this.#index = index;
    this.#backend = backend;
    this.#cursor = new KeyIndexCursor(index);
  }

  /** The revision being read. */
  get revision(): number {
    return this.#revision;
  }
  /**
   * Number of keys in the range. Exact once the scan is done, if `count` or `countOnly` was set or there was no limit.
   */
  get count(): number {
    return this.#count;
  }
  /** Number of records passed to the sink so far. */
  get returned(): number {
    return this.#returned;
  }
  /** True if all records have been returned and only counting remains. */
  get isCounting(): boolean {
    return this.#phase === Phase.Count;
  }
  /** Number of keys visited by the last `next`. */
  get visited(): number {
    return this.#cursor.visited - this.#visitedBefore;
  }
  /** True if records exist beyond the limit. Valid once the scan is done. */
  get more(): boolean {
    return this.#bounds === null ? this.#count > this.#returned && this.#limit !== 0 : this.#hasMore;
  }

  /** Starts a scan at the query's revision. Unless the result is Ok, `next` must not be called. */
  start(query: RangeQuery): RevisionStatus {
    this.#phase = Phase.Done;
    const status = this.#revisions.checkRevision(query.revision);
    if (status !== RevisionStatus.Ok) return status;
    this.#revision = query.revision > 0 ? query.revision : this.#revisions.visibleRevision;
    this.#keysOnly = query.keysOnly;
    this.#limit = query.countOnly ? 0 : query.limit > 0 ? query.limit : Infinity;
    this.#countsAll = query.count || query.countOnly;
    this.#bounds = query.bounds ?? null;
    this.#hasMore = false;
    this.#returned = 0;
    this.#count = 0;
    this.#phase = query.countOnly ? Phase.Count : Phase.Records;
    const { bytes, keyStart, keyEnd, endStart, endEnd } = query;
    this.#cursor.seek(bytes, keyStart, keyEnd, bytes, endStart, endEnd, this.#revision);
    this.#knownCount = this.#index.remainingCounts.get(
      this.#countsAll && query.revision > 0 ? this.#cursor.remainingRangeKey() : null,
    );
    this.#nextPageKey = null;
    return status;
  }

  /** Reads records into `sink` for one time slice, as bounded by `limits`. Returns true when the range is complete. */
  next(sink: RangeSink, limits: SliceLimits): boolean {
    assert(this.#phase !== Phase.Done, "mvcc: next called on a finished range scan");
    const { compactRevision } = this.#revisions;
    if (this.#revision < compactRevision) {
      fail("mvcc: range scan resumed below the compaction revision", { revision: this.#revision, compactRevision });
    }
    let keys = limits.keys;
    this.#visitedBefore = this.#cursor.visited;
    if (this.#phase === Phase.Records) {
      keys =
        sink.recordRefs === undefined
          ? this.#nextRecords(sink, keys, limits.bytes)
          : this.#nextRecordRefs(sink, keys, limits.bytes);
    }
    if (this.#phase === Phase.More) keys = this.#lookForMore(keys);
    if (this.#phase === Phase.Count && keys > 0) this.#countBeyondLimit(keys);
    this.#count = this.#cursor.count;
    const isDone = this.#isDone();
    if (!isDone) this.#cursor.pause();
    return isDone;
  }

  #isDone(): boolean {
    return this.#phase === Phase.Done;
  }

  /** Passes the next records to the sink. Returns how many more keys may be visited in this time slice. */
  #nextRecords(sink: RangeSink, keysMax: number, bytesMax: number): number {
    let keys = keysMax;
    let bytes = 0;
    while (keys > 0 && bytes < bytesMax) {
      if (this.#returned === this.#limit) {
        this.#phase = Phase.More;
        return keys;
      }
      const state = this.#cursor.next(visitMax);
      if (state === cursorEnd) {
        this.#phase = Phase.Done;
        return 0;
      }
      if (state !== cursorItem) {
        keys -= visitMax;
        continue;
      }
      keys--;
      if (!this.#isWithinBounds) continue;
      this.#returned++;
      bytes += this.#keysOnly ? this.#emitKey(sink) : this.#emitRecord(sink);
    }
    return 0;
  }

  /**
   * Passes the revisions of the next records to the sink, which reads the records itself. Returns how many more keys
   * may be visited in this time slice.
   */
  #nextRecordRefs(sink: RangeSink, keysMax: number, bytesMax: number): number {
    const cursor = this.#cursor;
    let keys = keysMax;
    let bytes = 0;
    while (keys > 0 && bytes < bytesMax) {
      const left = this.#limit - this.#returned;
      if (left === 0) {
        this.#phase = Phase.More;
        return keys;
      }
      const found = cursor.nextRevisions(Math.min(visitMax, left), this.#mains, this.#subs, this.#bounds);
      this.#returned += found;
      keys -= visitMax;
      if (found > 0) bytes += sink.recordRefs!(this.#mains, this.#subs, found);
      if (cursor.isDone) {
        this.#phase = Phase.Done;
        return 0;
      }
    }
    return 0;
  }

  /** True if the cursor's current record is within the revision bounds. */
  get #isWithinBounds(): boolean {
    return this.#bounds === null || isWithin(this.#bounds, this.#cursor.modMain, this.#cursor.createMain);
  }

  /**
   * Checks whether a matching record exists beyond the limit. Without mod or create revision filters, this is left to
   * the counting phase. Returns how many more keys may be visited in this time slice.
   */
  #lookForMore(keysMax: number): number {
    if (this.#bounds === null) {
      // Do not cache a count at the revision of an open transaction, which may still change it.
      if (this.#countsAll && this.#revision <= this.#revisions.currentRevision)
        this.#nextPageKey = this.#cursor.remainingRangeKey();
      this.#countBeforeNextPage = this.#cursor.count;
      this.#phase = Phase.Count;
      return keysMax;
    }
    for (let keys = keysMax; keys > 0; keys--) {
      const state = this.#cursor.next(1);
      if (state === cursorEnd) {
        this.#phase = Phase.Done;
        return 0;
      }
      if (state !== cursorItem || !this.#isWithinBounds) continue;
      this.#hasMore = true;
      this.#phase = Phase.Count;
      return keys - 1;
    }
    return 0;
  }

  #emitRecord(sink: RangeSink): number {
    const view = this.#view;
    readIndexed(this.#backend, this.#cursor.modMain, this.#cursor.modSub, view);
    sink.record(view.bytes, view.start, view.end);
    return view.end - view.start;
  }

  #emitKey(sink: RangeSink): number {
    const { keyBytes, keyStart, keyEnd, createMain, modMain, version } = this.#cursor;
    const needed = keyEnd - keyStart + keyValueOverheadMax;
    if (needed > this.#scratch.length) this.#scratch = new Uint8Array(needed * 2);
    const keyWritten = writeKeyOnly(this.#scratch, 0, keyBytes, keyStart, keyEnd);
    const end = writeRevisions(this.#scratch, keyWritten, createMain, modMain, version);
    sink.record(this.#scratch, 0, end);
    return end;
  }

  /** Counts the keys beyond the limit, or only checks whether there are any. */
  #countBeyondLimit(keysMax: number): void {
    const cursor = this.#cursor;
    if (!this.#countsAll) {
      if (cursor.next(keysMax) === cursorMore) return;
    } else if (!Number.isNaN(this.#knownCount)) cursor.count = this.#knownCount;
    else if (cursor.countRemaining(keysMax) === cursorMore) return;
    this.#index.remainingCounts.set(this.#nextPageKey, cursor.count - this.#countBeforeNextPage);
    this.#phase = Phase.Done;
  }
}
