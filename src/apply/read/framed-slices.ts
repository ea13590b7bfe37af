/**
 * The slices of one message of a RangeStream that native threads read, several at a time, and that are taken in order.
 *
 *   while (mayName) name(scan, …) … wake … while (isReady) take(…); clear() gives up the rest
 *
 * Bound: `slicesMax` slices are read or wait to be taken, those that were given up included.
 */
import { newFramedRecords, type FramedRecords, type ReplyBatchWriter } from "../../platform/native/index.js";
import type { RangeScan } from "../../storage/mvcc/index.js";
import { SliceRefs, type SliceRefsOptions } from "./slice-refs.js";

const slicesMax = 4;

export interface FramedSlicesOptions extends SliceRefsOptions {
  /** A turn has something to do. */
  readonly wake: () => void;
}

interface Slice {
  readonly framed: FramedRecords;
  readonly requested: number;
  /** Records that were read; null: a thread is at it. */
  read: number | null;
}

/** What a slice has added to a message. */
interface WrittenSlice {
  readonly records: number;
  /** Where its last record begins and ends. */
  readonly lastStart: number;
  readonly end: number;
  /** Records were left out: the later slices do not follow on it. */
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
  /** The next one can be taken. */
  get isReady(): boolean {
    return !this.isEmpty && this.#slices[0]!.read !== null;
  }

  /** Has the scan's next records read, none begun beyond `bytesMax`; true when it is done. */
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

  /** Writes the next slice's records from `at` on. */
  writeNext(writer: ReplyBatchWriter, at: number): WrittenSlice {
    const { framed, requested, read } = this.#slices.shift()!;
    const end = at + framed.length();
    writer.ensure(end);
    const lastStart = at + framed.take(writer.bytes.subarray(at, end));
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
