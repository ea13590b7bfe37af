/**
 * Collects one slice (a run of consecutive records) of a large range for the native reader threads. The current state
 * of the database file is pinned while they read. A record in that state is referenced by its revision. Any other
 * record is copied.
 *
 *   records.clear() → collect → dispatch (to a thread) or drop; all within one iteration of the apply loop
 */
import { noRecords, RecordList, type ReadReport, type RecordSnapshot } from "../../platform/native/index.js";
import { emptyRecordView, StoreCorruptError, type Backend, type RecordPin } from "../../storage/backend/index.js";
import type { MvccStore, RangeScan, RangeSink, SliceLimits } from "../../storage/mvcc/index.js";

/**
 * Minimum number of records for using a reader thread. The apply thread reads fewer in the time that a thread takes to
 * start.
 */
const recordsMin = 100;
/**
 * Limits on the records collected in one time slice: about 0.5 ms of work. The byte limit bounds the records that have
 * to be copied.
 */
const slice: SliceLimits = { keys: 1024, bytes: 512 << 10 };
/** Higher limits per time slice, for keys that are only counted. */
const countSlice: SliceLimits = { keys: 32 * slice.keys, bytes: slice.bytes };

export interface SliceRefsOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  /** Called when a record is corrupt. */
  readonly fatal: (error: unknown) => void;
}

/** Returns true if reader threads are available and worthwhile for this many records. */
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

  /** Pins the current state of the file. Returns the lowest main revision that it may lack. */
  pin(): number {
    this.#pin = this.#options.backend.pinRecords!();
    return this.#pin?.endMain ?? 0;
  }

  /** Adds the scan's next records to `records`. Returns true when the scan is done. */
  collect(scan: RangeScan): boolean {
    this.pin();
    return scan.next(this, scan.isCounting ? countSlice : slice);
  }

  /**
   * Calls `read` to start a native reader thread, and passes its result to `onRead`. The database file's state that
   * `collect` pinned stays readable until then.
   */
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

  /** Releases the database file's state that `collect` pinned, when there is nothing to read. */
  drop(): void {
    this.#pin?.release();
  }

  /** Receives the revisions of the scan's next records. Returns the number of bytes copied. */
  recordRefs(mains: Float64Array, subs: Uint32Array, count: number): number {
    const endMain = this.#pin?.endMain ?? 0;
    let copied = 0;
    for (let i = 0; i < count; i++) {
      if (mains[i]! < endMain) this.records.addRef(mains[i]!, subs[i]!);
      else copied += this.#copy(mains[i]!, subs[i]!);
    }
    return copied;
  }

  /** Never called, because this sink receives revisions instead of record bytes. */
  record(): void {}

  /**
   * Copies a record that is not in the pinned state of the database file, or any record if no state could be pinned.
   * Returns its size.
   */
  #copy(main: number, sub: number): number {
    const view = this.#view;
    this.#options.store.readRevision(main, sub, view);
    this.records.addRecord(view.bytes, view.start, view.end);
    return view.end - view.start;
  }

  /**
   * Returns the error for a record that a reader thread could not read. Rereads it on the normal path to get the usual
   * error.
   */
  #corruptionError(main: number, sub: number): unknown {
    try {
      this.#options.store.readRevision(main, sub, this.#view);
      return new StoreCorruptError(`backend: revision ${main}.${sub} was corrupt when it was read from the file`);
    } catch (error) {
      return error;
    }
  }
}
