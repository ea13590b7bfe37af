/**
 * Builds a response with very many events in slices; a revision can have a million. First it measures the response,
 * which encodes the events that are wanted with their previous values. Then it passes the response to the edge in
 * parts. The client sees an ordinary message, or ordinary fragments.
 *
 *   begin → step until true
 *
 * Invariants: only one is built at a time, because the parts of two responses on one stream could not be distinguished.
 * Nothing else modifies the batch during that time.
 */
import { fail } from "../../platform/base/index.js";
import type { EventBatch } from "./event-batch.js";
import type { WatchResponses } from "./watch-responses.js";
import type { WatchStream } from "./watch-stream.js";
import type { WatcherTable } from "./watcher-table.js";
import { none, type Watcher } from "./watcher.js";
import { responseBytesMax } from "../requests/errors.js";

export interface LongLimits {
  /** A watch response with more events or bytes than these is built over several time slices. */
  readonly shortEvents: number;
  readonly shortBytes: number;
  /**
   * Replaces `shortEvents` as the threshold for watchers with `prev_kv`, because each previous value has to be read
   * from the store.
   */
  readonly shortPrevious: number;
  /**
   * Limits per time slice: events whose size is computed (`counted`), the same with `prev_kv` (`previous`), events
   * written, and bytes written.
   */
  readonly counted: number;
  readonly previous: number;
  readonly written: number;
  readonly bytes: number;
}

/** With these limits, one time slice of building a large watch response takes about 1 ms. */
export const defaultLongLimits: LongLimits = {
  shortEvents: 8192,
  shortBytes: 1 << 20,
  shortPrevious: 256,
  counted: 16_384,
  previous: 256,
  written: 8192,
  bytes: 512 << 10,
};

export class LongResponse {
  readonly #watchers: WatcherTable;
  readonly #responses: WatchResponses;
  readonly #limits: LongLimits;
  readonly #tooLong: (stream: WatchStream, size: number) => void;
  #watcher: Watcher = none;
  #prevKv = false;
  #batch: EventBatch | null = null;
  #revision = 0;
  #events = 0;
  /** True if the response is split into fragments. */
  #isFragmented = false;
  // State of the current response or fragment. `#size` includes the watcher's queued events from `#from` up to, but
  // excluding, `#to`.
  #from = -1;
  #to = -1;
  #count = 0;
  #size = 0;
  #isCounted = false;
  /** The watcher's next queued event to write, as a delivery index in the event batch. */
  #next = -1;
  /** True if the watcher was removed before the response was complete. */
  #isDropped = false;

  /** `tooLong` is called when a response exceeds gRPC's limit and will not be sent. */
  constructor(
    watchers: WatcherTable,
    responses: WatchResponses,
    limits: LongLimits,
    tooLong: (stream: WatchStream, size: number) => void,
  ) {
    this.#watchers = watchers;
    this.#responses = responses;
    this.#limits = limits;
    this.#tooLong = tooLong;
  }

  /**
   * Returns true if the watcher in `slot` of the event batch has so many pending events or bytes that its response must
   * be built over several time slices.
   */
  isNeededFor(slot: number, { pending }: EventBatch): boolean {
    const { shortEvents, shortBytes, shortPrevious } = this.#limits;
    if (pending.bytes(slot) > shortBytes) return true;
    const events = pending.events(slot);
    return events > shortEvents || (events > shortPrevious && this.#watchers.prevKv(pending.watcher(slot)));
  }

  /** Whether no response is being built. */
  get isIdle(): boolean {
    return this.#batch === null;
  }

  /** Starts a response with one watcher's pending events, which are held in `slot` of the batch, and frees the slot. */
  begin(slot: number, batch: EventBatch, revision: number): void {
    if (this.#batch !== null)
      fail("watch: started a long response while another is in progress", { revision, inFlight: this.#revision });
    const { pending } = batch;
    this.#watcher = pending.watcher(slot);
    this.#prevKv = this.#watchers.prevKv(this.#watcher);
    this.#batch = batch;
    this.#revision = revision;
    this.#events = pending.events(slot);
    this.#isFragmented = this.#isDropped = false;
    this.#open(pending.firstDelivery(slot));
    pending.release(slot);
  }

  /** Builds the response for one time slice. Returns true when the whole response has been written or was dropped. */
  step(): boolean {
    if (!this.#isDropped && !this.#advance()) return false;
    this.#batch = null;
    this.#watcher = none;
    return true;
  }

  /** Drops the response if it is for this watcher. Called when the watcher is canceled. */
  drop(watcher: Watcher): void {
    if (watcher !== this.#watcher) return;
    this.#isDropped = true;
    this.#watcher = none;
    if (this.#next !== this.#from) this.#responses.dropParts(this.#watchers.stream(watcher));
  }

  /** Drops the response if it is for this stream. */
  dropStream(stream: WatchStream): void {
    if (this.#watcher !== none && this.#watchers.stream(this.#watcher) === stream) this.drop(this.#watcher);
  }

  #advance(): boolean {
    if (!this.#isCounted) {
      this.#countSlice();
      return false;
    }
    if (this.#size > responseBytesMax) {
      this.#tooLong(this.#watchers.stream(this.#watcher), this.#size);
      return true;
    }
    this.#writeSlice();
    if (this.#next !== this.#to) return false;
    if (this.#to !== -1) {
      this.#open(this.#to);
      return false;
    }
    this.#responses.countSent(this.#watcher, this.#events);
    return true;
  }

  #open(first: number): void {
    this.#from = this.#to = this.#next = first;
    this.#count = 0;
    this.#size = this.#responses.headBytes(this.#watcher, this.#revision, this.#isFragmented);
    this.#isCounted = false;
  }

  #countSlice(): void {
    const batch = this.#batch!;
    const prevKv = this.#prevKv;
    const { fragmentBytesMax } = this.#responses;
    for (let left = prevKv && !this.#isFragmented ? this.#limits.previous : this.#limits.counted; left > 0; left--) {
      if (this.#to === -1) return this.#counted();
      const length = batch.sizeOf(this.#to, prevKv);
      if (this.#isFragmented && this.#count > 0 && this.#size + length >= fragmentBytesMax) return this.#counted();
      this.#size += length;
      this.#count++;
      this.#to = batch.nextDelivery(this.#to);
    }
  }

  /** Called when the size of the whole response, or of one fragment, has been computed. */
  #counted(): void {
    const { fragmentBytesMax } = this.#responses;
    const isTooLong = this.#watchers.fragment(this.#watcher) && this.#count > 1 && this.#size >= fragmentBytesMax;
    this.#isCounted = this.#isFragmented || !isTooLong;
    if (this.#isCounted) return;
    this.#isFragmented = true;
    this.#open(this.#from);
  }

  #writeSlice(): void {
    const batch = this.#batch!;
    const prevKv = this.#prevKv;
    const first = this.#next;
    let bytes = 0;
    let end = first;
    for (let left = this.#limits.written; left > 0 && end !== this.#to && bytes < this.#limits.bytes; left--) {
      bytes += batch.sizeOf(end, prevKv);
      end = batch.nextDelivery(end);
    }
    const part = {
      watcher: this.#watcher,
      revision: this.#revision,
      fragment: this.#isFragmented && this.#to !== -1,
      isFirst: first === this.#from,
      isLast: end === this.#to,
    };
    const responses = this.#responses;
    const head = part.isFirst ? responses.headBytes(part.watcher, part.revision, part.fragment) : 0;
    let at = responses.beginPart(part, head + bytes);
    const target = responses.partBytes;
    for (let delivery = first; delivery !== end; delivery = batch.nextDelivery(delivery)) {
      at = batch.write(delivery, prevKv, target, at);
    }
    responses.endPart(part, at, this.#size);
    this.#next = end;
  }
}
