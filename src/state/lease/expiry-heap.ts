/** A binary min-heap of slots keyed by due time. It is built on typed arrays and supports changing a slot's time. */
import { grown } from "./id-table.js";

const absent = -1;

export class ExpiryHeap {
  /** Indexed by slot: its due time, and its position in the heap. */
  #due = new Float64Array(0);
  #position = new Int32Array(0);
  /** Indexed by heap position. */
  #slots = new Int32Array(0);
  #count = 0;

  get count(): number {
    return this.#count;
  }
  /** The slot with the earliest due time, or −1 if the heap is empty. */
  get first(): number {
    return this.#count === 0 ? absent : this.#slots[0]!;
  }

  has(slot: number): boolean {
    return slot < this.#position.length && this.#position[slot] !== absent;
  }

  dueOf(slot: number): number {
    return this.#due[slot]!;
  }

  /** If the earliest slot is due, reschedules it for `nextDue` and returns it. Otherwise returns −1. */
  takeDue(now: number, nextDue: number): number {
    const slot = this.first;
    if (slot === absent || this.#due[slot]! > now) return absent;
    this.set(slot, nextDue);
    return slot;
  }

  /** Adds a slot, or changes its time. */
  set(slot: number, due: number): void {
    this.#ensureCapacity(slot);
    const position = this.#position[slot]!;
    if (position === absent) {
      this.#due[slot] = due;
      this.#siftUp(this.#count++, slot);
    } else {
      const before = this.#due[slot]!;
      this.#due[slot] = due;
      if (due < before) this.#siftUp(position, slot);
      else this.#siftDown(position, slot);
    }
  }

  remove(slot: number): void {
    if (!this.has(slot)) return;
    const position = this.#position[slot]!;
    this.#position[slot] = absent;
    const last = this.#slots[--this.#count]!;
    if (last === slot) return;
    if (this.#due[last]! < this.#due[slot]!) this.#siftUp(position, last);
    else this.#siftDown(position, last);
  }

  clear(): void {
    this.#count = 0;
    this.#position.fill(absent);
  }

  #ensureCapacity(slot: number): void {
    const length = this.#due.length;
    if (slot < length) return;
    const capacity = Math.max(16, 2 * length, slot + 1);
    this.#due = grown(this.#due, capacity);
    this.#slots = grown(this.#slots, capacity);
    this.#position = grown(this.#position, capacity);
    this.#position.fill(absent, length);
  }

  /** Sifts `slot` up from `position`. */
  #siftUp(position: number, slot: number): void {
    const due = this.#due[slot]!;
    while (position > 0) {
      const parent = (position - 1) >>> 1;
      const other = this.#slots[parent]!;
      if (this.#due[other]! <= due) break;
      this.#move(other, position);
      position = parent;
    }
    this.#move(slot, position);
  }

  /** Sifts `slot` down from `position`. */
  #siftDown(position: number, slot: number): void {
    const due = this.#due[slot]!;
    for (;;) {
      let child = 2 * position + 1;
      if (child >= this.#count) break;
      const right = child + 1;
      if (right < this.#count && this.#due[this.#slots[right]!]! < this.#due[this.#slots[child]!]!) child = right;
      const other = this.#slots[child]!;
      if (this.#due[other]! >= due) break;
      this.#move(other, position);
      position = child;
    }
    this.#move(slot, position);
  }

  #move(slot: number, position: number): void {
    this.#slots[position] = slot;
    this.#position[slot] = position;
  }
}
