/**
 * Builds one large watch response or fragment in time slices, and passes it to the edge in parts. The client sees an
 * ordinary message. Its size is known beforehand and is reserved in the response budget, and its previous values go
 * through the fetch port.
 *
 *   begin → step until true
 *
 * Invariants: only one is built at a time, because the parts of two responses on one stream could not be distinguished.
 * Nothing else modifies the batch during that time.
 */
import { fail } from "../../platform/base/index.js";
import type { FetchedRecords, RecordFetcher } from "../../storage/backend/index.js";
import type { ResponseBudget } from "../read/response-budget.js";
import type { Sliced } from "../requests/slice.js";
import { previousTag, type EventBatch } from "./event-batch.js";
import type { LongMessage, WatchResponses } from "./watch-responses.js";
import type { WatchStream } from "./watch-stream.js";
import type { WatcherTable } from "./watcher-table.js";
import { none, type Watcher } from "./watcher.js";

export interface LongLimits {
  /** A watch response with more events or bytes than these is built over several time slices. */
  readonly shortEvents: number;
  readonly shortBytes: number;
  /**
   * Replaces `shortEvents` as the threshold for watchers with `prev_kv`, because each previous value has to be read
   * from the store.
   */
  readonly shortPrevious: number;
  /** Maximum number and size of the events in one part. */
  readonly events: number;
  readonly bytes: number;
}

/** With these limits, one time slice of building a large watch response takes about 1 ms. */
export const defaultLongLimits: LongLimits = {
  shortEvents: 8192,
  shortBytes: 1 << 20,
  shortPrevious: 256,
  events: 4096,
  bytes: 512 << 10,
};

interface LongResponseDependencies {
  readonly watchers: WatcherTable;
  readonly responses: WatchResponses;
  readonly budget: ResponseBudget;
  readonly fetcher: RecordFetcher;
  readonly limits: LongLimits;
  /** Schedules an iteration of the apply loop. */
  readonly wake: () => void;
}

export class LongResponse {
  readonly #dependencies: LongResponseDependencies;
  /** Null if nothing is being built, or the message has been dropped. */
  #message: LongMessage | null = null;
  /** Null if nothing is being built. */
  #steps: Sliced<void> | null = null;
  #reservedBytes = 0;
  #isFetching = false;
  #fetched: FetchedRecords | null = null;

  constructor(dependencies: LongResponseDependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * Returns true if the watcher in `slot` of the event batch has so many pending events or bytes that its response must
   * be built over several time slices.
   */
  isNeededFor(slot: number, { pending }: EventBatch): boolean {
    const { shortEvents, shortBytes, shortPrevious } = this.#dependencies.limits;
    if (pending.bytes(slot) > shortBytes) return true;
    const events = pending.events(slot);
    return (
      events > shortEvents || (events > shortPrevious && this.#dependencies.watchers.prevKv(pending.watcher(slot)))
    );
  }

  /** Whether no response is being built. */
  get isIdle(): boolean {
    return this.#steps === null;
  }

  /** Whether the response in progress has been dropped. Its watcher's handle may have been reused. */
  get isDropped(): boolean {
    return this.#message === null;
  }

  /** Whether `step` can do nothing until a fetch has completed, or another response has released its memory. */
  get isWaiting(): boolean {
    const message = this.#message;
    if (message === null) return false;
    return this.#isFetching || (this.#reservedBytes === 0 && !this.#dependencies.budget.hasRoomFor(message.bytes));
  }

  begin(message: LongMessage): void {
    if (!this.isIdle) fail("watch: started a long response while another is in progress", { at: message.revision });
    this.#message = message;
    this.#steps = this.#build(message);
  }

  /** Builds the response for one time slice. Returns true when the whole response has been written or was dropped. */
  step(): boolean {
    if (this.isWaiting || (this.#message !== null && this.#steps!.next().done !== true)) return false;
    this.#release();
    this.#steps = null;
    return true;
  }

  /** Drops the response if it is for this watcher. Called when the watcher is canceled. */
  drop(watcher: Watcher): void {
    if (watcher !== this.#message?.watcher) return;
    const { responses, watchers } = this.#dependencies;
    if (this.#reservedBytes > 0) responses.dropParts(watchers.stream(watcher));
    this.#release();
  }

  /** Drops the response if it is for this stream. */
  dropStream(stream: WatchStream): void {
    const watcher = this.#message?.watcher ?? none;
    if (watcher !== none && this.#dependencies.watchers.stream(watcher) === stream) this.drop(watcher);
  }

  #release(): void {
    this.#dependencies.budget.release(this.#reservedBytes);
    this.#fetched?.release();
    this.#message = this.#fetched = null;
    this.#reservedBytes = 0;
    this.#isFetching = false;
  }

  *#build(message: LongMessage): Sliced<void> {
    const { budget, limits, responses, watchers } = this.#dependencies;
    const { watcher, cursor } = message;
    budget.reserve((this.#reservedBytes = message.bytes));
    let size = responses.beginParts(message);
    for (let left = message.events; left > 0;) {
      const part = cursor.measure(Math.min(left, limits.events), limits.bytes);
      left -= part.events;
      if (watchers.prevKv(watcher)) {
        this.#fetch(message, part.events);
        yield;
        size += responses.sendFetched(watcher, this.#fetched!);
        this.#fetched = null;
      } else {
        size += responses.sendPart(watcher, cursor, part);
        if (left > 0) yield;
      }
    }
    responses.endParts(message, size);
  }

  #fetch(message: LongMessage, events: number): void {
    const { fetcher, wake } = this.#dependencies;
    message.cursor.list(events, fetcher);
    this.#isFetching = true;
    fetcher.fetch(previousTag, (records) => {
      if (this.#message !== message) return records.release();
      this.#fetched = records;
      this.#isFetching = false;
      wake();
    });
  }
}
