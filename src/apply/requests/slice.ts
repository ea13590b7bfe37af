/**
 * The work budget of one time slice: how much a long request may do in one iteration of the apply loop. Each step of
 * the request uses the budget as its limits and subtracts the work that it does.
 */
import type { SliceLimits } from "../../storage/mvcc/index.js";

/** Work budget for one time slice of a read, a delete, a transaction or a lease revoke: about 1–2 ms. */
export const usualSlice: SliceLimits = { keys: 512, bytes: 256 << 10 };

export class Slice implements SliceLimits {
  /** Number of keys that may still be examined, and of bytes that may still be written. */
  keys = 0;
  bytes = 0;

  /** Refills the work budget for a new time slice. */
  reset(limits: SliceLimits): void {
    this.keys = limits.keys;
    this.bytes = limits.bytes;
  }

  get isUsedUp(): boolean {
    return this.keys <= 0 || this.bytes <= 0;
  }
}

/** Work that yields whenever its `Slice` is used up, and is resumed once that has been refilled. */
export type Sliced<Result> = Generator<void, Result, void>;
