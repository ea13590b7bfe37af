/**
 * A ring buffer of the most recent key creations and deletions. Together with the current live key counts, it gives the
 * count of a range at a recent revision.
 *
 * Invariant: it holds all creations and deletions after revision `#since`. Their keys stay in the index as long as they
 * can be queried, because a compaction only removes keys that have not changed above its revision, and no reads happen
 * below it.
 */

/**
 * Number of key creations and deletions that the ring buffer holds. Counting a range scans all of them in about 0.2 ms.
 */
const changesMax = 8192;

export class LivenessLog {
  /** Revision of the newest change that is no longer in the buffer. */
  #since: number;
  #total = 0;
  readonly #revisions = new Float64Array(changesMax);
  readonly #records = new Uint32Array(changesMax);
  readonly #isCreation = new Uint8Array(changesMax);
  /** Number of changes visited by the last `growthSince`. */
  visited = 0;

  constructor(since = 0) {
    this.#since = since;
  }

  /** Records that a key was created or deleted. Revisions must not decrease from call to call. */
  add(record: number, revision: number, isCreation: boolean): void {
    const at = this.#total % changesMax;
    if (this.#total++ >= changesMax) this.#since = this.#revisions[at]!;
    this.#revisions[at] = revision;
    this.#records[at] = record;
    this.#isCreation[at] = isCreation ? 1 : 0;
  }

  /**
   * Returns the net increase in live keys since `revision`, counting only the keys for which `matches` is true. Returns
   * NaN if the buffer does not reach back that far.
   */
  growthSince(revision: number, matches: (record: number) => boolean): number {
    this.visited = 0;
    if (revision < this.#since) return Number.NaN;
    let growth = 0;
    for (; this.visited < Math.min(this.#total, changesMax); this.visited++) {
      const at = (this.#total - 1 - this.visited) % changesMax;
      if (this.#revisions[at]! <= revision) break;
      if (matches(this.#records[at]!)) growth += this.#isCreation[at] === 1 ? 1 : -1;
    }
    return growth;
  }
}
