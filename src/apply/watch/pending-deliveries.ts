/**
 * Tracks which watchers have events waiting in an `EventBatch`. Each such watcher has a slot, from its first matching
 * event until its events are sent or discarded. The slot points to the watcher's list of deliveries in the batch.
 */
import { Slab } from "./slab.js";
import type { WatcherTable } from "./watcher-table.js";
import { none, type Watcher } from "./watcher.js";

/**
 * Number of slots (one per watcher with pending events) whose memory `clear` retains. One key change can need a
 * million.
 */
const slotsKept = 1 << 14;

// Field indexes in a slot's record. All are int32, except for the doubles `bytes`, `lastRevision` and `firstRevision`.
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

  /** Returns the slot that tracks the watcher's pending events, allocating one if necessary. */
  slotOf(watcher: Watcher): number {
    const existing = this.#table.deliverySlot(watcher);
    return existing === none ? this.#allocate(watcher) : existing;
  }

  /** Detaches the slot from its watcher. The slot's data stays readable until `clear`. */
  release(slot: number): void {
    this.#table.setDeliverySlot(this.watcher(slot), none);
  }

  /** Discards all slots (the per-watcher records of pending events). Each must have been detached with `release`. */
  clear(): void {
    this.#count = 0;
    this.#slab.trim(slotsKept);
  }

  watcher(slot: number): Watcher {
    return this.#slab.int(slot, watcherField);
  }
  /**
   * Returns the first pending event of the watcher in `slot`, as a delivery index in the event batch, or −1 if there is
   * nothing to send.
   */
  firstDelivery(slot: number): number {
    return this.#slab.int(slot, firstDelivery);
  }
  lastDelivery(slot: number): number {
    return this.#slab.int(slot, lastDelivery);
  }
  /** Returns the revision of the first pending event of the watcher in `slot`. */
  firstRevision(slot: number): number {
    return this.#slab.double(slot, firstRevision);
  }
  events(slot: number): number {
    return this.#slab.int(slot, events);
  }
  bytes(slot: number): number {
    return this.#slab.double(slot, bytes);
  }

  /** Records another pending event, of `size` bytes, for the watcher in `slot`. */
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

  /**
   * Notes that a key watched by the watcher in `slot` changed at `revision`, even if the event is filtered out. Returns
   * the number of distinct revisions so far.
   */
  countRevision(slot: number, revision: number): number {
    const slab = this.#slab;
    if (slab.double(slot, lastRevision) !== revision) {
      slab.setDouble(slot, lastRevision, revision);
      slab.setInt(slot, revisions, slab.int(slot, revisions) + 1);
    }
    return slab.int(slot, revisions);
  }

  /** Returns true if the watcher in `slot` has been marked as having enough pending events for a response. */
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
