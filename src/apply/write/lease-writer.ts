/**
 * Applies lease entries: grants, revokes and checkpoints. A revoke deletes the lease's keys in key order, all in one
 * revision, and then the lease. It runs in slices, because a lease can have any number of keys.
 */
import { ErrLeaseNotFound, type EtcdErrorClass } from "../../proto/errors/index.js";
import type { LeaseTable } from "../../state/lease/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import { FieldCursor } from "../../proto/index.js";
import type { Authorizer } from "../requests/authorizer.js";
import type { KvCounts } from "../requests/metrics.js";

export class LeaseWriter {
  readonly #store: MvccStore;
  readonly #leases: LeaseTable;
  readonly #counts: KvCounts;
  readonly #cursor = new FieldCursor();
  // The current request's lease: the low and high 32 bits of its ID, and its TTL.
  #low = 0;
  #high = 0;
  #ttl = 0;
  /** Deletes the keys of the revoke in progress. */
  #deletion: Generator<undefined, void> | null = null;
  readonly #deleteKey = (bytes: Uint8Array, length: number): void => this.#store.deleteKey(bytes, 0, length);
  /** Number of leases revoked, for the metric etcd_debugging_lease_revoked_total. */
  revokedCount = 0;

  constructor(store: MvccStore, leases: LeaseTable, counts: KvCounts) {
    this.#store = store;
    this.#leases = leases;
    this.#counts = counts;
  }

  get low(): number {
    return this.#low;
  }
  get high(): number {
    return this.#high;
  }
  /** TTL in seconds that was granted to the current request's lease. */
  get grantedTtl(): number {
    return this.#leases.ttlOf(this.#low, this.#high);
  }

  /** Applies a LeaseGrantRequest (field 1: TTL, field 2: ID). */
  grant(bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    const cursor = this.#cursor;
    this.#low = this.#high = this.#ttl = 0;
    cursor.reset(bytes, start, end);
    while (cursor.next()) {
      if (cursor.tag === 0x08) this.#ttl = cursor.int64;
      else if (cursor.tag === 0x10) this.#readId();
    }
    return this.#leases.grant(this.#low, this.#high, this.#ttl);
  }

  /**
   * Starts a LeaseRevokeRequest (field 1: ID). Unless it returns an error, call `stepRevoke` until that returns true.
   */
  beginRevoke(bytes: Uint8Array, start: number, end: number, authorizer: Authorizer): EtcdErrorClass | null {
    const cursor = this.#cursor;
    this.#low = this.#high = 0;
    cursor.reset(bytes, start, end);
    while (cursor.next()) if (cursor.tag === 0x08) this.#readId();
    if (!this.#leases.has(this.#low, this.#high)) return ErrLeaseNotFound;
    const denial = authorizer.isEnabled ? authorizer.checkLease(this.#low, this.#high) : null;
    if (denial !== null) return denial;
    const keys = this.#leases.keyCountOf(this.#low, this.#high);
    this.#counts.deletes += keys;
    if (keys > 1) this.#counts.txns++;
    this.#store.begin();
    return null;
  }

  /**
   * Runs one time slice of the lease revoke, deleting at most `keysMax` keys. Returns true when the lease has been
   * removed.
   */
  stepRevoke(keysMax: number): boolean {
    this.#deletion ??= this.#leases.visitKeysInOrder(this.#low, this.#high, keysMax, this.#deleteKey);
    if (this.#deletion.next().done !== true) return false;
    this.#deletion = null;
    this.#store.end();
    this.#leases.remove(this.#low, this.#high);
    this.revokedCount++;
    return true;
  }

  /**
   * Applies a LeaseCheckpointRequest (repeated field 1: LeaseCheckpoint {1: ID, 2: remaining_TTL}). If `persist` is
   * true, the checkpoints survive a restart.
   */
  checkpoint(bytes: Uint8Array, start: number, end: number, persist: boolean): void {
    const each = new FieldCursor();
    each.reset(bytes, start, end);
    while (each.next()) if (each.tag === 0x0a) this.#checkpointOne(bytes, each.start, each.end, persist);
  }

  #checkpointOne(bytes: Uint8Array, start: number, end: number, persist: boolean): void {
    const cursor = this.#cursor;
    this.#low = this.#high = this.#ttl = 0;
    cursor.reset(bytes, start, end);
    while (cursor.next()) {
      if (cursor.tag === 0x08) this.#readId();
      else if (cursor.tag === 0x10) this.#ttl = cursor.int64;
    }
    this.#leases.checkpoint(this.#low, this.#high, this.#ttl, persist);
  }

  #readId(): void {
    this.#low = this.#cursor.low >>> 0;
    this.#high = this.#cursor.high >>> 0;
  }
}
