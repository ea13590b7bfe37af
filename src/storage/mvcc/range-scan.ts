/**
 * Finds the records of a range at a fixed revision, in time slices, from the key index alone. Puts and deletes may
 * happen between time slices; they have higher revisions and are not seen. The owner must keep the key index from being
 * compacted above that revision until the scan is done.
 */
import { assert, fail } from "../../platform/base/index.js";
import type { RangeQuery, RevisionBounds, Revisions } from "./contract.js";
import type { FoundRecords } from "./found-records.js";
import { cursorEnd, cursorItem, cursorMore, isWithin, KeyIndexCursor, type KeyIndex } from "./key-index.js";

/** Counting a key in the index costs this fraction of finding its record. */
const keysCountedPerFind = 8;

/**
 * Phases of a range scan. In `More`, the limit has been reached and the scan looks for one more record that passes the
 * mod and create revision filters.
 */
const Phase = { Records: 0, More: 1, Count: 2, Done: 3 } as const;
type Phase = (typeof Phase)[keyof typeof Phase];

export class RangeScan {
  readonly #revisions: Revisions;
  readonly #index: KeyIndex;
  readonly #cursor: KeyIndexCursor;
  #phase: Phase = Phase.Done;
  #revision = 0;
  #limit = Infinity;
  #bounds: RevisionBounds | null = null;
  /** True if a matching record exists beyond the limit. Used only when the range has mod or create revision filters. */
  #hasMore = false;
  #returned = 0;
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
  /** The work of the last `next`, in keys. It is less than the number of keys if they were only counted. */
  visited = 0;

  /** Use `MvccStore.newRangeScan` to create a scan. */
  constructor(revisions: Revisions, index: KeyIndex) {
    this.#revisions = revisions;
    this.#index = index;
    this.#cursor = new KeyIndexCursor(index);
  }

  /**
   * Number of keys in the range. Exact once the scan is done, if `count` or `countOnly` was set or there was no limit.
   */
  get count(): number {
    return this.#cursor.count;
  }
  /** True if records exist beyond the limit. Valid once the scan is done. */
  get more(): boolean {
    return this.#bounds === null ? this.count > this.#returned && this.#limit !== 0 : this.#hasMore;
  }

  /** Starts a scan. The query's revision must have passed `checkRevision`. */
  start(query: RangeQuery): void {
    this.#revision = query.revision > 0 ? query.revision : this.#revisions.visibleRevision;
    this.#limit = query.countOnly ? 0 : query.limit > 0 ? query.limit : Infinity;
    this.#countsAll = query.count || query.countOnly;
    this.#bounds = query.bounds ?? null;
    this.#hasMore = false;
    this.#returned = 0;
    this.#phase = query.countOnly ? Phase.Count : Phase.Records;
    const { bytes, keyStart, keyEnd, endStart, endEnd } = query;
    this.#cursor.seek(bytes, keyStart, keyEnd, bytes, endStart, endEnd, this.#revision);
    const mayBePage = this.#countsAll && this.#limit !== Infinity;
    this.#knownCount = this.#index.remainingCounts.get(mayBePage ? this.#cursor.remainingRangeKey() : null);
    this.#nextPageKey = null;
  }

  /** Visits about `keysMax` keys, and adds their records to `found`. Returns true when the range is complete. */
  next(found: FoundRecords, keysMax: number): boolean {
    assert(this.#phase !== Phase.Done, "mvcc: next called on a finished range scan");
    const { compactedRevision } = this.#index.records;
    if (this.#revision < compactedRevision) {
      fail("mvcc: range scan resumed below the compaction revision", { revision: this.#revision, compactedRevision });
    }
    const cursor = this.#cursor;
    const before = cursor.visited;
    if (this.#phase === Phase.Records) this.#findRecords(found, keysMax);
    if (this.#phase === Phase.More) this.#lookForMore(keysMax);
    const beforeCounting = cursor.visited;
    if (this.#phase === Phase.Count) this.#countBeyondLimit(keysMax * keysCountedPerFind);
    this.visited = beforeCounting - before + Math.ceil((cursor.visited - beforeCounting) / keysCountedPerFind);
    if (this.#isDone()) return true;
    cursor.pause();
    return false;
  }

  #isDone(): boolean {
    return this.#phase === Phase.Done;
  }

  #findRecords(found: FoundRecords, keysMax: number): void {
    const before = found.length;
    this.#cursor.findRecords(found, this.#limit - this.#returned, keysMax, this.#bounds);
    this.#returned += found.length - before;
    if (this.#cursor.isDone) this.#phase = Phase.Done;
    else if (this.#returned === this.#limit) this.#phase = Phase.More;
  }

  /**
   * Checks whether a matching record exists beyond the limit. Without mod or create revision filters, this is left to
   * the counting phase.
   */
  #lookForMore(keysMax: number): void {
    const [cursor, bounds] = [this.#cursor, this.#bounds];
    if (bounds === null) {
      // Do not cache a count at the revision of an open transaction, which may still change it.
      if (this.#countsAll && this.#revision <= this.#revisions.currentRevision)
        this.#nextPageKey = cursor.remainingRangeKey();
      this.#countBeforeNextPage = cursor.count;
      this.#phase = Phase.Count;
    }
    for (let keys = keysMax; keys > 0 && this.#phase === Phase.More; keys--) {
      const state = cursor.next(1);
      if (state === cursorEnd) this.#phase = Phase.Done;
      else if (state === cursorItem && isWithin(bounds!, cursor.modMain, cursor.createMain)) {
        this.#hasMore = true;
        this.#phase = Phase.Count;
      }
    }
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
