/**
 * A range read in slices at a pinned revision. Puts and deletes may go on between slices: they have higher
 * revisions and are not seen. A compaction takes away what a scan below it reads: whoever holds a suspended scan
 * looks whether `revision` is still at or above the compact revision before it goes on.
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

/** Keys looked at in one call of the cursor: small, since those that do not live at the revision are not told. */
const visitMax = 16;

/** More: as many records as may be were given, and another one within the bounds is looked for. */
const Phase = { Records: 0, More: 1, Count: 2, Done: 3 } as const;
type Phase = (typeof Phase)[keyof typeof Phase];

export class RangeScan {
  readonly #revisions: Revisions;
  readonly #index: KeyIndex;
  readonly #backend: Backend;
  readonly #cursor: KeyIndexCursor;
  readonly #view = emptyRecordView();
  #scratch = new Uint8Array(1024);
  /** Revisions of the records named last. */
  readonly #mains = new Float64Array(visitMax);
  readonly #subs = new Uint32Array(visitMax);
  #phase: Phase = Phase.Done;
  #revision = 0;
  #limit = Infinity;
  #bounds: RevisionBounds | null = null;
  /** With bounds: a record within them lies beyond the limit. */
  #hasMore = false;
  #keysOnly = false;
  #returned = 0;
  #count = 0;
  #visitedBefore = 0;
  /** True: the rest is counted. False: one key more is looked for. */
  #countsAll = false;
  /** The count, as the page before has left it; NaN: it is not known. */
  #knownCount = Number.NaN;
  /** What the next page would ask for, and how many keys stand before that. */
  #nextPageKey: string | null = null;
  #countBeforeNextPage = 0;

  /** Made by `MvccStore.newRangeScan`. */
  constructor(revisions: Revisions, index: KeyIndex, backend: Backend) {
    this.#revisions = revisions;
    this.#index = index;
    this.#backend = backend;
    this.#cursor = new KeyIndexCursor(index);
  }

  /** The revision that is read. */
  get revision(): number {
    return this.#revision;
  }
  /** Keys in the range at that revision; right when done, and only if `count` or `countOnly` was asked or no limit was set. */
  get count(): number {
    return this.#count;
  }
  /** Records given to the sink so far. */
  get returned(): number {
    return this.#returned;
  }
  /** All records are given: what is left is counted. */
  get isCounting(): boolean {
    return this.#phase === Phase.Count;
  }
  /** Keys that the last `next` has looked at. */
  get visited(): number {
    return this.#cursor.visited - this.#visitedBefore;
  }
  /** True when records beyond the limit exist; right when done. */
  get more(): boolean {
    return this.#bounds === null ? this.#count > this.#returned && this.#limit !== 0 : this.#hasMore;
  }

  /** Pins the revision. Anything but Ok: nothing to read, and `next` must not be called. */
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

  /** Reads one slice; true when the range is done. */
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

  /** Gives records to the sink; returns how many keys may still be looked at in this slice. */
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

  /** As `#nextRecords`, but tells where the records are. */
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

  /** Whether the record that the cursor stands on is to be given. */
  get #isWithinBounds(): boolean {
    return this.#bounds === null || isWithin(this.#bounds, this.#cursor.modMain, this.#cursor.createMain);
  }

  /** Returns how many keys may still be looked at in this slice. Without bounds the count tells. */
  #lookForMore(keysMax: number): number {
    if (this.#bounds === null) {
      // An open transaction may still change what lives at its revision.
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

  /** Counts what lies beyond the limit, or only looks whether anything does. */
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
