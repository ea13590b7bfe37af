/**
 * Leases that a leader does not know of although clients ask for them. It may not say at once that there is none: until
 * it has committed an entry of its own term it may not know all that was committed before, and one that was replaced
 * without noticing does not know what was granted since. A client that is told so gives its lease up.
 *
 * So each waits for a barrier that begins after the question; all that are asked for meanwhile share the next one.
 * Thread: main. Bound: one for each stream that waits.
 */
import type { Barriers } from "../requests/barriers.js";

export class UnconfirmedLeaseLookups {
  readonly #barriers: Pick<Barriers, "linearizable">;
  readonly #onBarrierDone: () => void;
  /** They wait for the next barrier. */
  #queued = new Set<bigint>();
  /** Those of the barrier under way; null: there is none. */
  #inFlight: ReadonlySet<bigint> | null = null;
  /** Those of the barrier that has just passed. */
  #confirmed: ReadonlySet<bigint> = new Set();

  /** `passed`: questions may come again. */
  constructor(barriers: Pick<Barriers, "linearizable">, onBarrierDone: () => void) {
    this.#barriers = barriers;
    this.#onBarrierDone = onBarrierDone;
  }

  /** Whether a lease that is not known here is certainly not there; false: the question is to come again in `passed`. */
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
