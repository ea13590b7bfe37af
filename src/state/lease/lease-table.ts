/**
 * The replicated lease state: the leases and the keys attached to each. This table does not track expiry. The leader's
 * clock (`lease-clock.ts`) does, and an expiry reaches the table as a revoke in the Raft log.
 *
 * Thread: apply. Invariants: the table matches the backend's lease bucket, and a key is attached to the lease named by
 * its newest record if that lease exists.
 */
import { fail, sortInSlices } from "../../platform/base/index.js";
import {
  ErrLeaseExists,
  ErrLeaseNotFound,
  ErrLeaseTtlTooLarge,
  type EtcdErrorClass,
} from "../../proto/errors/index.js";
import { Bucket, type Backend } from "../../storage/backend/index.js";
import { AttachedKeys, type KeyVisitor, type KeyWalk } from "./attached-keys.js";
import { grown, IdTable } from "./id-table.js";
import { leaseIdOf } from "./lease-id.js";
import { readRecord, recordKey, recordValue } from "./lease-record.js";

/** Maximum TTL, in seconds. */
const ttlMax = 9_000_000_000;
/** Number of sort steps, and of records encoded, per time slice (about 1 ms). */
const sortSlice = 10_000;
const recordsSlice = 2_000;
const recordBytesMax = 8 + 40;

/** Notified of every lease change, in order to pass it on to the lease clock. */
export interface LeaseObserver {
  granted(low: number, high: number, ttl: number, remainingTtl: number): void;
  revoked(low: number, high: number): void;
  /** `remainingTtl` is the TTL in seconds that the next leader starts from; 0 means the full TTL. */
  checkpointed(low: number, high: number, remainingTtl: number): void;
}

export interface KeyObserver {
  /** Called when the lease of the key `bytes[start, end)` has changed. An ID of 0 means that it has none now. */
  keyMoved(bytes: Uint8Array, start: number, end: number, low: number, high: number): void;
}

/** All leases and their keys. Lease IDs are int64 values passed as two unsigned 32-bit halves. */
export class LeaseTable {
  readonly #backend: Backend;
  readonly #ttlMin: number;
  #ids: IdTable;
  #keys: AttachedKeys;
  /** Indexed by slot: the TTL and remaining TTL as stored in the backend. */
  #ttl = new Float64Array(0);
  #remainingTtl = new Float64Array(0);
  /** Remaining TTLs, by slot, from checkpoints that were not persisted to the backend. */
  #unstored = new Map<number, number>();
  observer: LeaseObserver | undefined = undefined;
  /** Is not notified by `adopt`. */
  keyObserver: KeyObserver | undefined = undefined;

  /** Loads the leases from the backend. `ttlMin` is in seconds (see `minimumTtl`). For `hashSeed`, see `IdTable`. */
  constructor(backend: Backend, ttlMin: number, hashSeed: number) {
    this.#ids = new IdTable(hashSeed);
    this.#keys = new AttachedKeys(this.#ids, hashSeed);
    this.#backend = backend;
    this.#ttlMin = ttlMin;
    for (const entry of backend.entries(Bucket.Lease)) {
      const { low, high, ttl, remainingTtl } = readRecord(entry);
      this.#add(low, high, ttl, remainingTtl);
    }
  }

  /**
   * Replaces this table's state with that of `other`, loaded from a snapshot. The observer sees every old lease revoked
   * and every new one granted.
   */
  adopt(other: LeaseTable): void {
    const { observer } = this;
    const revoked = (low: number, high: number): void => observer?.revoked(low, high);
    this.replayGrants({ granted: revoked, revoked: () => {}, checkpointed: () => {} });
    this.#ids = other.#ids;
    this.#keys = other.#keys;
    this.#ttl = other.#ttl;
    this.#remainingTtl = other.#remainingTtl;
    this.#unstored = other.#unstored;
    if (observer !== undefined) this.replayGrants(observer);
  }

  get count(): number {
    return this.#ids.count;
  }
  /** Number of keys attached to any lease. */
  get attachedKeys(): number {
    return this.#keys.count;
  }
  /** Total length of those keys. */
  get attachedKeyBytes(): number {
    return this.#keys.keyBytes;
  }

  has(low: number, high: number): boolean {
    return this.#ids.find(low, high) !== -1;
  }

  /** Returns the TTL in seconds. The lease must exist. */
  ttlOf(low: number, high: number): number {
    return this.#ttlAt(this.#slotOf(low, high));
  }

  /** Returns copies of the attached keys, in no particular order. The lease must exist. */
  keysOf(low: number, high: number): Uint8Array[] {
    return this.#keys.keysOf(this.#slotOf(low, high));
  }

  /** Returns the number of attached keys. The lease must exist. */
  keyCountOf(low: number, high: number): number {
    return this.#keys.countOf(this.#slotOf(low, high));
  }

  /** Returns whether every attached key satisfies `predicate`; see `AttachedKeys.every`. The lease must exist. */
  everyKey(low: number, high: number, by: object, predicate: (key: Uint8Array) => boolean): boolean {
    return this.#keys.every(this.#slotOf(low, high), by, predicate);
  }

  /** Starts iterating over the attached keys; see `AttachedKeys.walk`. The lease must exist. */
  walkKeys(low: number, high: number): KeyWalk {
    return this.#keys.walk(this.#slotOf(low, high));
  }

  /**
   * Returns the attached key at `position`, or null if it is unused. Iterate up to `positionCount` to scan the keys of
   * all leases.
   */
  keyAt(position: number): Uint8Array | null {
    return this.#keys.keyAt(position);
  }
  get positionCount(): number {
    return this.#keys.positionCount;
  }

  /** Yields every attached key with its lease ID. See `KeyLeases`. */
  *attached(): Generator<{ bytes: Uint8Array; length: number; low: number; high: number }> {
    for (let position = 0; position < this.positionCount; position++) {
      const keys = this.#keys;
      const slot = keys.slotAt(position);
      if (slot === -1) continue;
      const [low, high] = [this.#ids.low[slot]!, this.#ids.high[slot]!];
      yield { bytes: keys.readAt(position), length: keys.lengthAt(position), low, high };
    }
  }

  /** See `AttachedKeys.visitInOrder`. The lease must exist. */
  visitKeysInOrder(low: number, high: number, visitsMax: number, visit: KeyVisitor): Generator<undefined, void> {
    return this.#keys.visitInOrder(this.#slotOf(low, high), visitsMax, visit);
  }

  /**
   * Returns the lease bucket's contents as of this call: the key and value of each entry, in key order, in chunks. An
   * empty chunk only marks the end of a time slice.
   */
  bucketBytes(): Generator<Uint8Array> {
    const { count, end } = this.#ids;
    const slots = new Uint32Array(count);
    let filled = 0;
    for (let slot = 0; slot < end; slot++) if (this.#ids.isUsed(slot)) slots[filled++] = slot;
    const low = this.#ids.low.slice(0, end);
    const high = this.#ids.high.slice(0, end);
    return encodeChunks(slots, low, high, this.#ttl.slice(0, end), this.#remainingTtl.slice(0, end));
  }

  /**
   * Grants a lease, raising `ttl` to the minimum if needed (see `ttlOf`). Returns an error class, or null on success.
   */
  grant(low: number, high: number, ttl: number): EtcdErrorClass | null {
    if ((low | high) === 0) return ErrLeaseNotFound;
    if (ttl > ttlMax) return ErrLeaseTtlTooLarge;
    if (this.has(low, high)) return ErrLeaseExists;
    const granted = Math.max(ttl, this.#ttlMin);
    this.#add(low, high, granted, 0);
    this.#store(low, high, granted, 0);
    this.observer?.granted(low, high, granted, 0);
    return null;
  }

  /** Removes an existing lease. The caller must have deleted its keys first. */
  remove(low: number, high: number): void {
    const slot = this.#slotOf(low, high);
    this.#keys.removeLease(slot);
    this.#unstored.delete(slot);
    this.#ids.remove(slot);
    this.#backend.delete(Bucket.Lease, recordKey(low, high));
    this.observer?.revoked(low, high);
  }

  /**
   * Records a lease's remaining TTL for the next leader. Ignores an unknown lease. With `isStored`, the checkpoint is
   * persisted and survives a restart.
   */
  checkpoint(low: number, high: number, remainingTtl: number, isStored: boolean): void {
    const slot = this.#ids.find(low, high);
    if (slot === -1) return;
    if (isStored) {
      this.#unstored.delete(slot);
      this.#remainingTtl[slot] = remainingTtl;
      this.#ttl[slot] = this.#ttlAt(slot);
      this.#store(low, high, this.#ttl[slot], remainingTtl);
    } else this.#unstored.set(slot, remainingTtl);
    this.observer?.checkpointed(low, high, remainingTtl);
  }

  /** Called when the store has put the key `bytes[start, end)` with this lease. An ID of 0 means no lease. */
  keyPut(bytes: Uint8Array, start: number, end: number, low: number, high: number): void {
    const slot = (low | high) === 0 ? -1 : this.#ids.find(low, high);
    const previous = this.#keys.attach(bytes, start, end, slot);
    if (previous === slot) return;
    if (slot === -1) this.keyObserver?.keyMoved(bytes, start, end, 0, 0);
    else this.keyObserver?.keyMoved(bytes, start, end, low, high);
  }

  /** Called when the store has deleted the key. */
  keyDeleted(bytes: Uint8Array, start: number, end: number): void {
    if (this.#keys.attach(bytes, start, end, -1) !== -1) this.keyObserver?.keyMoved(bytes, start, end, 0, 0);
  }

  /** Reports every lease to `observer` as if it had just been granted. */
  replayGrants(observer: LeaseObserver): void {
    const ids = this.#ids;
    for (let slot = 0; slot < ids.end; slot++) {
      if (!ids.isUsed(slot)) continue;
      const remainingTtl = this.#unstored.get(slot) ?? this.#remainingTtl[slot]!;
      observer.granted(ids.low[slot]!, ids.high[slot]!, this.#ttlAt(slot), remainingTtl);
    }
  }

  /** Returns the TTL, raised to the current minimum in case the lease was granted under a lower one. */
  #ttlAt(slot: number): number {
    return Math.max(this.#ttl[slot]!, this.#ttlMin);
  }

  #slotOf(low: number, high: number): number {
    const slot = this.#ids.find(low, high);
    if (slot === -1) fail("lease: no such lease", { id: leaseIdOf(low, high).toString(16) });
    return slot;
  }

  #add(low: number, high: number, ttl: number, remainingTtl: number): void {
    const slot = this.#ids.add(low, high);
    if (slot >= this.#ttl.length) {
      this.#ttl = grown(this.#ttl, this.#ids.capacity);
      this.#remainingTtl = grown(this.#remainingTtl, this.#ids.capacity);
    }
    this.#ttl[slot] = ttl;
    this.#remainingTtl[slot] = remainingTtl;
    this.#keys.addLease(slot);
  }

  #store(low: number, high: number, ttl: number, remainingTtl: number): void {
    this.#backend.put(Bucket.Lease, recordKey(low, high), recordValue(low, high, ttl, remainingTtl));
  }
}

function* encodeChunks(
  slots: Uint32Array,
  low: Uint32Array,
  high: Uint32Array,
  ttl: Float64Array,
  remainingTtl: Float64Array,
): Generator<Uint8Array> {
  const before = (a: number, b: number): boolean => (high[a] === high[b] ? low[a]! < low[b]! : high[a]! < high[b]!);
  const sorting = sortInSlices(slots, before, sortSlice);
  const none = new Uint8Array(0);
  let step = sorting.next();
  for (; step.done !== true; step = sorting.next()) yield none;
  const sorted = step.value;
  const chunk = new Uint8Array(recordsSlice * recordBytesMax);
  let at = 0;
  for (const [i, slot] of sorted.entries()) {
    chunk.set(recordKey(low[slot]!, high[slot]!), at);
    const value = recordValue(low[slot]!, high[slot]!, ttl[slot]!, remainingTtl[slot]!);
    chunk.set(value, at + 8);
    at += 8 + value.length;
    if ((i + 1) % recordsSlice > 0) continue;
    yield chunk.subarray(0, at);
    at = 0;
  }
  yield chunk.subarray(0, at);
}

/** Returns the minimum TTL in seconds: 1.5 election timeouts in whole ticks, rounded up to a second. */
export function minimumTtl(config: { readonly electionTimeout: number; readonly heartbeatInterval: number }): number {
  const electionTicks = Math.floor(config.electionTimeout / config.heartbeatInterval);
  return Math.ceil((Math.floor((3 * electionTicks) / 2) * config.heartbeatInterval) / 1000);
}
