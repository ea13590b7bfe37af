/**
 * The entries that have left memory, but that a leader can still read from its WAL. Only their terms are known here.
 *
 * Invariant: if `releasedIndex` is below the `prevIndex` of the entries in memory, the runs cover both and all indexes
 * between them. Otherwise there are no runs.
 */
import { unknownTerm, type EntryDeque } from "./entry-deque.js";

/** Consecutive entries of one term. */
interface Run {
  readonly term: number;
  lastIndex: number;
}

export class WalPrefix {
  readonly #runs: Run[] = [];
  #releasedIndex: number;

  constructor(releasedIndex: number) {
    this.#releasedIndex = releasedIndex;
  }

  /** The WAL can be read only after this index. */
  get releasedIndex(): number {
    return this.#releasedIndex;
  }

  /** Records the entries up to `index`, which are about to leave memory. */
  extend(entries: EntryDeque, index: number): void {
    for (let first = entries.prevIndex; first <= index; first = this.#runs.at(-1)!.lastIndex + 1) {
      const term = entries.termAt(first);
      const lastIndex = entries.lastIndexWithTermAtMost(term, index);
      const run = this.#runs.at(-1);
      if (run?.term === term) run.lastIndex = lastIndex;
      else this.#runs.push({ term, lastIndex });
    }
  }

  /** Gives up the entries up to `index`. */
  release(index: number): void {
    if (index > this.#releasedIndex) this.#releasedIndex = index;
    const runs = this.#runs;
    while (runs.length > 0 && runs[0]!.lastIndex < this.#releasedIndex) runs.shift();
    if (runs.at(-1)?.lastIndex === this.#releasedIndex) runs.length = 0;
  }

  /** Returns the run of an entry from `releasedIndex` on. */
  runAt(index: number): Readonly<Run> | undefined {
    return index < this.#releasedIndex ? undefined : this.#runs.find(({ lastIndex }) => lastIndex >= index);
  }

  termAt(index: number): number {
    return this.runAt(index)?.term ?? unknownTerm;
  }

  /** Returns the last entry whose term is at most `termMax`, or an upper bound on it below `releasedIndex`. */
  lastIndexWithTermAtMost(termMax: number): number {
    return this.#runs.findLast(({ term }) => term <= termMax)?.lastIndex ?? this.#releasedIndex - 1;
  }
}
