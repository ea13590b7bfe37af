/**
 * One slice of a long range, named for the native threads that read it: a record that is in the pinned file by its
 * revision, any other as a copy.
 *
 *   records.clear() → name → give (to a thread), or drop; all in one turn
 */
import { noRecords, RecordList, type ReadReport, type RecordSnapshot } from "../../platform/native/index.js";
import { emptyRecordView, StoreCorruptError, type Backend, type RecordPin } from "../../storage/backend/index.js";
import type { MvccStore, RangeScan, RangeSink, SliceLimits } from "../../storage/mvcc/index.js";

/** Fewer records are read by apply itself in the time that a thread takes to begin. */
const recordsMin = 100;
/** About 0.5 ms, and what may have to be copied. */
const slice: SliceLimits = { keys: 1024, bytes: 512 << 10 };
/** Keys that are only counted. */
const countSlice: SliceLimits = { keys: 32 * slice.keys, bytes: slice.bytes };

export interface SliceRefsOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  /** A record is damaged. */
  readonly fatal: (error: unknown) => void;
}

/** Whether so many records are better read by the threads. */
export const shouldUseReaderThreads = (records: number, { reads }: Backend): boolean =>
  records >= recordsMin && reads !== undefined;

export class SliceRefs implements RangeSink {
  readonly records = new RecordList();
  readonly #options: SliceRefsOptions;
  readonly #view = emptyRecordView();
  #pin: RecordPin | undefined;

  constructor(options: SliceRefsOptions) {
    this.#options = options;
  }

  /** Adds the scan's next records to `records`; true when it is done. */
  collect(scan: RangeScan): boolean {
    this.#pin = this.#options.backend.pinRecords!();
    return scan.next(this, scan.isCounting ? countSlice : slice);
  }

  /** `read` begins the thread's work, and `onRead` gets its result. The file stays pinned until then. */
  dispatch(
    read: (state: RecordSnapshot, onEnd: (report: ReadReport) => void) => void,
    onRead: (result: number) => void,
  ): void {
    const pin = this.#pin;
    read(pin?.state ?? noRecords, ({ result, corruptMain, corruptSub }) => {
      pin?.release();
      if (corruptMain > 0) this.#options.fatal(this.#corruptionError(corruptMain, corruptSub));
      else onRead(result);
    });
  }

  /** There is nothing to read. */
  drop(): void {
    this.#pin?.release();
  }

  /** Takes the next records of the scan. */
  recordRefs(mains: Float64Array, subs: Uint32Array, count: number): number {
    const endMain = this.#pin?.endMain ?? 0;
    let copied = 0;
    for (let i = 0; i < count; i++) {
      if (mains[i]! < endMain) this.records.addRef(mains[i]!, subs[i]!);
      else copied += this.#copy(mains[i]!, subs[i]!);
    }
    return copied;
  }

  /** Is not called: `named` is. */
  record(): void {}

  /** Of a record that is not in the file, or in none that can be read now. */
  #copy(main: number, sub: number): number {
    const view = this.#view;
    this.#options.store.readRevision(main, sub, view);
    this.records.addRecord(view.bytes, view.start, view.end);
    return view.end - view.start;
  }

  /** A thread could not read a record: it is read as ever, so that the error is the usual one. */
  #corruptionError(main: number, sub: number): unknown {
    try {
      this.#options.store.readRevision(main, sub, this.#view);
      return new StoreCorruptError(`backend: revision ${main}.${sub} was corrupt when it was read from the file`);
    } catch (error) {
      return error;
    }
  }
}
