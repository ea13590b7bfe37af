/**
 * Buffers events for many watchers. Each event is encoded once, and its recipients hold references to it.
 *
 * Events are stored back to back in blocks, encoded as the `events` field of a WatchResponse. An event that a watcher
 * wants with its previous value is stored a second time in that form. Each watcher's events form a list of deliveries,
 * linked through columns. A revision can have a million events, so nothing here is copied as it grows.
 *
 * Invariant: a watcher has deliveries in at most one batch.
 */
import { sizeVarint, writeVarint } from "../../proto/index.js";
import { emptyRecordView } from "../../storage/backend/index.js";
import { KeyValueReader, RevisionStatus, type MvccStore } from "../../storage/mvcc/index.js";
import { copyBytes } from "../requests/response.js";
import { Column } from "./column.js";
import type { MatchVisitor, RangeIndex } from "./range-index.js";
import { PendingDeliveries } from "./pending-deliveries.js";
import type { WatcherTable } from "./watcher-table.js";
import { none, type Watcher } from "./watcher.js";

const eventsTag = 0x5a;
const typeTag = 0x08;
const kvTag = 0x12;
const prevKvTag = 0x1a;
const modRevisionTag = 0x18;
const typeDelete = 1;
/** Kinds of event: a put on a key that may have existed, a delete, or a put that is known to have created its key. */
const Kind = { put: 0, delete: 1, create: 2 } as const;
const blockBytesMin = 1 << 14;
const blockBytes = 1 << 20;
/** Number of memory blocks that `clear` retains by default, for reuse by later events. */
const usualBlocksKept = 4;
/** Maximum bytes of tags and lengths around an event's parts. */
const overheadMax = 64;
/** Marks an event whose form with the previous value has not been encoded yet. */
const notEncoded = -1;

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
  #isAdded = false;
  #lastBytes = 0;
  // One value per event: the memory block and offsets of its encoding without `prev_kv`, and of its encoding with it.
  readonly #inBlock = new Column();
  readonly #starts = new Column();
  readonly #ends = new Column();
  readonly #kvStarts = new Column();
  readonly #prevInBlock = new Column();
  readonly #prevStarts = new Column();
  readonly #prevEnds = new Column();
  readonly #revisions = new Column();
  readonly #kinds = new Column();
  // One value per delivery (one event queued for one watcher): its event, and the same watcher's next delivery.
  readonly #deliveryEvents = new Column();
  readonly #deliveryNext = new Column();
  readonly #columns = [
    this.#inBlock,
    this.#starts,
    this.#ends,
    this.#kvStarts,
    this.#prevInBlock,
    this.#prevStarts,
    this.#prevEnds,
    this.#revisions,
    this.#kinds,
    this.#deliveryEvents,
    this.#deliveryNext,
  ];
  readonly pending: PendingDeliveries;

  constructor(store: MvccStore, watchers: WatcherTable, reads: PreviousReads) {
    this.#store = store;
    this.pending = new PendingDeliveries(watchers);
    this.#reads = reads;
  }

  /** Total bytes of all events. */
  get length(): number {
    return this.#length;
  }
  get deliveries(): number {
    return this.#deliveryEvents.length;
  }

  /**
   * Empties the event batch, keeping `blocksKept` memory blocks for reuse. No watcher may still have pending events (a
   * slot) in it.
   */
  clear(blocksKept = usualBlocksKept): void {
    this.#eventsCleared += this.#starts.length;
    this.#length = this.#filled = this.#blockAt = 0;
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
  ): void {
    this.#source = source;
    this.#sourceStart = start;
    this.#sourceEnd = end;
    this.#isDelete = isDelete;
    this.#revision = revision;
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
    this.#kvStarts.push(at);
    at = copyBytes(source, start, end, bytes, at);
    if (isDelete) {
      bytes[at++] = modRevisionTag;
      at = writeVarint(revision, bytes, at);
    }
    this.#ends.push(at);
    this.#prevInBlock.push(this.#blockAt);
    this.#prevStarts.push(notEncoded);
    this.#prevEnds.push(notEncoded);
    this.#revisions.push(revision);
    this.#kinds.push(isDelete ? Kind.delete : Kind.put);
    this.#lastBytes = at - this.#filled;
    this.#length += this.#lastBytes;
    this.#filled = at;
  }

  /** Queues the event for the key-value record last passed to `offer`, to be sent to the watcher. */
  deliver(watcher: Watcher): void {
    if (!this.#isAdded) this.#appendEvent();
    const { pending } = this;
    const slot = pending.slotOf(watcher);
    const delivery = this.#deliveryEvents.length;
    this.#deliveryEvents.push(this.#starts.length - 1);
    this.#deliveryNext.push(none);
    const last = pending.lastDelivery(slot);
    if (last !== none) this.#deliveryNext.set(last, delivery);
    pending.addDelivery(slot, delivery, this.#revision, this.#lastBytes);
  }

  /**
   * A delivery is one event queued for one watcher. Returns the same watcher's next delivery, or −1 if there is none.
   */
  nextDelivery(delivery: number): number {
    return this.#deliveryNext.get(delivery);
  }

  /**
   * Returns the encoded size of a queued event (`delivery`), with or without `prev_kv`. Encodes the form with `prev_kv`
   * on first use.
   */
  sizeOf(delivery: number, prevKv: boolean): number {
    const event = this.#deliveryEvents.get(delivery);
    if (!prevKv) return this.#ends.get(event) - this.#starts.get(event);
    if (this.#prevStarts.get(event) === notEncoded) this.#addPrevious(event);
    return this.#prevEnds.get(event) - this.#prevStarts.get(event);
  }

  /**
   * Copies a queued event (`delivery`) to `target` and returns its end offset. `sizeOf` must have been called first.
   */
  write(delivery: number, prevKv: boolean, target: Uint8Array, at: number): number {
    const event = this.#deliveryEvents.get(delivery);
    if (!prevKv) return copyBytes(this.#blockOf(event), this.#starts.get(event), this.#ends.get(event), target, at);
    this.countPreviousRead(delivery);
    const block = this.#blocks[this.#prevInBlock.get(event)]!;
    return copyBytes(block, this.#prevStarts.get(event), this.#prevEnds.get(event), target, at);
  }

  /** Counts the range with which etcd would have read the previous value for this delivery. */
  countPreviousRead(delivery: number): void {
    if (this.#kinds.get(this.#deliveryEvents.get(delivery)) !== Kind.create) this.#reads.ranges++;
  }

  /** Returns the serial number of a delivery's event. It is not used again, even after `clear`. */
  eventOf(delivery: number): number {
    return this.#eventsCleared + this.#deliveryEvents.get(delivery);
  }

  #blockOf(event: number): Buffer {
    return this.#blocks[this.#inBlock.get(event)]!;
  }

  #readKv(event: number): void {
    this.#kv.read(this.#blockOf(event), this.#kvStarts.get(event), this.#ends.get(event));
  }

  /** Encodes the event again with its key's previous value. Reuses the plain form if there is no previous value. */
  #addPrevious(event: number): void {
    const start = this.#starts.get(event);
    const end = this.#ends.get(event);
    this.#prevStarts.set(event, start);
    this.#prevEnds.set(event, end);
    const before = this.#revisions.get(event) - 1;
    this.#readKv(event);
    const kv = this.#kv;
    if (this.#kinds.get(event) !== Kind.delete && kv.createRevision === kv.modRevision) {
      this.#kinds.set(event, Kind.create);
      return;
    }
    const view = this.#view;
    const source = this.#blockOf(event);
    // A compacted revision cannot be read, so the event is sent without a previous value.
    if (this.#store.checkRevision(before) !== RevisionStatus.Ok) return;
    if (!this.#store.readKey(source, kv.keyStart, kv.keyEnd, before, view)) return;
    const content = contentStart(source, start);
    const prevLength = view.end - view.start;
    const length = end - content + 1 + sizeVarint(prevLength) + prevLength;
    this.#reserve(length + overheadMax);
    const bytes = this.#block;
    let at = this.#filled;
    this.#prevInBlock.set(event, this.#blockAt);
    this.#prevStarts.set(event, at);
    bytes[at++] = eventsTag;
    at = writeVarint(length, bytes, at);
    // Look the block up again, because `#reserve` may have reallocated the first block.
    at = copyBytes(this.#blockOf(event), content, end, bytes, at);
    bytes[at++] = prevKvTag;
    at = writeVarint(prevLength, bytes, at);
    at = copyBytes(view.bytes, view.start, view.end, bytes, at);
    this.#prevEnds.set(event, at);
    this.#length += at - this.#filled;
    this.#filled = at;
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

function newBlock(size: number): Buffer {
  return Buffer.allocUnsafeSlow(size);
}

/** Returns the offset of the event's fields, after its tag and length. */
function contentStart(bytes: Uint8Array, start: number): number {
  let at = start + 1;
  while (bytes[at]! > 0x7f) at++;
  return at + 1;
}
