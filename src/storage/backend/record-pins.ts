/**
 * States of LMDB's file for native threads, which read records from its pages. A read transaction of LMDB holds each, so
 * that none of its pages is used anew.
 *
 * A state can be told only while no transaction is on its way to the file. Where reads are many, the one taken at a flush
 * therefore serves all of them until the next flush.
 * Thread: apply.
 */
import type { RecordSnapshot } from "../../platform/native/index.js";
import type { LmdbCommitter } from "./lmdb-committer.js";
import type { LmdbStores } from "./lmdb-stores.js";
import type { RecordPin } from "./backend.js";

class Pin implements RecordPin {
  readonly state: RecordSnapshot;
  readonly endMain: number;
  readonly #transaction: { done(): void };
  readonly #onUnused: (pin: Pin) => void;
  #isHeld = true;
  users = 0;

  constructor(state: RecordSnapshot, endMain: number, transaction: { done(): void }, onUnused: (pin: Pin) => void) {
    this.state = state;
    this.endMain = endMain;
    this.#transaction = transaction;
    this.#onUnused = onUnused;
  }

  release(): void {
    this.users--;
    if (this.users === 0) this.#onUnused(this);
  }

  /** Lets LMDB use the pages. */
  end(): void {
    if (!this.#isHeld) return;
    this.#isHeld = false;
    this.#transaction.done();
    this.state.release();
  }
}

export class RecordPins {
  readonly #committer: LmdbCommitter;
  #stores: LmdbStores;
  readonly #pins = new Set<Pin>();
  /** What further reads get. */
  #current: Pin | null = null;

  constructor(committer: LmdbCommitter, stores: LmdbStores) {
    this.#committer = committer;
    this.#stores = stores;
  }

  /** The newest state; undefined when it cannot be told now. All records below `endMain` are on the disk. */
  acquire(endMain: number): RecordPin | undefined {
    if (this.#current === null && this.#committer.isSettled) this.#pin(endMain);
    if (this.#current === null) return undefined;
    this.#current.users++;
    return this.#current;
  }

  #pin(endMain: number): void {
    const { root, records } = this.#stores;
    // First, so that LMDB takes none of the newest state's pages from now on.
    const transaction = root.useReadTransaction();
    const state = records.newest();
    if (state === null) return transaction.done();
    this.#current = new Pin(state, endMain, transaction, this.#onUnused);
    this.#pins.add(this.#current);
  }

  readonly #onUnused = (pin: Pin): void => {
    // While a transaction is on its way there would be no other for the next read.
    if (pin === this.#current && !this.#committer.isSettled) return;
    if (pin === this.#current) this.#current = null;
    this.#end(pin);
  };

  #end(pin: Pin): void {
    this.#pins.delete(pin);
    pin.end();
  }

  /** A transaction has been flushed, and no other has begun. */
  flushed(endMain: number): void {
    const previous = this.#current;
    if (previous === null) return;
    this.#current = null;
    if (previous.users === 0) this.#end(previous);
    else this.#pin(endMain);
  }

  /** Another file takes the place of the one that is open, which nobody writes any more: reads of it may go on. */
  switchTo(stores: LmdbStores): void {
    this.close();
    this.#stores = stores;
  }

  /** Nothing may be taken any more. */
  close(): void {
    this.#current = null;
    for (const pin of this.#pins) pin.end();
    this.#pins.clear();
  }
}
