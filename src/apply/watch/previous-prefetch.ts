/**
 * Loads the previous values that the next time slice of a catch-up pass will send. The records of the history are read
 * in order, with readahead, but their previous values are scattered, and each could cause a page fault.
 */
import type { Backend, RecordVisitor, ScanLimits, ScanPosition } from "../../storage/backend/index.js";
import { KeyValueReader, RevisionStatus, type MvccStore } from "../../storage/mvcc/index.js";
import type { Prefetcher } from "../read/prefetcher.js";
import type { RangeIndex } from "./range-index.js";
import type { WatcherTable } from "./watcher-table.js";

/** The limits of a time slice. Looking ahead counts every watcher that matches a record as a delivery. */
interface SliceLimits extends ScanLimits {
  readonly deliveries: number;
}

export interface PreviousPrefetchDependencies {
  readonly watchers: WatcherTable;
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly prefetcher: Prefetcher;
  /** Schedules an iteration of the apply loop. */
  readonly wake: () => void;
}

export class PreviousPrefetch {
  readonly #dependencies: PreviousPrefetchDependencies;
  readonly #kv = new KeyValueReader();
  /** The position of the first record whose previous value has not been requested. */
  #requested: ScanPosition = { main: 0, sub: 0 };
  #state: "idle" | "loading" | "loaded" = "idle";

  constructor(dependencies: PreviousPrefetchDependencies) {
    this.#dependencies = dependencies;
  }

  get isLoading(): boolean {
    return this.#state === "loading";
  }

  /**
   * Returns true if the records from `position` on may be read now for the watchers in `index`. Otherwise the apply loop is
   * woken when they may.
   */
  prepare(index: RangeIndex, position: ScanPosition, limits: SliceLimits): boolean {
    const { prefetcher, wake } = this.#dependencies;
    if (this.#state === "loaded") this.#state = "idle";
    else if (this.#state === "idle") {
      prefetcher.detectPageFault();
      if (!prefetcher.shouldPrefetch) return true;
      const isStarted = prefetcher.beginRecords(this.#previousRevisions(index, position, limits), () => {
        this.#state = "loaded";
        wake();
      });
      if (isStarted) this.#state = "loading";
    }
    return !this.isLoading;
  }

  /** Returns the main and sub revision of each previous value that is wanted and has not been requested before. */
  #previousRevisions(index: RangeIndex, position: ScanPosition, limits: SliceLimits): number[] {
    const { backend, store, watchers } = this.#dependencies;
    const [kv, requested] = [this.#kv, this.#requested];
    const revisions: number[] = [];
    let matches = 0;
    const visitor: RecordVisitor = {
      get hasEnough() {
        return matches >= limits.deliveries;
      },
      visit(main, sub, isDelete, bytes, start, end) {
        if (main < requested.main || (main === requested.main && sub < requested.sub)) return;
        kv.read(bytes, start, end);
        let isWanted = false;
        index.match(bytes, kv.keyStart, kv.keyEnd, {
          matched(watcher) {
            matches++;
            isWanted ||=
              watchers.prevKv(watcher) && watchers.wants(watcher, isDelete) && main >= watchers.minRevision(watcher);
          },
        });
        if (!isWanted || store.checkRevision(main - 1) !== RevisionStatus.Ok) return;
        if (store.findKey(bytes, kv.keyStart, kv.keyEnd, main - 1))
          revisions.push(store.foundModRevision, store.foundModSub);
      },
    };
    this.#requested = { ...position };
    backend.scanRecords(this.#requested, limits, visitor);
    return revisions;
  }
}
