/**
 * Rejects writes that would add to the key index once it has used up its share of the memory limit. The index cannot be
 * paged out, and a member that is killed for its size would be killed again at every start.
 *
 * No alarm is raised: writes resume as soon as a compaction has freed enough of the index.
 *
 * Thread: main.
 */
import { isKeyIndexFull, requestCost, type ApplyProgress } from "../../apply/index.js";
import type { Logger } from "../../platform/base/index.js";

interface KeyIndexGuardOptions {
  readonly progress: Readonly<Pick<ApplyProgress, "keyIndexBytes" | "revision" | "compactRevision">>;
  readonly bytesMax: number;
  readonly logger: Logger;
}

export class KeyIndexGuard {
  readonly #options: KeyIndexGuardOptions;
  #wasFull = false;

  constructor(options: KeyIndexGuardOptions) {
    this.#options = options;
  }

  get bytes(): number {
    return this.#options.progress.keyIndexBytes;
  }
  get bytesMax(): number {
    return this.#options.bytesMax;
  }
  get isFull(): boolean {
    const { progress, bytesMax } = this.#options;
    return isKeyIndexFull(progress.keyIndexBytes, bytesMax, progress.compactRevision === progress.revision);
  }

  /**
   * Returns whether a request must be rejected. `field` is its field in InternalRaftRequest, and `bytes[start, end)` is
   * its message, which must be well formed.
   */
  rejects(field: number, bytes: Uint8Array, start: number, end: number): boolean {
    const { progress, bytesMax, logger } = this.#options;
    const { isFull } = this;
    if (isFull !== this.#wasFull) {
      this.#wasFull = isFull;
      const fields = { "key-index-bytes": progress.keyIndexBytes, "max-key-index-bytes": bytesMax };
      if (isFull) logger.warn("key index is too large for the memory limit; rejecting writes", fields);
      else logger.info("key index fits the memory limit again; accepting writes", fields);
    }
    return isFull && requestCost(field, bytes, start, end) > 0;
  }
}
