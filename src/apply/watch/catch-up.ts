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
 * A revision can be larger than memory. Reading therefore stops as soon as a watcher is overfull, which means that its
 * events exceed one message. It is sent those that fit, and leaves the pass with the position of the next one. If that
 * is within a revision, the message is a fragment. A watcher that accepts no fragments cannot get such a revision.
 *
 * Invariants: each watcher has been offered every record from its `minRevision` up to, but excluding, `#position`.
 * Records of an open transaction are above the current revision and are not visible.
 */
import { bufferBytes } from "../../platform/base/index.js";
import type { RecordVisitor, ScanLimits, ScanPosition } from "../../storage/backend/index.js";
import type { ResponseBudget } from "../read/response-budget.js";
import { EventCursor, type EventBatch } from "./event-batch.js";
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
  readonly budget: ResponseBudget;
  /** Builds very large watch responses over several time slices. Shared by all catch-up passes. */
  readonly long: LongResponse;
  /** Called with watchers that have caught up to the current revision. */
  readonly joined: (group: RangeIndex) => void;
  /** Called when a watcher has left the catch-up pass because its client has too many unread bytes. */
  readonly held: (watcher: Watcher) => void;
  /** Called when a watcher has left the catch-up pass, and needs another one now, or once the budget has room. */
  readonly requeued: (watcher: Watcher) => void;
  readonly deferred: (watcher: Watcher) => void;
  /** Called when a watcher has left the catch-up pass because its events of this revision exceed the largest response. */
  readonly tooLarge: (watcher: Watcher, revision: number) => void;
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
  /** True if the last step had to wait for the very large response that another pass is building. */
  isQueued = false;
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
  /** The first of that watcher's buffered events that the response leaves out, or null if it has all of them. */
  #rest: EventCursor | null = null;
  /** The slots whose events exceed one message. */
  readonly #overfullSlots: number[] = [];
  /**
   * The event batch slots (one per watcher) whose events are being sent, in send order, and the position of the next
   * one. Null if nothing is being sent.
   */
  #sending: Float64Array | null = null;
  #sendingAt = 0;
  /** The revision of the current record, and whether it is a delete. */
  #lastMain = 0;
  #lastSub = 0;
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
   * `index` holds the watchers to catch up; other code may modify it only with `delete`. `from` is the first record that
   * any watcher needs. If `keepsRecords` is true, compactions wait until this pass has read the records that they would
   * remove; see `CatchUps.firstUnread`.
   */
  constructor(dependencies: CatchUpDependencies, index: RangeIndex, from: ScanPosition, keepsRecords = false) {
    this.#dependencies = dependencies;
    this.#keepsRecords = keepsRecords;
    this.index = index;
    this.#watchers = dependencies.watchers;
    this.#batch = dependencies.batches.acquire();
    this.#position = { ...from };
    this.#prefetch = new PreviousPrefetch(dependencies);
  }

  /** Whether `step` can do nothing until other threads have read records, or the response budget has room. */
  get isWaiting(): boolean {
    return this.#prefetch.isLoading || (this.#longResponseWatcher !== none && this.#dependencies.long.isWaiting);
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
    this.isQueued = false;
    if (this.#longResponseWatcher !== none && !this.#stepLong(this.#longResponseWatcher)) return false;
    if (this.index.size === 0) return true;
    if (this.#sending !== null) return this.#send(bytesMax) && this.#isDone;
    if (this.#overfullSlots.length > 0) {
      this.#sendOverfull();
      return false;
    }
    this.#cancelCompacted();
    const limits = this.#prefetch.prepare(this.index, this.#position, slice);
    if (limits === null) return false;
    const atEnd = this.#read(limits);
    // Events are sent only at the end of a revision. Unless `visit` stopped the scan at a revision boundary, the scan
    // may have ended in the middle of one.
    if (this.#overfullSlots.length > 0 || (!atEnd && this.#cutMain === 0)) return false;
    if (atEnd || this.#batchIsFull() || this.#fullSlots.some((slot) => this.#needsLong(slot))) {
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

  /** The last revision that has been read completely. Headers carry it, because clients resume after their revision. */
  get #readRevision(): number {
    return this.#position.main - 1;
  }

  /**
   * Whether enough events are buffered that the current time slice should stop reading at the next revision boundary.
   */
  #isSliceDone(): boolean {
    const gathered = this.#batch.deliveries - this.#sliceStart;
    return this.#fullSlots.length > 0 || gathered >= slice.deliveries || this.#batchIsFull();
  }

  #batchIsFull(): boolean {
    return this.#batch.length >= batchBytesMax || this.#batch.deliveries >= deliveriesMax;
  }

  /** Reads history for one time slice and buffers the matching events. Returns true when nothing is left to read. */
  #read(limits: ScanLimits): boolean {
    const { backend, store } = this.#dependencies;
    const position = this.#position;
    this.#cutMain = 0;
    this.#sliceStart = this.#batch.deliveries;
    const more = backend.scanRecords(position, limits, this);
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
    return this.#cutMain !== 0 || this.#overfullSlots.length > 0;
  }

  visit(main: number, sub: number, tombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    const isNew = main !== this.#lastMain;
    const isAbove = main > this.#dependencies.store.currentRevision;
    if (isAbove || (isNew && this.#isSliceDone())) {
      this.#cutMain = main;
      this.#cutSub = sub;
      return;
    }
    this.#lastMain = main;
    this.#lastSub = sub;
    this.#isDelete = tombstone;
    this.#batch.offer(this.index, this, bytes, start, end, tombstone, main, sub);
  }

  matched(watcher: Watcher): void {
    const main = this.#lastMain;
    const watchers = this.#watchers;
    if (main < watchers.minRevision(watcher)) return;
    if (main === watchers.minRevision(watcher) && this.#lastSub < watchers.firstSub(watcher)) return;
    const batch = this.#batch;
    const { pending } = batch;
    const slot = pending.slotOf(watcher);
    if (pending.countRevision(slot, main) >= revisionsMax) this.#markFull(slot);
    if (!watchers.wants(watcher, this.#isDelete)) return;
    batch.deliver(watcher);
    if (pending.bytes(slot) >= this.#bytesMax(pending.events(slot))) this.#markFull(slot);
    if (this.#dependencies.responses.isOverfull(slot, batch)) this.#overfullSlots.push(slot);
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
        if (this.#beginLong(slot, false)) this.#sendingAt++;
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
    const { responses } = this.#dependencies;
    const { pending } = this.#batch;
    if (!this.#belongsToPass(slot)) return 0;
    if (pending.firstDelivery(slot) === none) pending.release(slot);
    else if (!this.#maySend(slot)) this.#holdWatcher(slot);
    else {
      const written = responses.sendEvents(slot, this.#batch, this.#readRevision);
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
    if (this.#isDone || responses.maySend(watchers.stream(watcher), watcher)) return;
    watchers.setMinRevision(watcher, this.#position.main);
    this.index.delete(watcher);
    held(watcher);
  }

  #maySend(slot: number): boolean {
    const watcher = this.#batch.pending.watcher(slot);
    return this.#dependencies.responses.maySend(this.#watchers.stream(watcher), watcher);
  }

  #needsLong(slot: number): boolean {
    return this.#dependencies.long.isNeededFor(slot, this.#batch) && this.#belongsToPass(slot);
  }

  /** Starts the response for the last overfull slot, if that still needs one. */
  #sendOverfull(): void {
    const slot = this.#overfullSlots.at(-1)!;
    if (this.#belongsToPass(slot)) {
      if (!this.#maySend(slot)) this.#holdWatcher(slot);
      else if (!this.#beginLong(slot, true)) return;
    }
    this.#overfullSlots.pop();
  }

  /**
   * Starts building a very large response, over several time slices, for the watcher in `slot` of the event batch. If
   * `isOverfull`, it has only the events that fit. Returns false if another catch-up pass is building one.
   */
  #beginLong(slot: number, isOverfull: boolean): boolean {
    const { budget, long, responses, tooLarge, deferred } = this.#dependencies;
    this.isQueued = !long.isIdle;
    if (this.isQueued) return false;
    const [batch, watchers] = [this.#batch, this.#watchers];
    const { pending } = batch;
    const watcher = pending.watcher(slot);
    const maySplit = watchers.fragment(watcher);
    if (isOverfull && !maySplit && pending.firstRevision(slot) === this.#lastMain) {
      this.#leavePass(watcher);
      tooLarge(watcher, this.#lastMain);
      return true;
    }
    if (budget.poll()) {
      this.#leavePass(watcher);
      deferred(watcher);
      return true;
    }
    const cursor = new EventCursor().reset(batch, pending.firstDelivery(slot), watchers.prevKv(watcher));
    const rest = (this.#rest = isOverfull ? cursor.copy() : null);
    const whole = { events: pending.events(slot), bytes: pending.bytes(slot), lastRevision: 0 };
    const size =
      rest?.skip(Infinity, responses.eventBytesMax(slot, batch), maySplit ? Infinity : this.#lastMain) ?? whole;
    const revision = rest === null ? this.#readRevision : batch.revisionOf(rest.event) - 1;
    const stream = watchers.stream(watcher);
    // A client holds all fragments of a response, so few follow each other unless they belong to one revision.
    // Fragments also hold up the other watchers of the stream, which get their turn between whole responses.
    const mayGrow = maySplit && stream.watchers.size === 1 && stream.fragmentedBytes + size.bytes < fewEventsBytesMax;
    const isFragment = rest !== null && (size.lastRevision > revision || mayGrow);
    if (isFragment) {
      stream.fragmented = watcher;
      stream.fragmentedBytes += size.bytes;
    }
    pending.release(slot);
    long.begin({ watcher, cursor, ...size, revision, isFragment });
    this.#longResponseWatcher = watcher;
    return true;
  }

  /**
   * Builds the watcher's very large response for one more time slice. Returns true when it is complete or was dropped.
   */
  #stepLong(watcher: Watcher): boolean {
    const { long, times } = this.#dependencies;
    const isDropped = long.isDropped;
    times.begin();
    const isOver = long.step();
    times.eventsSent();
    if (!isOver) return false;
    this.#longResponseWatcher = none;
    if (isDropped) return true;
    if (this.#rest === null) this.#afterSend(watcher);
    else this.#continueLater(watcher, this.#rest.event);
    return true;
  }

  /** Removes a watcher that has been sent the events before this one. Another pass reads the rest again. */
  #continueLater(watcher: Watcher, event: number): void {
    const { responses, sent, held, requeued } = this.#dependencies;
    const stream = this.#watchers.stream(watcher);
    this.#watchers.setMinRevision(watcher, this.#batch.revisionOf(event));
    if (stream.fragmented === watcher) stream.fragmentedSub = this.#batch.subOf(event);
    this.index.delete(watcher);
    sent(watcher);
    if (responses.maySend(stream, watcher)) requeued(watcher);
    else held(watcher);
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
