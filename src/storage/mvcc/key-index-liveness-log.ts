/**
 * The lives that have begun or ended last: with them the keys that live now are enough to count those that lived a little
 * earlier.
 * Invariant: all changes above revision `since` are here. Their keys are in the index as long as anybody may ask: a
 * compaction takes away only keys that have not changed above its revision, and below that nothing is read.
 */

/** Looked through by one count, in about 0.2 ms. */
const changesMax = 8192;

export class LivenessLog {
  /** The last change that is not here any more. */
  #since: number;
  #total = 0;
  readonly #revisions = new Float64Array(changesMax);
  readonly #records = new Uint32Array(changesMax);
  readonly #isCreation = new Uint8Array(changesMax);
  /** Changes that the last `growthSince` has looked at. */
  visited = 0;

  constructor(since = 0) {
    this.#since = since;
  }

  /** The key of this record begins to live, or ends, at a revision not below that of the last call. */
  add(record: number, revision: number, isCreation: boolean): void {
    const at = this.#total % changesMax;
    if (this.#total++ >= changesMax) this.#since = this.#revisions[at]!;
    this.#revisions[at] = revision;
    this.#records[at] = record;
    this.#isCreation[at] = isCreation ? 1 : 0;
  }

  /** By how many more keys lived at the newest revision than at this one, among those that `has` says; NaN: not known. */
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
