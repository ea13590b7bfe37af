/**
 * Confirms that a lease does not exist before the leader reports it as not found. A client that gets this error
 * abandons its lease, so the leader must be sure. A new leader may not know all committed entries until it has
 * committed one in its own term, and a deposed leader that has not noticed yet misses the leases granted since.
 *
 * Each failed lookup therefore waits for a linearizable barrier that starts after the lookup: a read that completes
 * once this member has applied everything committed before it. Lookups that arrive while a barrier is in flight share
 * the next one.
 *
 * Thread: main. Bound: one lease ID per waiting stream.
 */
import type { Barriers } from "../requests/barriers.js";

export class UnconfirmedLeaseLookups {
  readonly #barriers: Pick<Barriers, "linearizable">;
  readonly #onBarrierDone: () => void;
  /** IDs of leases that were not found locally, and wait for the next linearizable read (barrier) to start. */
  #queued = new Set<bigint>();
  /** IDs of the missing leases that wait for the linearizable read (barrier) in flight, or null if there is none. */
  #inFlight: ReadonlySet<bigint> | null = null;
  /**
   * IDs of the leases whose linearizable read (barrier) has just succeeded, so that a failed lookup is now final.
   * Non-empty only while `#onBarrierDone` runs.
   */
  #confirmed: ReadonlySet<bigint> = new Set();

  /**
   * `onBarrierDone` is called when a linearizable read (barrier) completes, so that the caller can retry its lease
   * lookups.
   */
  constructor(barriers: Pick<Barriers, "linearizable">, onBarrierDone: () => void) {
    this.#barriers = barriers;
    this.#onBarrierDone = onBarrierDone;
  }

  /**
   * Returns true if a lease that was not found locally is certain not to exist, because a linearizable read has
   * completed since it was first looked up. Otherwise queues it for such a read and returns false, and the caller must
   * retry the lookup in `onBarrierDone`.
   */
  confirmMissing(id: bigint): boolean {
    if (this.#confirmed.has(id)) return true;
    this.#queued.add(id);
    this.#startBarrier();
    return false;
  }

  #startBarrier(): void {
    if (this.#inFlight !== null || this.#queued.size === 0) return;
    const ids = this.#queued;
    this.#inFlight = ids;
    this.#queued = new Set();
    this.#barriers.linearizable((error) => {
      this.#inFlight = null;
      if (error === null) this.#confirmed = ids;
      this.#onBarrierDone();
      this.#confirmed = new Set();
      this.#startBarrier();
    });
  }
}
