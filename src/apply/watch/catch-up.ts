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
import { bufferBytes } from "../../platform/base/index.js";
import type { RecordVisitor, ScanPosition } from "../../storage/backend/index.js";
import type { EventBatch } from "./event-batch.js";
import type { LongResponse } from "./long-response.js";
import type { SendTimes } from "./metrics.js";
import { PreviousPrefetch, type PreviousPrefetchDependencies } from "./previous-prefetch.js";
import type { MatchVisitor, RangeIndex, RangeIndices } from "./range-index.js";
import type { BatchPool } from "./batch-pool.js";
import type { WatchResponses } from "./watch-responses.js";
import type { WatcherTable } from "./watcher-table.js";
import { none, type Watcher } from "./watcher.js";

/**
 * Limits on one time slice of reading history, which takes about 1 ms. It ends after this many records or bytes, or at
 * the end of the revision in which it has buffered this many deliveries (one event for one watcher).
 */
const slice = { records: 512, bytes: 256 << 10, deliveries: 10_000 };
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
const unreadBytesMax = bufferBytes("catchUpResponses");
/** The event batch is sent once it holds this many bytes, or this many deliveries (one event for one watcher). */
const batchBytesMax = 4 << 20;
const deliveriesMax = 100_000;
/**
 * If more watchers than this have pending events, they are sent to in arbitrary order instead of longest-waiting first.
 * The sort key is a 32-bit rank times this value, which is still a safe integer.
 */
const sortedMax = 2 ** 21;

export interface CatchUpDependencies extends PreviousPrefetchDependencies {
  readonly indices: RangeIndices;
  readonly responses: WatchResponses;
  readonly times: SendTimes;
  readonly batches: BatchPool;
  /** Builds very large watch responses over several time slices. Shared by all catch-up passes. */
  readonly long: LongResponse;
  /** Called with watchers that have caught up to the current revision. */
  readonly joined: (group: RangeIndex) => void;
  /** Called when a watcher has left the catch-up pass because its client has too many unread bytes. */
  readonly held: (watcher: Watcher) => void;
  /** Called when a watcher has been sent a response, so that other watchers go first next time. */
  readonly sent: (watcher: Watcher) => void;
  /** Returns a 32-bit rank. The smaller it is, the longer the watcher has waited for a response. */
  readonly waitOrderOf: (watcher: Watcher) => number;
  /** Called when a watcher has left the catch-up pass because the revision that it needs is compacted. */
  readonly compacted: (watcher: Watcher) => void;
}

export class CatchUp implements RecordVisitor, MatchVisitor {
  /** The watchers to which this catch-up pass replays history, indexed by key range. */
  index: RangeIndex;
  readonly #dependencies: CatchUpDependencies;
  readonly #watchers: WatcherTable;
  readonly #batch: EventBatch;
  readonly #position: ScanPosition;
  readonly #prefetch: PreviousPrefetch;
  #keepsRecords: boolean;
  /** The event batch slots (one per watcher) that have accumulated enough events for a response. */
  readonly #fullSlots: number[] = [];
  /** The watcher for which a very large response is being built over several time slices, if any. */
  #longResponseWatcher: Watcher = none;
  /**
   * The event batch slots (one per watcher) whose events are being sent, in send order, and the position of the next
   * one. Null if nothing is being sent.
   */
  #sending: Float64Array | null = null;
  #sendingAt = 0;
  /** The revision being read, and whether the current record is a delete. */
  #lastMain = 0;
  #isDelete = false;
  /**
   * Main and sub revision of the record at which `visit` stopped the scan, and at which the next time slice resumes.
   * `#cutMain` is 0 if `visit` did not stop the scan.
   */
  #cutMain = 0;
  #cutSub = 0;
  /** Number of deliveries (one event for one watcher) in the event batch when the current time slice started. */
  #sliceStart = 0;

  /**
   * `index` holds the watchers to catch up; other code may modify it only with `delete`. `from` is the lowest revision
   * that any watcher needs. If `keepsRecords` is true, compactions wait until this pass has read the records that they
   * would remove; see `CatchUps.firstUnread`.
   */
  constructor(dependencies: CatchUpDependencies, index: RangeIndex, from: number, keepsRecords = false) {
    this.#dependencies = dependencies;
    this.#keepsRecords = keepsRecords;
    this.index = index;
    this.#watchers = dependencies.watchers;
    this.#batch = dependencies.batches.acquire();
    this.#position = { main: from, sub: 0 };
    this.#prefetch = new PreviousPrefetch(dependencies);
  }

  /** Whether `step` can do nothing until other threads have read from the disk. */
  get waitsForDisk(): boolean {
    return this.#prefetch.isLoading;
  }

  /** Number of events buffered and not yet sent, counted once for each watcher that will receive them. */
  get pendingEvents(): number {
    return this.#batch.deliveries;
  }

  /**
   * The first revision that compaction must keep because this catch-up pass has yet to read it, or Infinity if there is
   * none.
   */
  get firstKept(): number {
    return this.#keepsRecords && this.index.size > 0 ? this.#position.main : Infinity;
  }

  /** Called when a snapshot has replaced the store, so that the records this pass needs may be gone. */
  restored(): void {
    this.#keepsRecords = false;
  }

  /** Returns the event batch to its pool. Call after `step` has returned true. */
  end(): void {
    this.#dependencies.batches.release(this.#batch);
  }

  /**
   * Sends up to about `bytesMax` of buffered events, or reads history for one time slice. Returns true when all
   * watchers in this pass have caught up.
   */
  step(bytesMax: number): boolean {
    if (this.#longResponseWatcher !== none && !this.#stepLong(this.#longResponseWatcher)) return false;
    if (this.index.size === 0) return true;
    if (this.#sending !== null) return this.#send(bytesMax) && this.#isDone;
    this.#cancelCompacted();
    if (!this.#prefetch.prepare(this.index, this.#position, slice)) return false;
    const atEnd = this.#read();
    // Events are sent only at the end of a revision. Unless `visit` stopped the scan at a revision boundary, the scan
    // may have ended in the middle of one.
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
   * Returns the event batch's slots (one per watcher), longest-waiting watcher first. The wait rank and the slot number
   * are packed into one double, because doubles sort quickly.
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
   * Lets watchers without pending events rejoin the synced watchers now, instead of waiting while another watcher's
   * very large response is built.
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

  /** Returns true if this slot of the event batch still belongs to a watcher in this catch-up pass. */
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

  /**
   * Whether this catch-up pass has read beyond the current revision. It is then complete once its buffered events are
   * sent.
   */
  get #isDone(): boolean {
    return this.#position.main > this.#dependencies.store.currentRevision;
  }

  /**
   * Whether enough events are buffered that the current time slice should stop reading at the next revision boundary.
   */
  get #isSliceDone(): boolean {
    const gathered = this.#batch.deliveries - this.#sliceStart;
    return this.#fullSlots.length > 0 || gathered >= slice.deliveries || this.#batchIsFull;
  }

  get #batchIsFull(): boolean {
    return this.#batch.length >= batchBytesMax || this.#batch.deliveries >= deliveriesMax;
  }

  /** Reads history for one time slice and buffers the matching events. Returns true when nothing is left to read. */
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

  /**
   * Continues sending the buffered events to their watchers, up to about `bytesMax`. Returns true when all are sent.
   */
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
   * Sends a watcher's buffered events, unless it has left this catch-up pass or its client has too many unread bytes.
   * Returns the bytes written.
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

  /**
   * Called after a watcher's buffered events were sent. If its client now has too many unread bytes, the watcher leaves
   * this catch-up pass until the client has read them.
   */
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

  /**
   * Starts building a very large response, over several time slices, for the watcher in `slot` of the event batch.
   * Returns false if another catch-up pass is building one.
   */
  #beginLong(slot: number): boolean {
    const { long, store } = this.#dependencies;
    if (!long.isIdle) return false;
    long.begin(slot, this.#batch, store.currentRevision);
    this.#longResponseWatcher = this.#batch.pending.watcher(slot);
    return true;
  }

  /**
   * Builds the watcher's very large response for one more time slice. Returns true when it is complete or was dropped.
   */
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

  /** Removes the watcher from this catch-up pass, and rewinds its `minRevision` to its first unsent event. */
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
