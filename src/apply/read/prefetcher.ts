/**
 * Keeps gets from blocking the apply thread on disk reads, which would run serially and delay all other work. Once a
 * read has caused a major page fault, native threads prefetch the records of later gets into the page cache, several at
 * a time. Each get is then served normally. Prefetching stops after a run of page cache hits.
 *
 * Limit: at most `prefetchesMax` prefetches are in flight. Further gets are read directly.
 */
import type { RangeFields } from "../../proto/index.js";
import type { Backend } from "../../storage/backend/index.js";
import { RevisionStatus, type MvccStore } from "../../storage/mvcc/index.js";

const prefetchesMax = 4096;
/**
 * Stop prefetching after this many consecutive page cache hits. A prefetch costs the apply thread about an eighth of a
 * read from a fast disk.
 */
const hitsMax = 8;
/**
 * The page fault counter is checked only after reads slower than this. No disk is faster, and few cached reads are
 * slower.
 */
export const diskMsMin = 0.02;

export interface PrefetcherOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  /** Returns the number of major page faults on this thread. If omitted, nothing is prefetched. */
  readonly majorPageFaults?: (() => number) | undefined;
}

export class Prefetcher {
  readonly #options: PrefetcherOptions;
  #majorPageFaults: number;
  /** Number of consecutive prefetches that hit the page cache. */
  #hits = hitsMax;
  #pending = 0;

  constructor(options: PrefetcherOptions) {
    this.#options = options;
    this.#majorPageFaults = options.majorPageFaults?.() ?? 0;
  }

  get pending(): number {
    return this.#pending;
  }
  /** Whether records are likely to miss the page cache, and another prefetch may start. */
  get shouldPrefetch(): boolean {
    return this.#hits < hitsMax && this.#pending < prefetchesMax;
  }

  /**
   * Returns true, and turns prefetching on, if this thread had a major page fault since the last check. Call after a
   * read that took longer than `diskMsMin`.
   */
  detectPageFault(): boolean {
    const before = this.#majorPageFaults;
    this.#majorPageFaults = this.#options.majorPageFaults?.() ?? 0;
    if (this.#majorPageFaults === before) return false;
    this.#hits = 0;
    return true;
  }

  /**
   * Starts prefetching the record of a single-key Range from disk. Returns false if the request is any other kind of
   * range, or its record is not in the database file.
   */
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
