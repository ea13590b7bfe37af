/**
 * When leases end: the leader's business alone. The clock hears from apply which leases there are, renews them,
 * and names those whose time has come; they end when their revoke has gone through the log and apply tells of it.
 *
 * Time is handed in, in milliseconds that never go back, so that a jump of the wall clock moves nothing. Without
 * leadership no lease ends; a new leader gives each its full time again (what a checkpoint has left of it, if there
 * was one) and an election timeout on top, for its clients may have lost that much.
 *
 * Thread: main. Invariant: each lease has one slot; `#expiry` is Infinity as long as this member does not lead.
 */
import { CheckpointSchedule } from "./checkpoint-schedule.js";
import { ExpiryHeap } from "./expiry-heap.js";
import { grown, IdTable } from "./id-table.js";
import type { LeaseObserver } from "./lease-table.js";
import { sortByTime } from "./sort-times.js";

/** A revoke that has not come back after so long is asked for again (etcd's expired lease retry interval). */
const retryMs = 3_000;
/** From so many leases on a new leader spreads their ends, to three quarters of it a second (etcd's revoke rate). */
const spreadThreshold = 1_000;
const spreadPerSecond = (3 * spreadThreshold) / 4;
/** Times are told apart by this, so that leases of one millisecond end in the order in which they were granted. */
const stepMs = 0.001;

export const Renewal = {
  /** No such lease is known here: it may be on its way. */
  Unknown: 0,
  Renewed: 1,
  /** Its revoke is in the log, or this member does not lead. */
  Ending: 2,
  /** The log holds less than its whole time, or may soon: a checkpoint of 0 is to go through it first. */
  Checkpointed: 3,
} as const;
export type Renewal = (typeof Renewal)[keyof typeof Renewal];

export class LeaseClock implements LeaseObserver {
  readonly #nowMs: () => number;
  readonly #ids: IdTable;
  /** Leases by their end, those alone whose revoke has not been asked for. */
  readonly #expiries = new ExpiryHeap();
  /** Those whose revoke has been asked for, by the time to ask again. */
  readonly #retries = new ExpiryHeap();
  readonly #checkpoints: CheckpointSchedule;
  // By slot; TTLs in seconds.
  #ttl = new Float64Array(0);
  #remainingTtl = new Float64Array(0);
  #expiry = new Float64Array(0);
  #isLeader = false;
  /** Up to here the former leader may answer renewals yet. */
  #previousLeaderUntilMs = -Infinity;
  #lastTimestamp = 0;
  /** Renewals so far (etcd_debugging_lease_renewed_total). */
  renewedCount = 0;

  /**
   * `nowMs`: milliseconds that never go back. `hashBasis`: see `IdTable`. `checkpointIntervalMs`: Infinity when
   * checkpoints are off.
   */
  constructor(nowMs: () => number, hashSeed: number, checkpointIntervalMs = Infinity) {
    this.#nowMs = nowMs;
    this.#ids = new IdTable(hashSeed);
    this.#checkpoints = new CheckpointSchedule(checkpointIntervalMs);
  }

  get count(): number {
    return this.#ids.count;
  }
  /** Leases whose revoke has been asked for and has not come back. */
  get revokingCount(): number {
    return this.#retries.count;
  }
  /** Checkpoints that were named and have not come back. */
  get checkpointsInFlight(): number {
    return this.#checkpoints.inFlightCount;
  }
  /** Whether the last of those was named so long ago that they may have been lost. */
  get areCheckpointsLate(): boolean {
    return this.#checkpoints.areLate(this.#nowMs());
  }

  /**
   * `isFormer`: a former leader may have granted it, and renewed it since, so that it gets what is left of the time that
   * a new leader gives on top. (etcd gives such a lease nothing.)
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
    this.#refresh(slot, now, isFromPreviousLeader ? Math.max(0, this.#previousLeaderUntilMs - now) : 0);
    this.#checkpoints.schedule(slot, this.#effectiveTtlMs(slot), now);
  }

  /** True: its end had been asked for here. */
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

  /** Counts at the next change of leader. `isFormer`: a former leader has written it, so that it counts at this one. */
  checkpointed(low: number, high: number, remainingTtl: number, isFromPreviousLeader = false): void {
    const slot = this.#ids.find(low, high);
    if (slot === -1) return;
    const missingMs = 1000 * this.#ttl[slot]! - this.#effectiveTtlMs(slot);
    this.#remainingTtl[slot] = remainingTtl;
    this.#checkpoints.applied(slot, remainingTtl);
    if (!this.#isLeader) return;
    if (this.#expiries.has(slot)) {
      if (isFromPreviousLeader) this.#refresh(slot, this.#previousLeaderUntilMs, 0);
      // Its client has asked for a renewal, which follows.
      else if (remainingTtl <= 0) this.#refresh(slot, this.#expiry[slot]! + missingMs - this.#effectiveTtlMs(slot), 0);
    }
    this.#checkpoints.schedule(slot, this.#effectiveTtlMs(slot), this.#nowMs());
  }

  /** This member leads now. `extendMs`: added to each lease's time. */
  promote(extendMs: number): void {
    this.#isLeader = true;
    const now = this.#uniqueTimestamp();
    this.#previousLeaderUntilMs = now + extendMs;
    const ids = this.#ids;
    for (let slot = 0; slot < ids.end; slot++) {
      if (!ids.isUsed(slot)) continue;
      this.#refresh(slot, now, extendMs);
      this.#checkpoints.schedule(slot, this.#effectiveTtlMs(slot), now);
    }
    if (this.count >= spreadThreshold) this.#spread(now, extendMs);
  }

  /** This member leads no longer: nothing ends here. */
  demote(): void {
    this.#isLeader = false;
    this.#expiries.clear();
    this.#retries.clear();
    this.#checkpoints.clear();
    this.#expiry.fill(Infinity);
  }

  /**
   * Starts a lease's time anew, and takes nothing of what a new leader has given it on top: the client's next renewal
   * may go to the former leader, which answers for half an election timeout yet when it is cut off from the others.
   */
  renew(low: number, high: number): Renewal {
    const slot = this.#ids.find(low, high);
    if (slot === -1) return Renewal.Unknown;
    if (!this.#isLeader || this.#retries.has(slot)) return Renewal.Ending;
    if (this.#remainingTtl[slot]! > 0 || this.#checkpoints.isInFlight(slot)) return Renewal.Checkpointed;
    const now = this.#uniqueTimestamp();
    const extendedUntil = Math.min(this.#expiry[slot]! - this.#effectiveTtlMs(slot), this.#previousLeaderUntilMs);
    this.#refresh(slot, now, Math.max(0, extendedUntil - now));
    this.renewedCount++;
    return Renewal.Renewed;
  }

  /** A lease's whole time in seconds; 0: unknown here. */
  ttlOf(low: number, high: number): number {
    const slot = this.#ids.find(low, high);
    return slot === -1 ? 0 : this.#ttl[slot]!;
  }

  /** Milliseconds that a lease has left, less than 0 when its end is due; NaN: unknown here. */
  remainingMs(low: number, high: number): number {
    const slot = this.#ids.find(low, high);
    return slot === -1 ? Number.NaN : this.#expiry[slot]! - this.#nowMs();
  }

  /**
   * Names leases whose end is due by `end`, and takes it that their revoke is asked for then: as long as there are
   * less than `endingMax` of them. One that was named before is named again when its revoke has not come for long.
   */
  takeExpired(revokesMax: number, revoke: (low: number, high: number) => void): void {
    const now = this.#nowMs();
    const ids = this.#ids;
    for (let slot; (slot = this.#retries.takeDue(now, now + retryMs)) !== -1;) revoke(ids.low[slot]!, ids.high[slot]!);
    while (this.#retries.count < revokesMax) {
      const slot = this.#expiries.first;
      if (slot === -1 || this.#expiries.dueOf(slot) > now) break;
      this.#expiries.remove(slot);
      this.#retries.set(slot, now + retryMs);
      revoke(ids.low[slot]!, ids.high[slot]!);
    }
  }

  /**
   * Looks at leases whose checkpoint is due, at most `countMax`, and names them and the seconds that each has left,
   * rounded up; those that have their whole time, or none, are passed over.
   */
  takeCheckpoints(countMax: number, each: (low: number, high: number, remainingTtl: number) => void): void {
    const now = this.#nowMs();
    const ids = this.#ids;
    for (let i = 0; i < countMax; i++) {
      const slot = this.#checkpoints.takeDue(now);
      if (slot === -1) return;
      const remainingTtl = Math.ceil((this.#expiry[slot]! - now) / 1000);
      if (remainingTtl <= 0 || remainingTtl >= this.#ttl[slot]!) continue;
      this.#checkpoints.proposed(slot, now);
      each(ids.low[slot]!, ids.high[slot]!, remainingTtl);
    }
  }

  /** The log is to hold the whole time of a lease again. True: a checkpoint of 0 is to be proposed now. */
  beginClear(low: number, high: number): boolean {
    const slot = this.#ids.find(low, high);
    return slot !== -1 && this.#checkpoints.beginClear(slot, this.#nowMs());
  }

  /** Names leases whose checkpoint of 0 was proposed and has not come back for long, at most `countMax`. */
  takeLateClears(countMax: number, each: (low: number, high: number) => void): void {
    const now = this.#nowMs();
    const ids = this.#ids;
    for (let i = 0; i < countMax; i++) {
      const slot = this.#checkpoints.takeLateClear(now);
      if (slot === -1) return;
      each(ids.low[slot]!, ids.high[slot]!);
    }
  }

  /** All leases as they are now, in no order: the IDs as little-endian int64, and when each ends. */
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

  /** A time of its own for each caller. */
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

  /**
   * Puts off ends that would come too close together. As in etcd: of each second's leases those beyond the rate get
   * a share of a second more, and the next second begins where theirs ends.
   */
  #spread(now: number, extendMs: number): void {
    const slots = this.#slotsByExpiry();
    let base = this.#expiry[slots[0]!]! - now;
    let next = base + 1000;
    let count = 0;
    for (const slot of slots) {
      const remaining = this.#expiry[slot]! - now;
      if (remaining > next) {
        base = remaining;
        next = base + 1000;
        count = 1;
        continue;
      }
      if (++count <= spreadPerSecond) continue;
      const delay = (1000 * count) / spreadPerSecond - (remaining - base);
      next = base + delay;
      this.#refresh(slot, now, delay + extendMs);
    }
  }
}
