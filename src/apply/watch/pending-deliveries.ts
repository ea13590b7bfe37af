/**
 * Which watchers a batch of events has something for, and what: a touch each, from its first event that is gathered
 * until what was gathered is sent, or given up. Its deliveries are a list in the batch.
 */
import { Slab } from "./slab.js";
import type { WatcherTable } from "./watcher-table.js";
import { none, type Watcher } from "./watcher.js";

/** Memory for so many is kept when all are forgotten; a change may have a million. */
const slotsKept = 1 << 14;

// Fields of a record: int32 each, but for the doubles `bytes`, `lastRevision` and `firstRevision`.
const watcherField = 0;
const firstDelivery = 1;
const lastDelivery = 2;
const events = 3;
const revisions = 4;
const isFull = 5;
const bytes = 3;
const lastRevision = 4;
const firstRevision = 5;

export class PendingDeliveries {
  readonly #table: WatcherTable;
  readonly #slab = new Slab();
  #count = 0;

  constructor(table: WatcherTable) {
    this.#table = table;
  }

  get count(): number {
    return this.#count;
  }

  /** The watcher's touch, which is begun now if there is none. */
  slotOf(watcher: Watcher): number {
    const existing = this.#table.deliverySlot(watcher);
    return existing === none ? this.#allocate(watcher) : existing;
  }

  /** The watcher has no touch any more; what is known of it stays until all are forgotten. */
  release(slot: number): void {
    this.#table.setDeliverySlot(this.watcher(slot), none);
  }

  /** Forgets all; none of a watcher may be left. */
  clear(): void {
    this.#count = 0;
    this.#slab.trim(slotsKept);
  }

  watcher(slot: number): Watcher {
    return this.#slab.int(slot, watcherField);
  }
  /** −1: nothing is to be sent to it. */
  firstDelivery(slot: number): number {
    return this.#slab.int(slot, firstDelivery);
  }
  lastDelivery(slot: number): number {
    return this.#slab.int(slot, lastDelivery);
  }
  /** Of the first delivery. */
  firstRevision(slot: number): number {
    return this.#slab.double(slot, firstRevision);
  }
  events(slot: number): number {
    return this.#slab.int(slot, events);
  }
  bytes(slot: number): number {
    return this.#slab.double(slot, bytes);
  }

  /** A further delivery of `size` bytes. */
  addDelivery(slot: number, delivery: number, revision: number, size: number): void {
    const slab = this.#slab;
    if (slab.int(slot, firstDelivery) === none) {
      slab.setInt(slot, firstDelivery, delivery);
      slab.setDouble(slot, firstRevision, revision);
    }
    slab.setInt(slot, lastDelivery, delivery);
    slab.setInt(slot, events, slab.int(slot, events) + 1);
    slab.setDouble(slot, bytes, slab.double(slot, bytes) + size);
  }

  /** The watcher's range was touched at this revision, whether or not it wants the event; how many revisions that makes. */
  countRevision(slot: number, revision: number): number {
    const slab = this.#slab;
    if (slab.double(slot, lastRevision) !== revision) {
      slab.setDouble(slot, lastRevision, revision);
      slab.setInt(slot, revisions, slab.int(slot, revisions) + 1);
    }
    return slab.int(slot, revisions);
  }

  /** It has enough for a response. */
  isFull(slot: number): boolean {
    return this.#slab.int(slot, isFull) === 1;
  }
  setFull(slot: number): void {
    this.#slab.setInt(slot, isFull, 1);
  }

  #allocate(watcher: Watcher): number {
    const slot = this.#count++;
    const slab = this.#slab;
    slab.reserve(this.#count);
    slab.setInt(slot, watcherField, watcher);
    slab.setInt(slot, firstDelivery, none);
    slab.setInt(slot, lastDelivery, none);
    slab.setInt(slot, events, 0);
    slab.setInt(slot, revisions, 0);
    slab.setInt(slot, isFull, 0);
    slab.setDouble(slot, bytes, 0);
    slab.setDouble(slot, lastRevision, 0);
    this.#table.setDeliverySlot(watcher, slot);
    return slot;
  }
}
