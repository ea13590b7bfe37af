/**
 * Tracks whether the cluster serves requests. The state of the connection does not tell: a proxy stays connected without
 * members, and a member without a quorum.
 */
import type { ClientEvent } from "./api/client.js";

/** A failure is checked only after this time, because a retry usually succeeds sooner. */
const graceMs = 1000;
/** Time for which a response counts as evidence. */
const freshMs = 5000;

export class Availability {
  readonly #probe: () => Promise<Error | undefined>;
  readonly #emit: (event: ClientEvent) => void;
  #isAvailable = true;
  #isChecking = false;
  #confirmedMs = -Infinity;
  #grace: NodeJS.Timeout | undefined;

  /** `probe` makes a request that leads to `confirm`, or returns why the cluster is unavailable. */
  constructor(probe: () => Promise<Error | undefined>, emit: (event: ClientEvent) => void) {
    this.#probe = probe;
    this.#emit = emit;
  }

  /** Returns the last known state, and refreshes it if necessary. Periodic checks would keep the process alive. */
  poll(): boolean {
    if (!this.#isAvailable || performance.now() - this.#confirmedMs > freshMs) void this.#check();
    return this.#isAvailable;
  }

  /** Records a response that needed a quorum. */
  confirm(): void {
    this.#confirmedMs = performance.now();
    clearTimeout(this.#grace);
    this.#grace = undefined;
    if (!this.#isAvailable) this.#emit({ type: "available" });
    this.#isAvailable = true;
  }

  /** Schedules a check if an observation, such as a failure or a new connection, contradicts the state. */
  suspect(isAvailable: boolean): void {
    if (isAvailable === this.#isAvailable || this.#isChecking) return;
    this.#grace ??= setTimeout(() => void this.#check(), graceMs).unref();
  }

  async #check(): Promise<void> {
    if (this.#isChecking) return;
    clearTimeout(this.#grace);
    this.#grace = undefined;
    this.#isChecking = true;
    const confirmedMs = this.#confirmedMs;
    const error = await this.#probe();
    this.#isChecking = false;
    if (error === undefined || !this.#isAvailable || confirmedMs !== this.#confirmedMs) return;
    this.#isAvailable = false;
    this.#emit({ type: "unavailable", error });
  }
}
