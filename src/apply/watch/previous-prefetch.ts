/**
 * Loads the previous values that the next time slices of a catch-up pass will send. The records of the history are read
 * in order, with readahead, but their previous values are scattered, and each could cause a page fault.
 *
 * It stops once it has reached the current revision, because a pass that waited for each new write would never end.
 * The previous values of later writes are loaded before those are applied.
 */
import type { Backend, RecordVisitor, ScanLimits, ScanPosition } from "../../storage/backend/index.js";
import { KeyValueReader, RevisionStatus, type MvccStore } from "../../storage/mvcc/index.js";
import type { Prefetcher } from "../read/prefetcher.js";
import type { RangeIndex } from "./range-index.js";
import type { WatcherTable } from "./watcher-table.js";

/**
 * The limits of a time slice. Looking ahead counts every watcher that matches a record as a delivery, and applies
 * `bytes` to the previous values too, which can be far larger than the records.
 */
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

/** Maximum number of time slices of history for which previous values are requested in advance. */
const slicesAheadMax = 16;

/** A time slice of history whose previous values have been requested. */
interface RequestedSlice {
  /** The position after its last record. */
  readonly end: ScanPosition;
  readonly records: ScanPosition[];
  isLoaded: boolean;
}

export class PreviousPrefetch {
  readonly #dependencies: PreviousPrefetchDependencies;
  readonly #kv = new KeyValueReader();
  /** Consecutive slices that the pass has yet to read. */
  readonly #slices: RequestedSlice[] = [];
  #hasReachedEnd = false;

  constructor(dependencies: PreviousPrefetchDependencies) {
    this.#dependencies = dependencies;
  }

  /** Whether `prepare` can do nothing until the apply loop is woken. */
  get isLoading(): boolean {
    const slices = this.#slices;
    return slices[0]?.isLoaded === false && (slices.length === slicesAheadMax || this.#hasReachedEnd);
  }

  /**
   * Returns how much of the history from `position` on may be read now for the watchers in `index`. While the previous
   * values are loading, it returns null, and each call requests those of one more time slice.
   */
  prepare(index: RangeIndex, position: ScanPosition, limits: SliceLimits): ScanLimits | null {
    const { prefetcher } = this.#dependencies;
    const slices = this.#slices;
    const distanceTo = ({ main, sub }: ScanPosition): number => main - position.main || sub - position.sub;
    while (slices.length > 0 && distanceTo(slices[0]!.end) <= 0) slices.shift();
    if (slices.length === 0) {
      if (this.#hasReachedEnd) return limits;
      prefetcher.detectPageFault();
      if (!prefetcher.shouldPrefetch) return limits;
    }
    if (slices[0]?.isLoaded !== true && !this.isLoading) this.#request(index, slices.at(-1)?.end ?? position, limits);
    const { isLoaded, records } = slices[0]!;
    if (!isLoaded) return null;
    // A read that has ended with a response leaves part of its slice.
    const unread = records.filter((record) => distanceTo(record) >= 0);
    return { records: Math.max(1, unread.length), bytes: limits.bytes };
  }

  /** Starts to load the previous values that are wanted for one time slice of records. */
  #request(index: RangeIndex, from: ScanPosition, limits: SliceLimits): void {
    const { backend, prefetcher, store, wake, watchers } = this.#dependencies;
    const kv = this.#kv;
    const revisions: number[] = [];
    const slice: RequestedSlice = { end: { ...from }, records: [], isLoaded: false };
    let [matches, previousBytes] = [0, 0];
    const visitor: RecordVisitor = {
      get hasEnough() {
        return matches >= limits.deliveries || previousBytes >= limits.bytes;
      },
      visit(main, sub, isDelete, bytes, start, end) {
        slice.records.push({ main, sub });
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
        if (!store.findKey(bytes, kv.keyStart, kv.keyEnd, main - 1)) return;
        revisions.push(store.foundModRevision, store.foundModSub);
        previousBytes += store.foundBytesMax(kv.keyEnd - kv.keyStart);
      },
    };
    backend.scanRecords(slice.end, limits, visitor);
    this.#hasReachedEnd = !backend.scanRecords({ ...slice.end }, { records: 1, bytes: 1 }, { visit: () => {} });
    this.#slices.push(slice);
    const loaded = (): void => {
      slice.isLoaded = true;
      wake();
    };
    if (!prefetcher.beginRecords(revisions, loaded)) slice.isLoaded = true;
  }
}
