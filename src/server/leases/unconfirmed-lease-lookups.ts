/**
 * Confirms that a lease does not exist before the leader reports it as not found. A client that gets this error
 * abandons its lease, so the leader must be sure. A new leader may not know all committed entries until it has
 * committed one in its own term, and a deposed leader that has not noticed yet misses the leases granted since.
 *
 * Each failed lookup therefore waits for a linearizable barrier that starts after the lookup. Lookups that arrive while
 * a barrier is in flight share the next one.
 *
 * Thread: main. Bound: one lease ID per waiting stream.
 */
import type { Barriers } from "../requests/barriers.js";

export class UnconfirmedLeaseLookups {
  readonly #barriers: Pick<Barriers, "linearizable">;
  readonly #onBarrierDone: () => void;
  /** Lease IDs that wait for the next barrier. */
  #queued = new Set<bigint>();
  /** Lease IDs covered by the barrier in flight, or null if there is none. */
  #inFlight: ReadonlySet<bigint> | null = null;
  /** Lease IDs covered by the barrier that has just passed. Non-empty only while `#onBarrierDone` runs. */
  #confirmed: ReadonlySet<bigint> = new Set();

  /** `onBarrierDone` is called when a barrier completes, so that the caller can retry its lookups. */
  constructor(barriers: Pick<Barriers, "linearizable">, onBarrierDone: () => void) {
    this.#barriers = barriers;
    this.#onBarrierDone = onBarrierDone;
  }

  /**
   * Returns true if a lease that was not found locally is confirmed not to exist. Otherwise queues it for confirmation
   * and returns false, and the caller must retry the lookup in `onBarrierDone`.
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
