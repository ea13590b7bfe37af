/**
 * Keeps gets from waiting for the disk on apply's thread, one after another and with all else behind them. Once a read
 * has waited for a page, native threads fetch the records of further gets into the system's cache, several at a time, and
 * each get is then answered as ever. That ends when the cache has had some in a row.
 *
 * Bound: `fetchesMax` are under way; a get beyond them is read at once.
 */
import type { RangeFields } from "../../proto/index.js";
import type { Backend } from "../../storage/backend/index.js";
import { RevisionStatus, type MvccStore } from "../../storage/mvcc/index.js";

const prefetchesMax = 4096;
/** A fetch costs apply about so many times less than the wait for a quick disk. */
const hitsMax = 8;
/** No disk answers sooner, and few reads from the cache take longer: only of those the system is asked. */
export const diskMsMin = 0.02;

export interface PrefetcherOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  /** How often this thread has waited for a page of a mapped file; without it nothing is fetched. */
  readonly majorPageFaults?: (() => number) | undefined;
}

export class Prefetcher {
  readonly #options: PrefetcherOptions;
  #majorPageFaults: number;
  /** Fetches in a row whose records the cache has had. */
  #hits = hitsMax;
  #pending = 0;

  constructor(options: PrefetcherOptions) {
    this.#options = options;
    this.#majorPageFaults = options.majorPageFaults?.() ?? 0;
  }

  get pending(): number {
    return this.#pending;
  }
  /** Records are likely to be on the disk alone. */
  get shouldPrefetch(): boolean {
    return this.#hits < hitsMax && this.#pending < prefetchesMax;
  }

  /** Whether this thread has waited for the disk since it was last asked: after a read of more than `diskMsMin`. */
  detectPageFault(): boolean {
    const before = this.#majorPageFaults;
    this.#majorPageFaults = this.#options.majorPageFaults?.() ?? 0;
    if (this.#majorPageFaults === before) return false;
    this.#hits = 0;
    return true;
  }

  /** Has the record of a get fetched; false: it is no get, or has no record on the disk. */
  begin(range: RangeFields, onFetched: () => void): boolean {
    const { store, backend } = this.#options;
    const { bytes, keyStart, keyEnd, revision } = range;
    if (!range.singleKey || range.countOnly || range.keysOnly) return false;
    if (store.checkRevision(revision) !== RevisionStatus.Ok) return false;
    if (!store.findKey(bytes, keyStart, keyEnd, revision)) return false;
    const isStarted = backend.prefetchRecord?.(store.foundModRevision, store.foundModSub, (hasWaited) => {
      this.#pending--;
      this.#hits = hasWaited ? 0 : this.#hits + 1;
      onFetched();
    });
    if (isStarted !== true) return false;
    this.#pending++;
    return true;
  }
}
