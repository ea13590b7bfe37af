/**
 * The work budget of a long request for one turn. Steps use a slice as their limits and subtract the work that they do.
 */
import type { SliceLimits } from "../../storage/mvcc/index.js";

/** Budget of a long write: about 1–2 ms. */
export const writeSlice: SliceLimits = { keys: 512, bytes: 256 << 10 };

export class Slice implements SliceLimits {
  /** Number of keys that may still be examined, and of bytes that may still be written. */
  keys = 0;
  bytes = 0;

  /** Refills the budget for a new turn. */
  reset(limits: SliceLimits): void {
    this.keys = limits.keys;
    this.bytes = limits.bytes;
  }

  get isUsedUp(): boolean {
    return this.keys <= 0 || this.bytes <= 0;
  }
}
