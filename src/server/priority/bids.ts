/**
 * The latest bid for leadership of each follower. A leader learns the priorities of its peers only from these.
 *
 * Thread: main.
 */
import { timeouts } from "./priority-policy.js";

export class Bids {
  readonly #latest = new Map<bigint, { readonly priority: number; readonly atMs: number }>();
  readonly #lifetimeMs: number;
  readonly #nowMs: () => number;

  constructor({ electionMs, nowMs }: { readonly electionMs: number; readonly nowMs: () => number }) {
    this.#lifetimeMs = timeouts.bidLifetime * electionMs;
    this.#nowMs = nowMs;
  }

  /** `id` must be that of a member, which bounds the table. */
  record(id: bigint, priority: number): void {
    for (const other of this.#latest.keys()) if (this.priorityOf(other) === 0) this.#latest.delete(other);
    this.#latest.set(id, { priority, atMs: this.#nowMs() });
  }

  /** Returns 0 for a member that has no priority, or is not fit to lead. */
  priorityOf(id: bigint): number {
    const bid = this.#latest.get(id);
    return bid !== undefined && this.#nowMs() - bid.atMs < this.#lifetimeMs ? bid.priority : 0;
  }
}
