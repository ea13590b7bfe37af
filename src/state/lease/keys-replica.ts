/**
 * A copy of the leases' keys, which follows a `LeaseTable` on another thread. It contains only leases that have keys.
 *
 * Thread: main.
 */
import { AttachedKeys, type KeyWalk } from "./attached-keys.js";
import { IdTable } from "./id-table.js";
import type { KeyObserver } from "./lease-table.js";

export class KeysReplica implements KeyObserver {
  readonly #ids: IdTable;
  readonly #keys: AttachedKeys;

  /** For `hashSeed`, see `IdTable`. */
  constructor(hashSeed: number) {
    this.#ids = new IdTable(hashSeed);
    this.#keys = new AttachedKeys(this.#ids, hashSeed);
  }

  keyMoved(bytes: Uint8Array, start: number, end: number, low: number, high: number): void {
    let slot = this.#ids.find(low, high);
    if (slot === -1 && (low | high) !== 0) {
      slot = this.#ids.add(low, high);
      this.#keys.addLease(slot);
    }
    const previous = this.#keys.attach(bytes, start, end, slot);
    if (previous !== -1 && this.#keys.countOf(previous) === 0) this.#ids.remove(previous);
  }

  hasKeys(low: number, high: number): boolean {
    return this.#ids.find(low, high) !== -1;
  }

  /** See `AttachedKeys.walk`. The lease must have keys. */
  walkKeys(low: number, high: number): KeyWalk {
    return this.#keys.walk(this.#ids.find(low, high));
  }
}
