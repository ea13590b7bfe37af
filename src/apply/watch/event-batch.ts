/**
 * Buffers events for many watchers. Each event is encoded once, and its recipients hold references to it.
 *
 * Events are stored back to back in blocks, encoded as the `events` field of a WatchResponse. A previous value is only
 * a reference, whose size the key index knows, and is read when a response is written. Each watcher's events form a list
 * of deliveries, each a run of consecutive events. A revision can have a million events, so nothing here is copied as
 * it grows.
 *
 * Invariant: a watcher has deliveries in at most one batch.
 */
import { sizeVarint, writeVarint } from "../../proto/index.js";
import { emptyRecordView, type RecordFetcher } from "../../storage/backend/index.js";
import { KeyValueReader, type MvccStore } from "../../storage/mvcc/index.js";
import { copyBytes } from "../requests/response.js";
import { Column } from "./column.js";
import type { MatchVisitor, RangeIndex } from "./range-index.js";
import { PendingDeliveries } from "./pending-deliveries.js";
import type { WatcherTable } from "./watcher-table.js";
import { none, type Watcher } from "./watcher.js";

const eventsTag = 0x5a;
const typeTag = 0x08;
const kvTag = 0x12;
export const previousTag = 0x1a;
const modRevisionTag = 0x18;
const typeDelete = 1;
const blockBytesMin = 1 << 14;
const blockBytes = 1 << 20;
/** Number of memory blocks that `clear` retains by default, for reuse by later events. */
const usualBlocksKept = 4;
/** Maximum bytes of tags and lengths around an event's parts. */
const overheadMax = 64;
/** Values that replace the revision of an event's previous value: not looked up, none, and none as the key is new. */
const Previous = { Unknown: -2, None: -1, Created: 0 } as const;
/** Maximum growth of an event's length field when the previous value is added. */
const lengthGrowthMax = 4;

/** The number and maximum size of some events. */
export interface EventsSize {
  readonly events: number;
  readonly bytes: number;
}

/** Range counter. etcd reads an event's previous value for each watcher that wants it, and counts a range each time. */
export interface PreviousReads {
  ranges: number;
}

let batchesCreated = 0;

export class EventBatch {
  /** Identifies the batch without keeping its memory alive. */
  readonly id = ++batchesCreated;
  readonly #store: MvccStore;
  readonly #reads: PreviousReads;
  readonly #kv = new KeyValueReader();
  readonly #view = emptyRecordView();
  readonly #blocks = [newBlock(blockBytesMin)];
  /** The block being filled, its index, and the number of bytes used in it. */
  #block = this.#blocks[0]!;
  #blockAt = 0;
  #filled = 0;
  #length = 0;
  /** Number of events that `clear` has discarded. */
  #eventsCleared = 0;
  // The key-value record last passed to `offer`, and whether it has been encoded as an event. If so, that is the last
  // event of the batch.
  #source: Uint8Array = this.#block;
  #sourceStart = 0;
  #sourceEnd = 0;
  #isDelete = false;
  #revision = 0;
  #sub = 0;
  #isAdded = false;
  #deliveries = 0;
  // One value per event: the memory block and offsets of its encoding, its revision, and its previous value.
  readonly #inBlock = new Column();
  readonly #starts = new Column();
  readonly #ends = new Column();
  readonly #revisions = new Column();
  readonly #subs = new Column();
  readonly #previousMains = new Column();
  readonly #previousSubs = new Column();
  readonly #previousBytes = new Column();
  // One value per delivery: its first event, the event after its last, and the same watcher's next delivery.
  readonly #deliveryStarts = new Column();
  readonly #deliveryEnds = new Column();
  readonly #deliveryNext = new Column();
  readonly #columns = [
    this.#inBlock,
    this.#starts,
    this.#ends,
    this.#revisions,
    this.#subs,
    this.#previousMains,
    this.#previousSubs,
    this.#previousBytes,
    this.#deliveryStarts,
    this.#deliveryEnds,
    this.#deliveryNext,
  ];
  readonly #watchers: WatcherTable;
  readonly pending: PendingDeliveries;

  constructor(store: MvccStore, watchers: WatcherTable, reads: PreviousReads) {
    this.#store = store;
    this.#watchers = watchers;
    this.pending = new PendingDeliveries(watchers);
    this.#reads = reads;
  }

  /** Total bytes of all events. */
  get length(): number {
    return this.#length;
  }
  /** Number of events, counted once for each watcher that gets them. */
  get deliveries(): number {
    return this.#deliveries;
  }

  /**
   * Empties the event batch, keeping `blocksKept` memory blocks for reuse. No watcher may still have pending events (a
   * slot) in it.
   */
  clear(blocksKept = usualBlocksKept): void {
    this.#eventsCleared += this.#starts.length;
    this.#length = this.#filled = this.#blockAt = this.#deliveries = 0;
    if (this.#blocks.length > blocksKept) this.#blocks.length = blocksKept;
    if (this.#blocks.some((block) => block.length > blockBytes))
      this.#blocks.splice(0, blocksKept, newBlock(blockBytesMin));
    this.#block = this.#blocks[0]!;
    for (const column of this.#columns) column.clear();
    this.pending.clear();
  }

  /**
   * Calls `visitor` for each watcher in `index` whose range contains the key of the record `source[start, end)`. The
   * visitor may call `deliver`. An event without a recipient is not encoded.
   */
  offer(
    index: RangeIndex,
    visitor: MatchVisitor,
    source: Uint8Array,
    start: number,
    end: number,
    isDelete: boolean,
    revision: number,
    sub: number,
  ): void {
    this.#source = source;
    this.#sourceStart = start;
    this.#sourceEnd = end;
    this.#isDelete = isDelete;
    this.#revision = revision;
    this.#sub = sub;
    this.#isAdded = false;
    const kv = this.#kv;
    kv.read(source, start, end);
    index.match(source, kv.keyStart, kv.keyEnd, visitor);
  }

  /** Encodes the key-value record last passed to `offer` as a watch event. */
  #appendEvent(): void {
    const [source, start, end] = [this.#source, this.#sourceStart, this.#sourceEnd];
    const [isDelete, revision] = [this.#isDelete, this.#revision];
    this.#isAdded = true;
    const kvLength = end - start + (isDelete ? 1 + sizeVarint(revision) : 0);
    const length = (isDelete ? 2 : 0) + 1 + sizeVarint(kvLength) + kvLength;
    this.#reserve(length + overheadMax);
    const bytes = this.#block;
    this.#inBlock.push(this.#blockAt);
    this.#starts.push(this.#filled);
    let at = this.#filled;
    bytes[at++] = eventsTag;
    at = writeVarint(length, bytes, at);
    if (isDelete) {
      bytes[at++] = typeTag;
      bytes[at++] = typeDelete;
    }
    bytes[at++] = kvTag;
    at = writeVarint(kvLength, bytes, at);
    at = copyBytes(source, start, end, bytes, at);
    if (isDelete) {
      bytes[at++] = modRevisionTag;
      at = writeVarint(revision, bytes, at);
    }
    this.#ends.push(at);
    this.#revisions.push(revision);
    this.#subs.push(this.#sub);
    this.#previousMains.push(Previous.Unknown);
    this.#previousSubs.push(0);
    this.#previousBytes.push(0);
    this.#length += at - this.#filled;
    this.#filled = at;
  }

  /** Looks up the previous value of the record last passed to `offer`, which is this event. */
  #findPrevious(event: number): void {
    const [store, kv, before] = [this.#store, this.#kv, this.#revision - 1];
    const isNew = !this.#isDelete && kv.createRevision === kv.modRevision;
    // A compacted revision cannot be read, so the event is sent without a previous value.
    const isFound =
      !isNew && before >= store.compactRevision && store.findKey(kv.bytes, kv.keyStart, kv.keyEnd, before);
    this.#previousMains.set(event, isFound ? store.foundModRevision : isNew ? Previous.Created : Previous.None);
    if (!isFound) return;
    this.#previousSubs.set(event, store.foundModSub);
    this.#previousBytes.set(event, store.foundBytesMax(kv.keyEnd - kv.keyStart) + lengthGrowthMax);
  }

  /** Queues the event for the key-value record last passed to `offer`, to be sent to the watcher. */
  deliver(watcher: Watcher): void {
    if (!this.#isAdded) this.#appendEvent();
    const { pending } = this;
    const [slot, event, prevKv] = [pending.slotOf(watcher), this.#starts.length - 1, this.#watchers.prevKv(watcher)];
    if (prevKv && this.#previousMains.get(event) === Previous.Unknown) this.#findPrevious(event);
    let delivery = pending.lastDelivery(slot);
    if (delivery === none || this.#deliveryEnds.get(delivery) !== event) {
      if (delivery !== none) this.#deliveryNext.set(delivery, this.#deliveryNext.length);
      delivery = this.#deliveryNext.length;
      this.#deliveryStarts.push(event);
      this.#deliveryEnds.push(event + 1);
      this.#deliveryNext.push(none);
    } else this.#deliveryEnds.set(delivery, event + 1);
    this.#deliveries++;
    pending.addDelivery(slot, delivery, this.#revision, this.sizeOf(event, prevKv));
  }

  // The following are for `EventCursor`.

  deliveryStart(delivery: number): number {
    return this.#deliveryStarts.get(delivery);
  }
  deliveryEnd(delivery: number): number {
    return this.#deliveryEnds.get(delivery);
  }
  /** Returns the same watcher's next delivery, or −1 if there is none. */
  nextDelivery(delivery: number): number {
    return this.#deliveryNext.get(delivery);
  }
  revisionOf(event: number): number {
    return this.#revisions.get(event);
  }
  subOf(event: number): number {
    return this.#subs.get(event);
  }
  /** Returns a number that identifies an event of this batch. It is not used again, even after `clear`. */
  serialOf(event: number): number {
    return this.#eventsCleared + event;
  }

  /** Returns the encoded size of an event. With its previous value, that is an upper bound. */
  sizeOf(event: number, prevKv: boolean): number {
    return this.#ends.get(event) - this.#starts.get(event) + (prevKv ? this.#previousBytes.get(event) : 0);
  }

  /** Copies an event to `target`, which must have room for `sizeOf` bytes. Returns its end offset. */
  write(event: number, prevKv: boolean, target: Uint8Array, at: number): number {
    const [block, start, end] = [this.#blockOf(event), this.#starts.get(event), this.#ends.get(event)];
    if (!prevKv || !this.#readsPrevious(event)) return copyBytes(block, start, end, target, at);
    const view = this.#view;
    this.#store.readRevision(this.#previousMains.get(event), this.#previousSubs.get(event), view);
    const [content, previousLength] = [contentStart(block, start), view.end - view.start];
    target[at++] = eventsTag;
    at = writeVarint(end - content + 1 + sizeVarint(previousLength) + previousLength, target, at);
    at = copyBytes(block, content, end, target, at);
    target[at++] = previousTag;
    return copyBytes(view.bytes, view.start, view.end, target, writeVarint(previousLength, target, at));
  }

  /** Adds an event with its previous value to the fetcher's list. */
  list(event: number, fetcher: RecordFetcher): void {
    const [block, start, end] = [this.#blockOf(event), this.#starts.get(event), this.#ends.get(event)];
    if (!this.#readsPrevious(event)) return fetcher.addFields(block, start, end);
    fetcher.addPrefix(eventsTag, block, contentStart(block, start), end);
    fetcher.addRecord(this.#previousMains.get(event), this.#previousSubs.get(event));
  }

  /** Counts the range with which etcd would have read the event's previous value. */
  countPreviousRead(event: number): void {
    if (this.#previousMains.get(event) !== Previous.Created) this.#reads.ranges++;
  }

  /** Counts the read, and returns whether there is a previous value, which has not been compacted since it was found. */
  #readsPrevious(event: number): boolean {
    this.countPreviousRead(event);
    return this.#previousMains.get(event) > 0 && this.#revisions.get(event) > this.#store.compactRevision;
  }

  #blockOf(event: number): Buffer {
    return this.#blocks[this.#inBlock.get(event)]!;
  }

  /** Reserves `count` contiguous bytes. Only the first block is ever copied, while it grows to the normal size. */
  #reserve(count: number): void {
    const needed = this.#filled + count;
    if (needed <= this.#block.length) return;
    if (this.#blockAt === 0 && needed <= blockBytes) {
      const larger = newBlock(Math.min(blockBytes, Math.max(needed, 2 * this.#block.length)));
      this.#block.copy(larger, 0, 0, this.#filled);
      this.#blocks[0] = this.#block = larger;
      return;
    }
    this.#blockAt++;
    this.#filled = 0;
    const next = this.#blocks[this.#blockAt];
    this.#block = next !== undefined && next.length >= count ? next : newBlock(Math.max(blockBytes, count));
    this.#blocks[this.#blockAt] = this.#block;
  }
}

/** A position in the events of one watcher. */
export class EventCursor {
  batch!: EventBatch;
  prevKv = false;
  /** The current event, or −1 after the last. */
  event = none;
  #delivery = none;

  /** Moves to the first event of a delivery. */
  reset(batch: EventBatch, delivery: number, prevKv: boolean): this {
    this.batch = batch;
    this.prevKv = prevKv;
    this.#enter(delivery);
    return this;
  }

  copy(): EventCursor {
    const copy = new EventCursor().reset(this.batch, this.#delivery, this.prevKv);
    copy.event = this.event;
    return copy;
  }

  next(): void {
    if (++this.event === this.batch.deliveryEnd(this.#delivery)) this.#enter(this.batch.nextDelivery(this.#delivery));
  }

  /**
   * Moves past at most `eventsMax` events below `revisionEnd` that take at most `bytesMax`, but past at least one.
   * Returns their number and size, and the revision of the last.
   */
  skip(eventsMax: number, bytesMax: number, revisionEnd = Infinity): EventsSize & { readonly lastRevision: number } {
    let [events, bytes, lastRevision] = [0, 0, 0];
    for (; events < eventsMax && this.event !== none; events++, this.next()) {
      const [size, revision] = [this.batch.sizeOf(this.event, this.prevKv), this.batch.revisionOf(this.event)];
      if (events > 0 && (bytes + size > bytesMax || revision >= revisionEnd)) break;
      bytes += size;
      lastRevision = revision;
    }
    return { events, bytes, lastRevision };
  }

  /** Like `skip`, but stays in place. */
  measure(eventsMax: number, bytesMax: number): EventsSize {
    return this.copy().skip(eventsMax, bytesMax);
  }

  /** Writes the next events, and returns their end offset. */
  write(events: number, target: Uint8Array, at: number): number {
    for (let left = events; left > 0; left--, this.next()) at = this.batch.write(this.event, this.prevKv, target, at);
    return at;
  }

  /** Adds the next events to the fetcher's list. */
  list(events: number, fetcher: RecordFetcher): void {
    for (let left = events; left > 0; left--, this.next()) this.batch.list(this.event, fetcher);
  }

  #enter(delivery: number): void {
    this.#delivery = delivery;
    this.event = delivery === none ? none : this.batch.deliveryStart(delivery);
  }
}

function newBlock(size: number): Buffer {
  return Buffer.allocUnsafeSlow(size);
}

/** Returns the offset of the event's fields, after its tag and length. */
function contentStart(bytes: Uint8Array, start: number): number {
  let at = start + 1;
  while (bytes[at]! > 0x7f) at++;
  return at + 1;
}
