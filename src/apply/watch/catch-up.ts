/**
 * Replays history to unsynced watchers. A group of them shares one pass over the records, from the lowest revision that
 * any of them needs to the current one.
 *
 * Call `step` until it returns true. Every watcher in `index` has then been sent all events up to the current revision.
 *
 * A step either reads one slice of records or sends buffered events. Events are sent only at the end of a revision: to
 * a watcher that has enough for a response, or to all watchers when the batch is full. A watcher whose stream is
 * blocked is passed to `held`, with the first revision that it has not been sent, and nothing stays buffered for it.
 * The same happens to a watcher whose response filled its stream. Otherwise it alone would continue, and the stream's
 * other watchers would starve.
 *
 * Invariants: each watcher has been offered every record from its `minRevision` up to, but excluding, `#position`.
 * Records of an open transaction are above the current revision and are not visible.
 */
import type { Backend, RecordVisitor, ScanPosition } from "../../storage/backend/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { EventBatch } from "./event-batch.js";
import type { LongResponse } from "./long-response.js";
import type { SendTimes } from "./metrics.js";
import type { MatchVisitor, RangeIndex, RangeIndices } from "./range-index.js";
import type { BatchPool } from "./batch-pool.js";
import type { WatchResponses } from "./watch-responses.js";
import type { WatcherTable } from "./watcher-table.js";
import { none, type Watcher } from "./watcher.js";

/**
 * A slice takes about 1 ms. It ends after these records or bytes, or at the end of the revision in which it reaches
 * `sliceDeliveriesMax`.
 */
const slice = { records: 512, bytes: 256 << 10 };
const sliceDeliveriesMax = 10_000;
/** Maximum number of distinct revisions per response, as in etcd. */
const revisionsMax = 1000;
/** Maximum bytes per response, unless a single revision is larger. This bounds what a slow client is sent at once. */
const responseBytesMax = 256 << 10;
/**
 * A response with fewer than `fewEvents` large events may grow to `fewEventsBytesMax`, to match etcd's batching. This
 * does not apply while slow clients have `unreadBytesMax` bytes unread.
 */
const fewEvents = 8;
const fewEventsBytesMax = 4 << 20;
const unreadBytesMax = 32 << 20;
/** Maximum bytes and deliveries buffered before the batch is sent. */
const batchBytesMax = 4 << 20;
const deliveriesMax = 100_000;
/** With more slots than this, the send order is arbitrary. A 32-bit number times this value is still a safe integer. */
const sortedMax = 2 ** 21;

export interface CatchUpDependencies {
  readonly watchers: WatcherTable;
  readonly indices: RangeIndices;
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly responses: WatchResponses;
  readonly times: SendTimes;
  readonly batches: BatchPool;
  /** Shared by all passes. */
  readonly long: LongResponse;
  /** Called with watchers that have caught up to the current revision. */
  readonly joined: (group: RangeIndex) => void;
  /** Called when a watcher has left the pass because its stream is blocked. */
  readonly held: (watcher: Watcher) => void;
  /** Called when a watcher has been sent a response, so that other watchers go first next time. */
  readonly sent: (watcher: Watcher) => void;
  /** Returns a 32-bit rank. The smaller it is, the longer the watcher has waited for a response. */
  readonly waitOrderOf: (watcher: Watcher) => number;
  /** Called when a watcher has left the pass because the revision that it needs is compacted. */
  readonly compacted: (watcher: Watcher) => void;
}

export class CatchUp implements RecordVisitor, MatchVisitor {
  /** The watchers in this pass. */
  index: RangeIndex;
  readonly #dependencies: CatchUpDependencies;
  readonly #watchers: WatcherTable;
  readonly #batch: EventBatch;
  readonly #position: ScanPosition;
  #keepsRecords: boolean;
  /** Slots that have enough events for a response. */
  readonly #fullSlots: number[] = [];
  /** The watcher whose long response is being built, if any. */
  #longResponseWatcher: Watcher = none;
  /** The slots being sent, in order, and the position of the next one. Null if nothing is being sent. */
  #sending: Float64Array | null = null;
  #sendingAt = 0;
  /** The revision being read, and whether the current record is a delete. */
  #lastMain = 0;
  #isDelete = false;
  /** Revision of the first record that is left for the next slice. `#cutMain` is 0 if the slice was not cut short. */
  #cutMain = 0;
  #cutSub = 0;
  /** Number of deliveries in the batch when this slice started. */
  #sliceStart = 0;

  /**
   * `index` holds the group, which others may modify only with `delete`. `from` is the lowest revision that any watcher
   * needs. If `keepsRecords` is true, compactions wait for this pass; see `CatchUps.firstUnread`.
   */
  constructor(dependencies: CatchUpDependencies, index: RangeIndex, from: number, keepsRecords = false) {
    this.#dependencies = dependencies;
    this.#keepsRecords = keepsRecords;
    this.index = index;
    this.#watchers = dependencies.watchers;
    this.#batch = dependencies.batches.acquire();
    this.#position = { main: from, sub: 0 };
  }

  /** Number of deliveries buffered and not yet sent. */
  get pendingEvents(): number {
    return this.#batch.deliveries;
  }

  /** The first revision that compaction must keep for this pass, or Infinity if there is none. */
  get firstKept(): number {
    return this.#keepsRecords && this.index.size > 0 ? this.#position.main : Infinity;
  }

  /** Called when a snapshot has replaced the store, so that the records this pass needs may be gone. */
  restored(): void {
    this.#keepsRecords = false;
  }

  /** Releases the batch. Call after `step` has returned true. */
  end(): void {
    this.#dependencies.batches.release(this.#batch);
  }

  /** Sends up to about `bytesMax`, or reads one slice. Returns true when the group has caught up. */
  step(bytesMax: number): boolean {
    if (this.#longResponseWatcher !== none && !this.#stepLong(this.#longResponseWatcher)) return false;
    if (this.index.size === 0) return true;
    if (this.#sending !== null) return this.#send(bytesMax) && this.#isDone;
    this.#cancelCompacted();
    const atEnd = this.#read();
    // Unless it was cut at a revision boundary, the slice may have ended in the middle of a revision.
    if (!atEnd && this.#cutMain === 0) return false;
    if (atEnd || this.#batchIsFull || this.#fullSlots.some((slot) => this.#needsLong(slot))) {
      this.#sending = this.#sendOrder();
      this.#sendingAt = 0;
      if (atEnd) this.#releaseIdleWatchers();
      return this.#send(bytesMax) && this.#isDone;
    }
    this.#sendFull();
    return false;
  }

  /**
   * Returns the slots, longest-waiting watcher first. Rank and slot are packed into one double, because those sort
   * quickly.
   */
  #sendOrder(): Float64Array {
    const { pending } = this.#batch;
    const order = new Float64Array(pending.count);
    const isSorted = order.length <= sortedMax;
    for (let slot = 0; slot < order.length; slot++) {
      order[slot] = (isSorted ? this.#waitOrderOf(slot) * sortedMax : 0) + slot;
    }
    if (!isSorted) return order;
    order.sort();
    for (let at = 0; at < order.length; at++) order[at]! %= sortedMax;
    return order;
  }

  #waitOrderOf(slot: number): number {
    return this.#dependencies.waitOrderOf(this.#batch.pending.watcher(slot));
  }

  /**
   * Lets watchers without events rejoin the synced watchers now, instead of waiting for a long response to be built.
   */
  #releaseIdleWatchers(): void {
    const { indices, joined } = this.#dependencies;
    const order = this.#sending!;
    if (order.length === this.index.size || !order.some((slot) => this.#needsLong(slot))) return;
    const others = this.index;
    const group = indices.open();
    for (const slot of order) {
      if (!this.#belongsToPass(slot)) continue;
      const watcher = this.#batch.pending.watcher(slot);
      others.delete(watcher);
      group.add(watcher);
    }
    this.index = group;
    joined(others);
  }

  /** Returns true if the slot still belongs to a watcher in this pass. */
  #belongsToPass(slot: number): boolean {
    const watcher = this.#batch.pending.watcher(slot);
    return this.#watchers.deliverySlot(watcher) === slot && this.#watchers.group(watcher) === this.index.number;
  }

  /** Sends to the watchers that have enough events for a response. */
  #sendFull(): void {
    if (this.#fullSlots.length === 0) return;
    const { times } = this.#dependencies;
    times.begin();
    this.#fullSlots.sort((a, b) => this.#waitOrderOf(a) - this.#waitOrderOf(b));
    for (const slot of this.#fullSlots) this.#sendTo(slot);
    times.eventsSent();
    this.#fullSlots.length = 0;
  }

  /** Whether the pass has read beyond the current revision. Once its batch is sent, it is then complete. */
  get #isDone(): boolean {
    return this.#position.main > this.#dependencies.store.currentRevision;
  }

  /** Whether the slice should end at the next revision boundary. */
  get #isSliceDone(): boolean {
    const gathered = this.#batch.deliveries - this.#sliceStart;
    return this.#fullSlots.length > 0 || gathered >= sliceDeliveriesMax || this.#batchIsFull;
  }

  get #batchIsFull(): boolean {
    return this.#batch.length >= batchBytesMax || this.#batch.deliveries >= deliveriesMax;
  }

  /** Reads one slice into the batch. Returns true when nothing is left to read. */
  #read(): boolean {
    const { backend, store } = this.#dependencies;
    const position = this.#position;
    this.#cutMain = 0;
    this.#sliceStart = this.#batch.deliveries;
    const more = backend.scanRecords(position, slice, this);
    if (this.#cutMain !== 0) {
      position.main = this.#cutMain;
      position.sub = this.#cutSub;
      return this.#cutMain > store.currentRevision;
    }
    if (more) return false;
    position.main = store.currentRevision + 1;
    position.sub = 0;
    return true;
  }

  get hasEnough(): boolean {
    return this.#cutMain !== 0;
  }

  visit(main: number, sub: number, tombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    const isNew = main !== this.#lastMain;
    const isAbove = main > this.#dependencies.store.currentRevision;
    if (isAbove || (isNew && this.#isSliceDone)) {
      this.#cutMain = main;
      this.#cutSub = sub;
      return;
    }
    this.#lastMain = main;
    this.#isDelete = tombstone;
    this.#batch.offer(this.index, this, bytes, start, end, tombstone, main);
  }

  matched(watcher: Watcher): void {
    const main = this.#lastMain;
    const watchers = this.#watchers;
    if (main < watchers.minRevision(watcher)) return;
    const batch = this.#batch;
    const { pending } = batch;
    const slot = pending.slotOf(watcher);
    if (pending.countRevision(slot, main) >= revisionsMax) this.#markFull(slot);
    if (!watchers.wants(watcher, this.#isDelete)) return;
    batch.deliver(watcher);
    if (pending.bytes(slot) >= this.#bytesMax(pending.events(slot))) this.#markFull(slot);
  }

  /** Returns the size limit for a response with this many events. */
  #bytesMax(events: number): number {
    return events < fewEvents && this.#dependencies.responses.unreadBytes < unreadBytesMax
      ? fewEventsBytesMax
      : responseBytesMax;
  }

  #markFull(slot: number): void {
    const { pending } = this.#batch;
    if (pending.isFull(slot)) return;
    pending.setFull(slot);
    this.#fullSlots.push(slot);
  }

  /** Continues sending the batch. Returns true when all of it is sent. */
  #send(bytesMax: number): boolean {
    const { times } = this.#dependencies;
    const order = this.#sending!;
    times.begin();
    for (let written = 0; this.#sendingAt < order.length && written < bytesMax; this.#sendingAt++) {
      const slot = order[this.#sendingAt]!;
      if (this.#needsLong(slot) && this.#maySend(slot)) {
        if (this.#beginLong(slot)) this.#sendingAt++;
        break;
      }
      written += this.#sendTo(slot);
    }
    times.eventsSent();
    if (this.#longResponseWatcher !== none || this.#sendingAt < order.length) return false;
    this.#sending = null;
    this.#fullSlots.length = 0;
    this.#batch.clear();
    return true;
  }

  /**
   * Sends a watcher's buffered events, unless it has left the pass or its stream is blocked. Returns the bytes written.
   */
  #sendTo(slot: number): number {
    const { responses, store } = this.#dependencies;
    const { pending } = this.#batch;
    if (!this.#belongsToPass(slot)) return 0;
    if (pending.firstDelivery(slot) === none) pending.release(slot);
    else if (!this.#maySend(slot)) this.#holdWatcher(slot);
    else {
      const written = responses.sendEvents(slot, this.#batch, store.currentRevision);
      this.#afterSend(pending.watcher(slot));
      return written;
    }
    return 0;
  }

  /** Called after a watcher's buffered events were sent. Holds the watcher if that filled its stream. */
  #afterSend(watcher: Watcher): void {
    const { responses, sent, held } = this.#dependencies;
    const watchers = this.#watchers;
    if (watchers.group(watcher) !== this.index.number) return;
    sent(watcher);
    if (this.#isDone || responses.maySend(watchers.stream(watcher))) return;
    watchers.setMinRevision(watcher, this.#position.main);
    this.index.delete(watcher);
    held(watcher);
  }

  #maySend(slot: number): boolean {
    return this.#dependencies.responses.maySend(this.#watchers.stream(this.#batch.pending.watcher(slot)));
  }

  #needsLong(slot: number): boolean {
    return this.#dependencies.long.isNeededFor(slot, this.#batch) && this.#belongsToPass(slot);
  }

  /** Starts a long response. Returns false if another pass is building one. */
  #beginLong(slot: number): boolean {
    const { long, store } = this.#dependencies;
    if (!long.isIdle) return false;
    long.begin(slot, this.#batch, store.currentRevision);
    this.#longResponseWatcher = this.#batch.pending.watcher(slot);
    return true;
  }

  /** Advances the long response by one slice. Returns true when it is complete or was dropped. */
  #stepLong(watcher: Watcher): boolean {
    const { long, times } = this.#dependencies;
    times.begin();
    const isOver = long.step();
    times.eventsSent();
    if (!isOver) return false;
    this.#longResponseWatcher = none;
    this.#afterSend(watcher);
    return true;
  }

  #holdWatcher(slot: number): void {
    const watcher = this.#batch.pending.watcher(slot);
    this.#leavePass(watcher);
    this.#dependencies.held(watcher);
  }

  /** Removes the watcher from the pass, and rewinds its `minRevision` to its first unsent event. */
  #leavePass(watcher: Watcher): void {
    const { pending } = this.#batch;
    const slot = this.#watchers.deliverySlot(watcher);
    if (slot !== none) {
      if (pending.firstDelivery(slot) !== none) this.#watchers.setMinRevision(watcher, pending.firstRevision(slot));
      pending.release(slot);
    }
    this.index.delete(watcher);
  }

  /**
   * Cancels the watchers that need records below the compact revision, which may be gone. They are notified after any
   * events already sent.
   */
  #cancelCompacted(): void {
    const { store, compacted } = this.#dependencies;
    const { compactRevision } = store;
    if (this.#keepsRecords || this.#position.main >= compactRevision) return;
    for (const watcher of this.index.all()) {
      if (this.#watchers.minRevision(watcher) >= compactRevision) continue;
      this.#leavePass(watcher);
      compacted(watcher);
    }
    this.#position.main = compactRevision;
    this.#position.sub = 0;
  }
}
