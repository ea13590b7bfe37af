/**
 * Pins committed states of the LMDB file for native threads, which read records directly from its pages. Each pin holds
 * an LMDB read transaction, so that its pages are not reused.
 *
 * A state can only be captured while no transaction is writing pages. It is therefore captured just before each one, and
 * serves all reads until that transaction is flushed. If a read has captured it earlier, that pin is kept instead.
 *
 * Thread: the apply thread.
 */
import { fail } from "../../platform/base/index.js";
import type { RecordSnapshot } from "../../platform/native/index.js";
import type { LmdbCommitter } from "./lmdb-committer.js";
import type { LmdbStores } from "./lmdb-stores.js";
import type { RecordPin } from "./backend.js";
import { Digests } from "./checks.js";

class Pin implements RecordPin {
  readonly state: RecordSnapshot;
  readonly endMain: number;
  readonly #transaction: { done(): void };
  readonly #onUnused: (pin: Pin) => void;
  #isHeld = true;
  #consistentIndex: number | undefined;
  users = 0;

  constructor(state: RecordSnapshot, endMain: number, transaction: { done(): void }, onUnused: (pin: Pin) => void) {
    this.state = state;
    this.endMain = endMain;
    this.#transaction = transaction;
    this.#onUnused = onUnused;
  }

  /** The index of the last entry in the state, or Infinity if the state does not record it. */
  get consistentIndex(): number {
    if (this.#consistentIndex !== undefined) return this.#consistentIndex;
    const digests = this.state.digests();
    return (this.#consistentIndex = digests === null ? Infinity : Digests.consistentIndexOf(digests));
  }

  release(): void {
    if (this.users <= 0) fail("backend: pin released more often than it was acquired", { users: this.users });
    this.users--;
    if (this.users === 0) this.#onUnused(this);
  }

  /** Ends the read transaction, which allows LMDB to reuse the pages. */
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
  /** The pin that new reads share. */
  #current: Pin | null = null;

  constructor(committer: LmdbCommitter, stores: LmdbStores) {
    this.#committer = committer;
    this.#stores = stores;
  }

  /**
   * Pins the newest state, or returns undefined if the file cannot be mapped. All records below `endMain`, and all
   * entries up to `flushedIndex`, must be on disk.
   */
  acquire(endMain: number, flushedIndex: number): RecordPin | undefined {
    if (this.#current === null && this.#committer.isSettled) this.#pin(endMain);
    // A corrupt meta page can make native code take the previous commit for the newest one.
    if (this.#current === null || this.#current.consistentIndex < flushedIndex) return undefined;
    this.#current.users++;
    return this.#current;
  }

  #pin(endMain: number): void {
    const { root, records } = this.#stores;
    // Start the read transaction first, so that LMDB cannot reuse any page of the newest state.
    const transaction = root.useReadTransaction();
    const state = records.newest();
    if (state === null) return transaction.done();
    this.#current = new Pin(state, endMain, transaction, this.#onUnused);
    this.#pins.add(this.#current);
  }

  readonly #onUnused = (pin: Pin): void => {
    if (pin !== this.#current) this.#end(pin);
  };

  #end(pin: Pin): void {
    this.#pins.delete(pin);
    pin.end();
  }

  /** Called before a transaction starts to write pages. */
  writing(endMain: number): void {
    if (this.#current === null) this.#pin(endMain);
  }

  /** Called after a transaction is flushed and before the next one starts. */
  flushed(): void {
    const previous = this.#current;
    this.#current = null;
    if (previous?.users === 0) this.#end(previous);
  }

  /** Switches to a replacement file. Reads of the old file may continue, because it is no longer written. */
  switchTo(stores: LmdbStores): void {
    this.close();
    this.#stores = stores;
  }

  /** Ends all pins, whether or not they are in use. */
  close(): void {
    this.#current = null;
    for (const pin of this.#pins) pin.end();
    this.#pins.clear();
  }
}
