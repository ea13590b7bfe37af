/**
 * Reads watchers up from history: a group of them shares one pass over the records, from the first revision that any
 * of them wants to the present one.
 *
 *   step until it returns true: every watcher of `index` has then been sent all up to the current revision.
 *
 * A step reads one slice of records, or sends what was gathered. What is gathered is sent at the end of a revision
 * only: to a watcher with enough for a response, and to all when the batch is full. A watcher whose stream takes no
 * more is given up to `held`, with the first revision that it has not been sent; nothing is kept for it. So is one whose
 * response was the last that its stream took: else it alone would go on, and the stream's others would starve.
 *
 * Invariants: a watcher has been offered every record from its `minRevision` up to `#main`, that not included;
 * records of an open transaction, which lie above the current revision, are not seen.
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

/** About 1 ms: so many records, or so many deliveries of them and then the rest of the revision. */
const slice = { records: 512, bytes: 256 << 10 };
const sliceDeliveriesMax = 10_000;
/** Distinct revisions of one response, as in etcd. */
const revisionsMax = 1000;
/** Bytes of one response, but for a revision that has more; what a slow reader can be sent at once. */
const responseBytesMax = 256 << 10;
/** Fewer events than these, which are large ones, may have more, as etcd sends them: but not while slow readers owe much. */
const fewEvents = 8;
const fewEventsBytesMax = 4 << 20;
const unreadBytesMax = 32 << 20;
/** Bytes and deliveries gathered before they are sent. */
const batchBytesMax = 4 << 20;
const deliveriesMax = 100_000;
/** More touches than this are sent in any order: a number of 32 bits times this is a safe integer yet. */
const sortedMax = 2 ** 21;

export interface CatchUpDependencies {
  readonly watchers: WatcherTable;
  readonly indices: RangeIndices;
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly responses: WatchResponses;
  readonly times: SendTimes;
  readonly batches: BatchPool;
  /** All passes'. */
  readonly long: LongResponse;
  /** These watchers have all there is up to the current revision. */
  readonly joined: (group: RangeIndex) => void;
  /** The watcher has left the pass: its stream takes nothing now. */
  readonly held: (watcher: Watcher) => void;
  /** The watcher had its turn: others go before it now. */
  readonly sent: (watcher: Watcher) => void;
  /** Of 32 bits; the smaller, the longer it had no turn. */
  readonly waitOrderOf: (watcher: Watcher) => number;
  /** The watcher has left the pass: what it wants is compacted. */
  readonly compacted: (watcher: Watcher) => void;
}

export class CatchUp implements RecordVisitor, MatchVisitor {
  /** Who is being read up. */
  index: RangeIndex;
  readonly #dependencies: CatchUpDependencies;
  readonly #watchers: WatcherTable;
  readonly #batch: EventBatch;
  readonly #position: ScanPosition;
  #keepsRecords: boolean;
  /** Touches with enough for a response. */
  readonly #fullSlots: number[] = [];
  /** The watcher whose long response is in the making. */
  #longResponseWatcher: Watcher = none;
  /** The touches that are being sent, in order, and where that goes on; null: nothing is being sent. */
  #sending: Float64Array | null = null;
  #sendingAt = 0;
  /** The revision being read, whether its event is a delete, and whether anybody wants that. */
  #lastMain = 0;
  #isDelete = false;
  /** The first record that this slice must not take. */
  #cutMain = 0;
  #cutSub = 0;
  /** Deliveries gathered before this slice. */
  #sliceStart = 0;

  /**
   * `index` holds the group, which must not be changed but by `delete`; `from`: the first revision that one wants.
   * `keepsRecords`: compactions wait for this pass; see `CatchUps.firstUnread`.
   */
  constructor(dependencies: CatchUpDependencies, index: RangeIndex, from: number, keepsRecords = false) {
    this.#dependencies = dependencies;
    this.#keepsRecords = keepsRecords;
    this.index = index;
    this.#watchers = dependencies.watchers;
    this.#batch = dependencies.batches.acquire();
    this.#position = { main: from, sub: 0 };
  }

  /** Deliveries that were gathered and not yet sent. */
  get pendingEvents(): number {
    return this.#batch.deliveries;
  }

  /** The first revision whose records must stay for this pass; Infinity: any may go. */
  get firstKept(): number {
    return this.#keepsRecords && this.index.size > 0 ? this.#position.main : Infinity;
  }

  /** The store is another one, of which records may be gone. */
  restored(): void {
    this.#keepsRecords = false;
  }

  /** `step` has returned true, and is not called again. */
  end(): void {
    this.#dependencies.batches.release(this.#batch);
  }

  /** Sends at most about `bytesMax`, or reads a slice; true when the group has all there is. */
  step(bytesMax: number): boolean {
    if (this.#longResponseWatcher !== none && !this.#stepLong(this.#longResponseWatcher)) return false;
    if (this.index.size === 0) return true;
    if (this.#sending !== null) return this.#send(bytesMax) && this.#isDone;
    this.#cancelCompacted();
    const atEnd = this.#read();
    // Without a cut the slice may have ended within a revision.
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

  /** The touches, first of those who had no turn for longest: as doubles that hold both, for those sort fast. */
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

  /** Who gets nothing need not wait until a long response is made. */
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

  /** The touch is still one of a watcher of this pass. */
  #belongsToPass(slot: number): boolean {
    const watcher = this.#batch.pending.watcher(slot);
    return this.#watchers.deliverySlot(watcher) === slot && this.#watchers.group(watcher) === this.index.number;
  }

  /** Sends to those with enough for a response. */
  #sendFull(): void {
    if (this.#fullSlots.length === 0) return;
    const { times } = this.#dependencies;
    times.begin();
    this.#fullSlots.sort((a, b) => this.#waitOrderOf(a) - this.#waitOrderOf(b));
    for (const slot of this.#fullSlots) this.#sendTo(slot);
    times.eventsSent();
    this.#fullSlots.length = 0;
  }

  /** The group's batch is empty and it stands beyond the current revision. */
  get #isDone(): boolean {
    return this.#position.main > this.#dependencies.store.currentRevision;
  }

  /** Here a slice ends, if a revision does. */
  get #isSliceDone(): boolean {
    const gathered = this.#batch.deliveries - this.#sliceStart;
    return this.#fullSlots.length > 0 || gathered >= sliceDeliveriesMax || this.#batchIsFull;
  }

  get #batchIsFull(): boolean {
    return this.#batch.length >= batchBytesMax || this.#batch.deliveries >= deliveriesMax;
  }

  /** Gathers a slice; true when nothing is left to read. */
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

  /** Of a response with so many events. */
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

  /** Goes on sending the batch; true when all of it is sent. */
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

  /** Sends what was gathered for a watcher, unless it is gone or takes nothing; returns the bytes written. */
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

  /** The watcher was sent all that was gathered for it, unless it is gone. */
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

  /** False: another pass is making one. */
  #beginLong(slot: number): boolean {
    const { long, store } = this.#dependencies;
    if (!long.isIdle) return false;
    long.begin(slot, this.#batch, store.currentRevision);
    this.#longResponseWatcher = this.#batch.pending.watcher(slot);
    return true;
  }

  /** One slice of it; true when it is made, or nobody wants it any more. */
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

  /** The watcher leaves the pass, and wants again what was gathered for it. */
  #leavePass(watcher: Watcher): void {
    const { pending } = this.#batch;
    const slot = this.#watchers.deliverySlot(watcher);
    if (slot !== none) {
      if (pending.firstDelivery(slot) !== none) this.#watchers.setMinRevision(watcher, pending.firstRevision(slot));
      pending.release(slot);
    }
    this.index.delete(watcher);
  }

  /** Records below a compaction may be gone: whoever wants some has to be told, after what was gathered for it. */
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
