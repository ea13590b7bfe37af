/**
 * Writes the ranges of one response into a reply batch. This is where it is decided how a range is fetched: a short one
 * is read on this thread and written in place, and any other leaves a gap, which `LongReads` fills.
 *
 *   begin → for each range: find(plan) → step, until true unless the range may be found later → write
 */
import type { ReplyBatchWriter } from "../../platform/native/index.js";
import type { MvccStore, SliceLimits } from "../../storage/mvcc/index.js";
import { writeDelimited } from "../requests/response.js";
import type { Slice } from "../requests/slice.js";
import { countBytesMax, RangeFinder } from "./range-finder.js";
import type { RangePlan } from "./range-plan.js";
import { SplicedResponse } from "./spliced-response.js";

export class ResponseWriter {
  readonly batch: ReplyBatchWriter;
  /** The gaps of the response. */
  response = new SplicedResponse();
  /** Finds the current range. */
  finder: RangeFinder;
  readonly #store: MvccStore;
  /** Number and size of the records that may still be written in place. */
  #keysLeft = 0;
  #bytesLeft = 0;
  #isEmpty = true;

  constructor(store: MvccStore, batch: ReplyBatchWriter) {
    this.#store = store;
    this.batch = batch;
    this.finder = new RangeFinder(store);
  }

  /** A lower bound of the size of the ranges that are not in the batch, including the current one. */
  get pendingBytes(): number {
    return this.response.gapBytes + this.finder.bytes;
  }

  /** Starts a response, of which about one time slice of records is written in place. */
  begin(limits: SliceLimits): void {
    this.response = this.response.renewed();
    this.finder.clear();
    this.#keysLeft = limits.keys;
    this.#bytesLeft = limits.bytes;
    this.#isEmpty = true;
  }

  find(plan: RangePlan): void {
    this.finder.start(plan);
  }

  /** Returns true when the records of the current range have been found. */
  step(slice: Slice): boolean {
    return this.finder.step(slice);
  }

  /** Whether `write` would leave no gap. A response's only record is always written in place. */
  get isShort(): boolean {
    const { isDone, length, bytes } = this.finder;
    return isDone && ((length <= this.#keysLeft && bytes <= this.#bytesLeft) || (length <= 1 && this.#isEmpty));
  }

  /** Writes the current range, or a gap for it, at offset `at`. Returns the new end of the response. */
  write(at: number, slice: Slice): number {
    const { finder, batch } = this;
    if (!this.isShort && (finder.length > 0 || !finder.isDone)) {
      this.response.addGap(at, finder);
      this.finder = new RangeFinder(this.#store);
      return at;
    }
    for (let row = 0; row < finder.length; row++) {
      const { bytes, start, end } = finder.read(row, slice);
      at = writeDelimited(batch, at, finder.tag, bytes, start, end);
    }
    this.#keysLeft -= finder.length;
    this.#bytesLeft -= finder.bytes;
    this.#isEmpty &&= finder.length === 0;
    this.response.keys += finder.hasCount ? finder.count : 0;
    batch.ensure(at + countBytesMax);
    at = finder.writeCount(batch.bytes, at);
    finder.clear();
    return at;
  }

  /** Takes the response at `[start, end)` out of the batch's open record, and abandons that record. */
  detach(start: number, end: number): SplicedResponse {
    const { response } = this;
    response.detach(this.batch, start, end);
    this.response = new SplicedResponse();
    return response;
  }
}
