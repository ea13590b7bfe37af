/**
 * Manages the slices (runs of consecutive key-value records) that make up one RangeStream message. Native threads read
 * several slices concurrently, and the results are consumed in order.
 *
 *   while (canDispatch) dispatch(scan, …) … wake … while (isReady) writeNext(…); clear() discards the rest
 *
 * Limit: at most `slicesMax` slices are being read or waiting to be consumed, including discarded ones.
 */
import { newFramedRecords, type FramedRecords, type ReplyBatchWriter } from "../../platform/native/index.js";
import type { RangeScan } from "../../storage/mvcc/index.js";
import { SliceRefs, type SliceRefsOptions } from "./slice-refs.js";

const slicesMax = 4;

export interface FramedSlicesOptions extends SliceRefsOptions {
  /** Schedules an iteration of the apply loop. */
  readonly wake: () => void;
}

interface Slice {
  readonly framed: FramedRecords;
  readonly requested: number;
  /** Number of records read, or null while a thread is still reading. */
  read: number | null;
}

/** Describes the run of key-value records that one `writeNext` added to a RangeStream message. */
interface WrittenSlice {
  readonly records: number;
  /** Start and end offset of the last key-value record that was written. */
  readonly lastStart: number;
  readonly end: number;
  /**
   * True if the reader thread stopped at the byte limit and left records out, so that the records dispatched after
   * these are not contiguous with them.
   */
  readonly isTruncated: boolean;
}

export class FramedSlices {
  readonly #options: FramedSlicesOptions;
  readonly #slice: SliceRefs;
  readonly #idle = Array.from({ length: slicesMax }, newFramedRecords);
  readonly #slices: Slice[] = [];

  constructor(options: FramedSlicesOptions) {
    this.#options = options;
    this.#slice = new SliceRefs(options);
  }

  get canDispatch(): boolean {
    return this.#idle.length > 0;
  }
  get isEmpty(): boolean {
    return this.#slices.length === 0;
  }
  /** Whether a reader thread has finished the next run of records, so that `writeNext` may be called. */
  get isReady(): boolean {
    return !this.isEmpty && this.#slices[0]!.read !== null;
  }

  /**
   * Has a native reader thread read the scan's next records. The thread starts no further record once it has read more
   * than `bytesMax` bytes. Returns true when the scan is done.
   */
  dispatch(scan: RangeScan, bytesMax: number): boolean {
    const { records } = this.#slice;
    const before = scan.returned;
    records.clear();
    const isDone = this.#slice.collect(scan);
    if (records.isEmpty) this.#slice.drop();
    else this.#read({ framed: this.#idle.pop()!, requested: scan.returned - before, read: null }, bytesMax);
    return isDone;
  }

  #read(slice: Slice, bytesMax: number): void {
    const { backend, wake } = this.#options;
    this.#slices.push(slice);
    this.#slice.dispatch(
      (state, onEnd) => backend.reads!.frame(slice.framed, state, this.#slice.records, bytesMax, onEnd),
      (records) => {
        slice.read = records;
        if (!this.#slices.includes(slice)) this.#recycle(slice);
        wake();
      },
    );
  }

  /** Writes the oldest run of records that a reader thread has finished to `writer` at offset `at`. */
  writeNext(writer: ReplyBatchWriter, at: number): WrittenSlice {
    const { framed, requested, read } = this.#slices.shift()!;
    const end = at + framed.length();
    writer.ensure(end);
    const lastStart = at + framed.copyInto(writer.bytes.subarray(at, end));
    this.#idle.push(framed);
    return { records: read!, lastStart, end, isTruncated: read! < requested };
  }

  clear(): void {
    for (const slice of this.#slices.splice(0)) if (slice.read !== null) this.#recycle(slice);
  }

  #recycle({ framed }: Slice): void {
    framed.clear();
    this.#idle.push(framed);
  }
}
