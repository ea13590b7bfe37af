/**
 * The queue of write segments in memory: those that LMDB is writing, those that are waiting, and the one being filled.
 * Records can be read from all of them. The queue does not call LMDB.
 */
import { assert } from "../../platform/base/index.js";
import type { RecordView, RecordVisitor, ScanLimits, ScanPosition } from "./backend.js";
import type { BlockPool } from "./blocks.js";
import { WriteSegment } from "./write-segment.js";

export class SegmentQueue {
  readonly #pool: BlockPool;
  /** Oldest first. The last one is being filled if `#filling` is true. */
  #segments: WriteSegment[] = [];
  #filling = false;
  /** Number of the first segment. Numbers start at 1 and are never reused. */
  #firstNumber = 1;
  /**
   * Never read. If a garbage collection finds no segment alive, as it usually does at low load, V8 discards the class's
   * hidden class and with it the optimized code of every put.
   */
  lastReleased: WriteSegment | undefined;

  constructor(pool: BlockPool) {
    this.#pool = pool;
  }

  /** Returns the segment being filled, and starts one if necessary. */
  current(): WriteSegment {
    if (this.#filling) return this.#segments[this.#segments.length - 1]!;
    const segment = new WriteSegment(this.#pool);
    this.#segments.push(segment);
    this.#filling = true;
    return segment;
  }

  get isFilling(): boolean {
    return this.#filling;
  }

  /** Number of the segment that `current` returns. */
  get currentNumber(): number {
    return this.#firstNumber + this.#segments.length - (this.#filling ? 1 : 0);
  }

  /** Ends the segment being filled. */
  end(): void {
    assert(this.#filling, "backend: no segment is being filled");
    this.#segments[this.#segments.length - 1]!.end();
    this.#filling = false;
  }

  /** Number of ended segments. */
  get endedCount(): number {
    return this.#segments.length - (this.#filling ? 1 : 0);
  }

  at(i: number): WriteSegment {
    return this.#segments[i]!;
  }

  /** Drops the oldest `count` segments; returns the number of the last one. */
  release(count: number): number {
    for (let i = 0; i < count; i++) this.#segments[i]!.release();
    this.lastReleased = this.#segments[count - 1] ?? this.lastReleased;
    this.#segments = this.#segments.slice(count);
    this.#firstNumber += count;
    return this.#firstNumber - 1;
  }

  /** Drops all segments and returns the number of the last one. LMDB must not be writing any of them. */
  drop(): number {
    this.#filling = false;
    return this.release(this.#segments.length);
  }

  /** Bytes of memory held by all segments. */
  get bytes(): number {
    let sum = 0;
    for (let i = 0; i < this.#segments.length; i++) sum += this.#segments[i]!.bytes;
    return sum;
  }

  /** Main revision of the oldest record in memory; Infinity when there is none. */
  get firstMain(): number {
    for (let i = 0; i < this.#segments.length; i++) {
      const first = this.#segments[i]!.firstMain;
      if (first !== 0) return first;
    }
    return Infinity;
  }

  /** Points `into` at a record in memory. Returns false if no segment contains it. */
  readRecord(main: number, sub: number, tombstone: boolean, into: RecordView): boolean {
    for (let i = this.#segments.length - 1; i >= 0; i--) {
      const segment = this.#segments[i]!;
      const record = segment.find(main, sub);
      if (record === -1) continue;
      if (segment.isTombstone(record) !== tombstone) return false;
      segment.viewRecord(record, into);
      return true;
    }
    return false;
  }

  readonly #view: RecordView = { bytes: new Uint8Array(0), start: 0, end: 0 };

  /** Like `Backend.scanRecords`, but only over the records in memory. */
  scan(position: ScanPosition, limits: ScanLimits, visitor: RecordVisitor): boolean {
    let records = 0;
    let bytes = 0;
    for (let i = 0; i < this.#segments.length; i++) {
      const segment = this.#segments[i]!;
      for (let r = segment.firstFrom(position.main, position.sub); r < segment.recordCount; r++) {
        if (records === limits.records || bytes >= limits.bytes) return true;
        segment.viewRecord(r, this.#view);
        const main = segment.mainOf(r, position.main);
        const sub = r - segment.firstRecordOf(main);
        const { start, end } = this.#view;
        visitor.visit(main, sub, segment.isTombstone(r), this.#view.bytes, start, end);
        position.main = main;
        position.sub = sub + 1;
        records++;
        bytes += end - start;
        if (visitor.hasEnough === true) return true;
      }
    }
    return records > 0;
  }
}
