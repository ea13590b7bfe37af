/**
 * Keeps requests from blocking the apply thread on disk reads, which would run serially and delay all other work. Once
 * the thread has had a major page fault, native threads load the records that later reads and entries need into the page
 * cache, one batch at a time. Each request is then served normally. Prefetching stops after a run of page cache hits.
 *
 * The page cache evicts old pages first, so records that are much newer than all recent misses are not prefetched. A
 * record's age is the number of revisions since it was written.
 *
 * Limit: no prefetch starts while `prefetchesMax` records are in flight. Further records are read directly.
 */
import { EntryType } from "../../platform/base/index.js";
import { OpKind, RaftRequestFields, RequestField } from "../../proto/index.js";
import type { Backend } from "../../storage/backend/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import { noWaiterCallId, type ApplyMessageReader } from "../messages/messages.js";
import { noCall } from "../requests/response.js";
import { RecordsToRead, type PreviousValueWatchers } from "./records-to-read.js";

const prefetchesMax = 4096;
/**
 * Stop prefetching after this many consecutive page cache hits. A prefetch costs the apply thread about an eighth of a
 * read from a fast disk, but a fault delays every request, so even a miss rate of one percent keeps it on.
 */
const hitsMax = 256;
/** Number of prefetched records between two estimates of the age up to which records are cached. */
const windowRecords = 1024;
/**
 * The page fault counter is checked only after reads slower than this. No disk is faster, and few cached reads are
 * slower.
 */
export const diskMsMin = 0.02;

const opKindOfField: Readonly<Record<number, OpKind>> = {
  [RequestField.Put]: OpKind.Put,
  [RequestField.DeleteRange]: OpKind.DeleteRange,
  [RequestField.Txn]: OpKind.Txn,
};

export interface PrefetcherOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly watches: PreviousValueWatchers;
  /** Returns the number of major page faults on this thread. If omitted, nothing is prefetched. */
  readonly majorPageFaults?: (() => number) | undefined;
}

export class Prefetcher {
  readonly #options: PrefetcherOptions;
  readonly #records: RecordsToRead;
  readonly #request = new RaftRequestFields();
  #majorPageFaults: number;
  /** Number of consecutive prefetches that hit the page cache, or that had nothing to load. */
  #hits = hitsMax;
  #pending = 0;
  /** Records below this age are assumed to be cached. */
  #cachedAge = 0;
  /** Upper bound on that estimate. It halves whenever the estimate has let the thread wait, and recovers slowly. */
  #cachedAgeMax = Infinity;
  /** The number of records in the current window, and the lowest age of the oldest record in a batch that missed. */
  #window = { records: 0, missedAge: Infinity };

  constructor(options: PrefetcherOptions) {
    this.#options = options;
    this.#records = new RecordsToRead(options.store, options.watches);
    this.#majorPageFaults = options.majorPageFaults?.() ?? 0;
  }

  get pending(): number {
    return this.#pending;
  }
  /** Whether records are likely to miss the page cache, and another prefetch may start. */
  get shouldPrefetch(): boolean {
    return this.#hits < hitsMax && this.#pending < prefetchesMax;
  }

  /** Returns true, and turns prefetching on, if this thread had a major page fault since the last check. */
  detectPageFault(): boolean {
    const before = this.#majorPageFaults;
    this.#majorPageFaults = this.#options.majorPageFaults?.() ?? 0;
    if (this.#majorPageFaults === before) return false;
    this.turnOn();
    return true;
  }

  /** Called when a read has waited for the disk. */
  turnOn(): void {
    if (this.#cachedAge > 0) this.#cachedAgeMax = this.#cachedAge / 2;
    this.#hits = this.#cachedAge = 0;
    this.#window = { records: 0, missedAge: Infinity };
  }

  /**
   * Starts prefetching the records of the Range or Txn in `bytes[start, end)`. Returns false, and never calls `onFetched`,
   * if it needs none from the database file.
   */
  beginRead(kind: OpKind, bytes: Uint8Array, start: number, end: number, onFetched: () => void): boolean {
    this.#records.clear();
    this.#records.add(kind, bytes, start, end, true);
    return this.beginRecords(this.#records.revisions, onFetched);
  }

  /** Like `beginRead`, for all entries of an ENTRIES message. */
  beginEntries(message: ApplyMessageReader, onFetched: () => void): boolean {
    const request = this.#request;
    this.#records.clear();
    try {
      for (let i = 0; i < message.count && this.#records.revisions.length < prefetchesMax; i++) {
        if (message.entryType(i) !== EntryType.Normal) continue;
        request.read(message.bytes, message.entryStart(i), message.entryEnd(i));
        const responds = message.callId(i) !== noCall && message.callId(i) !== noWaiterCallId;
        const kind = opKindOfField[request.field] ?? OpKind.None;
        this.#records.add(kind, message.bytes, request.start, request.end, responds);
      }
    } catch {
      // The applier reports a malformed entry, after it has applied those before it.
    }
    return this.beginRecords(this.#records.revisions, onFetched);
  }

  /** Like `beginRead`, for records that are each given as their main and their sub revision. */
  beginRecords(revisions: readonly number[], onFetched: () => void): boolean {
    const { backend, store } = this.#options;
    const wanted: number[] = [];
    let ageMax = 0;
    for (let at = 0; at < revisions.length; at += 2) {
      const age = store.currentRevision - revisions[at]!;
      if (age < this.#cachedAge) continue;
      wanted.push(revisions[at]!, revisions[at + 1]!);
      ageMax = Math.max(ageMax, age);
    }
    const [records, all] = [wanted.length / 2, revisions.length / 2];
    const fetched = (hasWaited: boolean): void => {
      this.#pending -= records;
      this.#hits = hasWaited ? 0 : this.#hits + all;
      this.#estimate(records, hasWaited ? ageMax : Infinity);
      onFetched();
    };
    const isStarted = records > 0 && backend.prefetchRecords?.(wanted, fetched) === true;
    if (isStarted) this.#pending += records;
    else this.#hits++;
    return isStarted;
  }

  /**
   * A batch's miss is attributed to its oldest record. The estimate is half of the lowest such age, so that prefetches
   * notice when newer records begin to miss.
   */
  #estimate(records: number, missedAge: number): void {
    const window = this.#window;
    window.missedAge = Math.min(window.missedAge, missedAge);
    this.#cachedAge = Math.min(this.#cachedAge, missedAge / 2);
    if ((window.records += records) < windowRecords) return;
    this.#cachedAgeMax += this.#cachedAgeMax / 16;
    if (window.missedAge < Infinity) this.#cachedAge = Math.min(this.#cachedAgeMax, window.missedAge / 2);
    this.#window = { records: 0, missedAge: Infinity };
  }
}
