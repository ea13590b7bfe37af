/**
 * One slice of a long range, named for the native threads that read it: a record that is in the pinned file by its
 * revision, any other as a copy.
 *
 *   records.clear() → name → give (to a thread), or drop; all in one turn
 */
import { noRecords, RecordList, type ReadReport, type RecordState } from "../../platform/native/index.js";
import { emptyRecordView, StoreDamagedError, type Backend, type RecordPin } from "../../storage/backend/index.js";
import type { MvccStore, RangeScan, RangeSink, SliceLimits } from "../../storage/mvcc/index.js";

/** Fewer records are read by apply itself in the time that a thread takes to begin. */
const recordsMin = 100;
/** About 0.5 ms, and what may have to be copied. */
const slice: SliceLimits = { keys: 1024, bytes: 512 << 10 };
/** Keys that are only counted. */
const countSlice: SliceLimits = { keys: 32 * slice.keys, bytes: slice.bytes };

export interface NamedSliceOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  /** A record is damaged. */
  readonly fatal: (error: unknown) => void;
}

/** Whether so many records are better read by the threads. */
export const isForThreads = (records: number, { reads }: Backend): boolean =>
  records >= recordsMin && reads !== undefined;

export class NamedSlice implements RangeSink {
  readonly records = new RecordList();
  readonly #options: NamedSliceOptions;
  readonly #view = emptyRecordView();
  #pin: RecordPin | undefined;

  constructor(options: NamedSliceOptions) {
    this.#options = options;
  }

  /** Adds the scan's next records to `records`; true when it is done. */
  name(scan: RangeScan): boolean {
    this.#pin = this.#options.backend.pinRecords!();
    return scan.next(this, scan.isGiven ? countSlice : slice);
  }

  /** `read` begins the thread's work, and `onRead` gets its result. The file stays pinned until then. */
  give(
    read: (state: RecordState, onEnd: (report: ReadReport) => void) => void,
    onRead: (result: number) => void,
  ): void {
    const pin = this.#pin;
    read(pin?.state ?? noRecords, ({ result, damagedMain, damagedSub }) => {
      pin?.release();
      if (damagedMain > 0) this.#options.fatal(this.#damage(damagedMain, damagedSub));
      else onRead(result);
    });
  }

  /** There is nothing to read. */
  drop(): void {
    this.#pin?.release();
  }

  /** Takes the next records of the scan. */
  named(mains: Float64Array, subs: Uint32Array, count: number): number {
    const endMain = this.#pin?.endMain ?? 0;
    let copied = 0;
    for (let i = 0; i < count; i++) {
      if (mains[i]! < endMain) this.records.named(mains[i]!, subs[i]!);
      else copied += this.#copy(mains[i]!, subs[i]!);
    }
    return copied;
  }

  /** Is not called: `named` is. */
  record(): void {}

  /** Of a record that is not in the file, or in none that can be read now. */
  #copy(main: number, sub: number): number {
    const view = this.#view;
    this.#options.store.readNamed(main, sub, view);
    this.records.record(view.bytes, view.start, view.end);
    return view.end - view.start;
  }

  /** A thread could not read a record: it is read as ever, so that the error is the usual one. */
  #damage(main: number, sub: number): unknown {
    try {
      this.#options.store.readNamed(main, sub, this.#view);
      return new StoreDamagedError(`backend: revision ${main}.${sub} was corrupt when it was read from the file`);
    } catch (error) {
      return error;
    }
  }
}
