/**
 * Rejects writes that would add to the key index once it has used up its share of the memory limit. The index cannot be
 * paged out, and a member that is killed for its size would be killed again at every start.
 *
 * No alarm is raised: writes resume as soon as a compaction has freed enough of the index.
 *
 * Thread: main.
 */
import { requestCost, type ApplyProgress } from "../../apply/index.js";
import type { Logger } from "../../platform/base/index.js";

/**
 * The limit is this much higher while the store is compacted at its current revision. Keys that were deleted at that
 * revision stay in the index until a compaction at a later one, and only a write can create that revision.
 */
const compactedFactor = 1.5;

interface KeyIndexGuardOptions {
  readonly progress: Readonly<Pick<ApplyProgress, "keyIndexBytes" | "revision" | "compactRevision">>;
  readonly bytesMax: number;
  readonly logger: Logger;
}

export class KeyIndexGuard {
  readonly #options: KeyIndexGuardOptions;
  #isFull = false;

  constructor(options: KeyIndexGuardOptions) {
    this.#options = options;
  }

  /**
   * Returns whether a request must be rejected. `field` is its field in InternalRaftRequest, and `bytes[start, end)` is
   * its message, which must be well formed.
   */
  rejects(field: number, bytes: Uint8Array, start: number, end: number): boolean {
    const { progress, bytesMax, logger } = this.#options;
    const factor = progress.compactRevision === progress.revision ? compactedFactor : 1;
    const isFull = progress.keyIndexBytes >= factor * bytesMax;
    if (isFull !== this.#isFull) {
      this.#isFull = isFull;
      const fields = { "key-index-bytes": progress.keyIndexBytes, "max-key-index-bytes": bytesMax };
      if (isFull) logger.warn("key index is too large for the memory limit; rejecting writes", fields);
      else logger.info("key index fits the memory limit again; accepting writes", fields);
    }
    return isFull && requestCost(field, bytes, start, end) > 0;
  }
}
