/**
 * Tracks lease expiry on the leader. The clock learns of leases from the apply thread, renews them, and reports those
 * that have expired. A lease is removed only when its revoke has gone through the Raft log and been applied.
 *
 * Time comes from an injected monotonic clock, so wall-clock jumps have no effect. No lease expires while this member
 * is not the leader. A new leader restarts each lease with its full TTL (or its checkpointed remaining TTL) plus an
 * extension, because clients may have lost that much time.
 *
 * Thread: main. Invariants: each lease has one slot, and `#expiry` is Infinity while this member is not the leader.
 */
import { CheckpointSchedule } from "./checkpoint-schedule.js";
import { ExpiryHeap } from "./expiry-heap.js";
import { grown, IdTable } from "./id-table.js";
import type { LeaseObserver } from "./lease-table.js";
import { sortByTime } from "./sort-times.js";

/** Time after which a revoke that has not been applied is proposed again (etcd's expired lease retry interval). */
const retryMs = 3_000;
/**
 * With at least this many leases, a new leader spreads out their expiry to 3/4 of this number per second (etcd's lease
 * revoke rate).
 */
const spreadThreshold = 1_000;
const spreadPerSecond = (3 * spreadThreshold) / 4;
/** Minimum difference between timestamps, so that leases granted within one millisecond expire in grant order. */
const stepMs = 0.001;

export const Renewal = {
  /** The lease is unknown here. Its grant may not have been applied yet. */
  Unknown: 0,
  Renewed: 1,
  /** The lease is being revoked, or this member is not the leader. */
  Ending: 2,
  /** The lease has an applied or in-flight checkpoint. A checkpoint of 0 must restore its full TTL first. */
  Checkpointed: 3,
} as const;
export type Renewal = (typeof Renewal)[keyof typeof Renewal];

export class LeaseClock implements LeaseObserver {
  readonly #nowMs: () => number;
  readonly #ids: IdTable;
  /** Leases whose revoke has not been proposed, ordered by expiry time. */
  readonly #expiries = new ExpiryHeap();
  /** Leases whose revoke has been proposed, ordered by retry time. */
  readonly #retries = new ExpiryHeap();
  readonly #checkpoints: CheckpointSchedule;
  // Indexed by slot. TTLs are in seconds.
  #ttl = new Float64Array(0);
  #remainingTtl = new Float64Array(0);
  #expiry = new Float64Array(0);
  #isLeader = false;
  /** The previous leader may still accept renewals until this time. */
  #previousLeaderUntilMs = -Infinity;
  /** The TTL of a lease that this leader has not granted or renewed starts at this time. */
  #restartMs = -Infinity;
  #lastTimestamp = 0;
  /** Total number of renewals (etcd_debugging_lease_renewed_total). */
  renewedCount = 0;

  /**
   * `nowMs` is a monotonic clock in milliseconds. For `hashSeed`, see `IdTable`. `checkpointIntervalMs` is Infinity if
   * checkpoints are disabled.
   */
  constructor(nowMs: () => number, hashSeed: number, checkpointIntervalMs = Infinity) {
    this.#nowMs = nowMs;
    this.#ids = new IdTable(hashSeed);
    this.#checkpoints = new CheckpointSchedule(checkpointIntervalMs);
  }

  get count(): number {
    return this.#ids.count;
  }
  /** Number of leases whose revoke is proposed but not yet applied. */
  get revokingCount(): number {
    return this.#retries.count;
  }
  /** Number of checkpoints that are proposed but not yet applied. */
  get checkpointsInFlight(): number {
    return this.#checkpoints.inFlightCount;
  }
  /** Whether the last checkpoint was proposed so long ago that those in flight may have been lost. */
  get areCheckpointsLate(): boolean {
    return this.#checkpoints.areLate(this.#nowMs());
  }

  /**
   * Starts tracking a lease. With `isFromPreviousLeader`, a previous leader may have granted and since renewed it, so
   * it gets what remains of the new leader's extension. (etcd does not extend such a lease.)
   */
  granted(low: number, high: number, ttl: number, remainingTtl: number, isFromPreviousLeader = false): void {
    let slot = this.#ids.find(low, high);
    if (slot === -1) slot = this.#add(low, high);
    this.#ttl[slot] = ttl;
    this.#remainingTtl[slot] = remainingTtl;
    this.#retries.remove(slot);
    this.#expiry[slot] = Infinity;
    if (!this.#isLeader) return;
    const now = this.#uniqueTimestamp();
    this.#refresh(slot, now, isFromPreviousLeader ? Math.max(0, this.#restartMs - now) : 0);
    this.#checkpoints.schedule(slot, this.#effectiveTtlMs(slot), now);
  }

  /** Removes a lease. Returns true if it had expired and this member proposed its revoke. */
  revoked(low: number, high: number): boolean {
    const slot = this.#ids.find(low, high);
    if (slot === -1) return false;
    const wasRevoking = this.#retries.has(slot);
    this.#retries.remove(slot);
    this.#expiries.remove(slot);
    this.#checkpoints.remove(slot);
    this.#ids.remove(slot);
    return wasRevoking;
  }

  /**
   * Records a checkpoint, which takes effect at the next leader change. With `isFromPreviousLeader`, it takes effect
   * now.
   */
  checkpointed(low: number, high: number, remainingTtl: number, isFromPreviousLeader = false): void {
    const slot = this.#ids.find(low, high);
    if (slot === -1) return;
    const missingMs = 1000 * this.#ttl[slot]! - this.#effectiveTtlMs(slot);
    this.#remainingTtl[slot] = remainingTtl;
    this.#checkpoints.applied(slot, remainingTtl);
    if (!this.#isLeader) return;
    if (this.#expiries.has(slot)) {
      if (isFromPreviousLeader) this.#refresh(slot, this.#restartMs, 0);
      // The checkpoint was cleared for a pending renewal, so give back the time that it had deducted.
      else if (remainingTtl <= 0) this.#refresh(slot, this.#expiry[slot]! + missingMs - this.#effectiveTtlMs(slot), 0);
    }
    this.#checkpoints.schedule(slot, this.#effectiveTtlMs(slot), this.#nowMs());
  }

  /**
   * Starts the countdown of all leases when this member becomes the leader. Each is extended by `extendMs`, and until
   * its next renewal also by `graceMs`.
   */
  promote(extendMs: number, graceMs = 0): void {
    this.#isLeader = true;
    const now = this.#uniqueTimestamp();
    this.#previousLeaderUntilMs = now + extendMs;
    this.#restartMs = now + extendMs + graceMs;
    const ids = this.#ids;
    for (let slot = 0; slot < ids.end; slot++) {
      if (!ids.isUsed(slot)) continue;
      this.#refresh(slot, this.#restartMs, 0);
      this.#checkpoints.schedule(slot, this.#effectiveTtlMs(slot), now);
    }
    if (this.count >= spreadThreshold) this.#spread();
  }

  /** Stops all countdowns when this member loses leadership. */
  demote(): void {
    this.#isLeader = false;
    this.#expiries.clear();
    this.#retries.clear();
    this.#checkpoints.clear();
    this.#expiry.fill(Infinity);
  }

  /**
   * Restarts a lease's TTL, keeping what remains of the new leader's extension. The client's next renewal may go to a
   * partitioned previous leader, which keeps accepting renewals for half an election timeout.
   */
  renew(low: number, high: number): Renewal {
    const slot = this.#ids.find(low, high);
    if (slot === -1) return Renewal.Unknown;
    if (!this.#isLeader || this.#retries.has(slot)) return Renewal.Ending;
    if (this.#remainingTtl[slot]! > 0 || this.#checkpoints.isInFlight(slot)) {
      // The lease must not expire while the renewal waits for its checkpoint to be cleared.
      if (this.remainingMs(low, high) < this.#effectiveTtlMs(slot)) this.#refresh(slot, this.#nowMs(), 0);
      return Renewal.Checkpointed;
    }
    const now = this.#uniqueTimestamp();
    const extendedUntil = Math.min(this.#expiry[slot]! - this.#effectiveTtlMs(slot), this.#previousLeaderUntilMs);
    this.#refresh(slot, now, Math.max(0, extendedUntil - now));
    this.renewedCount++;
    return Renewal.Renewed;
  }

  /** Returns a lease's granted TTL in seconds, or 0 if it is unknown. */
  ttlOf(low: number, high: number): number {
    const slot = this.#ids.find(low, high);
    return slot === -1 ? 0 : this.#ttl[slot]!;
  }

  /** Returns a lease's remaining milliseconds, which are negative if it is overdue, or NaN if it is unknown. */
  remainingMs(low: number, high: number): number {
    const slot = this.#ids.find(low, high);
    return slot === -1 ? Number.NaN : this.#expiry[slot]! - this.#nowMs();
  }

  /**
   * Calls `revoke` for the leases that had expired at `untilMs` and marks them as being revoked, until `revokesMax`
   * revokes are in flight. Also calls it again for each lease whose revoke has not been applied within `retryMs`.
   */
  takeExpired(revokesMax: number, revoke: (low: number, high: number) => void, untilMs = this.#nowMs()): void {
    const now = this.#nowMs();
    const ids = this.#ids;
    for (let slot; (slot = this.#retries.takeDue(now, now + retryMs)) !== -1;) revoke(ids.low[slot]!, ids.high[slot]!);
    while (this.#retries.count < revokesMax) {
      const slot = this.#expiries.first;
      if (slot === -1 || this.#expiries.dueOf(slot) > untilMs) break;
      this.#expiries.remove(slot);
      this.#retries.set(slot, now + retryMs);
      revoke(ids.low[slot]!, ids.high[slot]!);
    }
  }

  /**
   * Examines up to `countMax` leases whose checkpoint is due, and calls `each` with their remaining TTL in seconds,
   * rounded up. Skips leases that have their full TTL or no time left.
   */
  takeCheckpoints(countMax: number, each: (low: number, high: number, remainingTtl: number) => void): void {
    const now = this.#nowMs();
    const ids = this.#ids;
    for (let i = 0; i < countMax; i++) {
      const slot = this.#checkpoints.takeDue(now);
      if (slot === -1) return;
      const remainingTtl = Math.ceil((this.#expiry[slot]! - now) / 1000);
      if (remainingTtl <= 0 || remainingTtl >= this.#ttl[slot]! || this.#checkpoints.isClearing(slot)) continue;
      this.#checkpoints.proposed(slot, now);
      each(ids.low[slot]!, ids.high[slot]!, remainingTtl);
    }
  }

  /**
   * Records that a lease's checkpoint must be cleared. Returns true if the caller must now propose a checkpoint of 0.
   */
  beginClear(low: number, high: number): boolean {
    const slot = this.#ids.find(low, high);
    return slot !== -1 && this.#checkpoints.beginClear(slot, this.#nowMs());
  }

  /** Calls `each` for up to `countMax` leases whose checkpoint of 0 is overdue and must be proposed again. */
  takeLateClears(countMax: number, each: (low: number, high: number) => void): void {
    const now = this.#nowMs();
    const ids = this.#ids;
    for (let i = 0; i < countMax; i++) {
      const slot = this.#checkpoints.takeLateClear(now);
      if (slot === -1) return;
      each(ids.low[slot]!, ids.high[slot]!);
    }
  }

  /** Returns a copy of all leases, unordered: their IDs as little-endian int64, and their expiry times. */
  all(): { readonly ids: Uint32Array; readonly ends: Float64Array } {
    const { count, end, low, high } = this.#ids;
    const ids = new Uint32Array(2 * count);
    const ends = new Float64Array(count);
    let at = 0;
    for (let slot = 0; slot < end; slot++) {
      if (!this.#ids.isUsed(slot)) continue;
      ids[2 * at] = low[slot]!;
      ids[2 * at + 1] = high[slot]!;
      ends[at++] = this.#expiry[slot]!;
    }
    return { ids, ends };
  }

  #slotsByExpiry(): Uint32Array {
    const ids = this.#ids;
    const slots = new Uint32Array(ids.count);
    let count = 0;
    for (let slot = 0; slot < ids.end; slot++) if (ids.isUsed(slot)) slots[count++] = slot;
    return sortByTime(slots, count, this.#expiry);
  }

  /** Returns the current time, adjusted so that successive results strictly increase. */
  #uniqueTimestamp(): number {
    this.#lastTimestamp = Math.max(this.#nowMs(), this.#lastTimestamp + stepMs);
    return this.#lastTimestamp;
  }

  #add(low: number, high: number): number {
    const slot = this.#ids.add(low, high);
    if (slot >= this.#ttl.length) {
      const { capacity } = this.#ids;
      this.#ttl = grown(this.#ttl, capacity);
      this.#remainingTtl = grown(this.#remainingTtl, capacity);
      this.#expiry = grown(this.#expiry, capacity);
    }
    return slot;
  }

  #effectiveTtlMs(slot: number): number {
    return 1000 * (this.#remainingTtl[slot]! > 0 ? this.#remainingTtl[slot]! : this.#ttl[slot]!);
  }

  #refresh(slot: number, now: number, extendMs: number): void {
    const expiry = now + extendMs + this.#effectiveTtlMs(slot);
    this.#expiry[slot] = expiry;
    this.#expiries.set(slot, expiry);
  }

  /** Postpones each expiry until at least 1 / `spreadPerSecond` seconds after the one before it. */
  #spread(): void {
    // Refilling the heap in ascending order takes constant time per lease.
    this.#expiries.clear();
    let expiry = -Infinity;
    for (const slot of this.#slotsByExpiry()) {
      expiry = Math.max(this.#expiry[slot]!, expiry + 1000 / spreadPerSecond);
      this.#expiry[slot] = expiry;
      this.#expiries.set(slot, expiry);
    }
  }
}
