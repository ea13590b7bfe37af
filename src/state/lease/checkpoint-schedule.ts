/**
 * Schedules lease checkpoints, which record a long lease's remaining TTL in the Raft log so that the next leader does
 * not restart it with its full TTL. Also tracks the checkpoints that must be cleared before a lease can be renewed.
 *
 * As in etcd, a lease with more than one interval left is due for a checkpoint one interval after its grant, the
 * leader's promotion, or its last checkpoint. Unlike in etcd, each lease has exactly one due time, and it stays
 * scheduled until the checkpoint is applied, so a lost proposal is retried.
 *
 * Thread: main. Slots are those of `LeaseClock`. Invariant: empty while this member is not the leader.
 */
import { ExpiryHeap } from "./expiry-heap.js";

/** A proposal that has not been applied after this long may have been lost. */
const retryMs = 3_000;

export class CheckpointSchedule {
  readonly #intervalMs: number;
  readonly #due = new ExpiryHeap();
  /** Slots with a checkpoint that is proposed but not yet applied. It may already be in the Raft log. */
  readonly #inFlight = new Set<number>();
  /** When the most recent checkpoint was proposed. */
  #proposedMs = -Infinity;
  /** Slots with a pending clear (a checkpoint of 0, which restores the full TTL), ordered by retry time. */
  readonly #clears = new ExpiryHeap();
  /** Number of proposed clears that have not been applied, including retries, by slot. */
  readonly #unappliedClears = new Map<number, number>();

  /** `intervalMs` is Infinity if checkpoints are disabled. */
  constructor(intervalMs: number) {
    this.#intervalMs = intervalMs;
  }

  get inFlightCount(): number {
    return this.#inFlight.size;
  }

  /** Returns whether the in-flight checkpoints are so old that they may have been lost. */
  areLate(now: number): boolean {
    return now >= this.#proposedMs + retryMs;
  }

  /** Schedules the lease's next checkpoint if its remaining time in the Raft log, `loggedMs`, exceeds the interval. */
  schedule(slot: number, loggedMs: number, now: number): void {
    if (loggedMs > this.#intervalMs) this.#due.set(slot, now + this.#intervalMs);
    else this.#due.remove(slot);
  }

  /** Returns a slot whose checkpoint is due and reschedules it one interval later. Returns −1 if none is due. */
  takeDue(now: number): number {
    return this.#due.takeDue(now, now + this.#intervalMs);
  }

  proposed(slot: number, now: number): void {
    this.#inFlight.add(slot);
    this.#proposedMs = now;
  }

  /**
   * Returns whether a clear may still be applied. No checkpoint may follow it until then, because the clear would seem to
   * cover that checkpoint too. If a clear was lost, the lease keeps its full TTL until the next leader.
   */
  isClearing(slot: number): boolean {
    return this.#unappliedClears.has(slot);
  }

  #countClears(slot: number, change: number): void {
    const count = (this.#unappliedClears.get(slot) ?? 0) + change;
    if (count > 0) this.#unappliedClears.set(slot, count);
    else this.#unappliedClears.delete(slot);
  }

  isInFlight(slot: number): boolean {
    return this.#inFlight.has(slot);
  }

  /** Called when a checkpoint has been applied. A `remainingTtl` of 0 restores the full TTL. */
  applied(slot: number, remainingTtl: number): void {
    this.#inFlight.delete(slot);
    if (remainingTtl > 0) return;
    this.#clears.remove(slot);
    this.#countClears(slot, -1);
  }

  /**
   * Records that the lease's checkpoint must be cleared. Returns true if the caller must propose that, or false if it
   * is already pending.
   */
  beginClear(slot: number, now: number): boolean {
    if (this.#clears.has(slot)) return false;
    this.#clears.set(slot, now + retryMs);
    this.#countClears(slot, 1);
    return true;
  }

  /**
   * Returns a slot whose clear is overdue and restarts its retry timer, or −1 if there is none. The caller must propose
   * it again.
   */
  takeLateClear(now: number): number {
    const slot = this.#clears.takeDue(now, now + retryMs);
    if (slot !== -1) this.#countClears(slot, 1);
    return slot;
  }

  remove(slot: number): void {
    this.#due.remove(slot);
    this.#clears.remove(slot);
    this.#inFlight.delete(slot);
    this.#unappliedClears.delete(slot);
  }

  clear(): void {
    this.#due.clear();
    this.#clears.clear();
    this.#inFlight.clear();
    this.#unappliedClears.clear();
  }
}
