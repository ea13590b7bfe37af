/**
 * The reads that a leader has not confirmed yet, and the rounds of heartbeats that confirm them (thesis §6.4).
 *
 * Invariant: a read waits for a round that is sent after its arrival. No number is used for two rounds in a term,
 * because a response to the first would count for the second.
 */
import { Fifo } from "../platform/base/index.js";
import { decodeReadContext, encodeReadContext } from "./read-context.js";

/** Maximum number of pending reads. Further ones are dropped, as if the network had lost them. */
const pendingReadsMax = 16_384;

export interface PendingRead {
  readonly from: bigint;
  readonly context: Uint8Array;
  readonly index: number;
  /** The first round that can confirm the read, or 0 if it needs none. */
  readonly round: number;
}

export class PendingReads {
  #sentRound = 0;
  readonly #withRound = new Fifo<PendingRead>();
  readonly #withoutRound = new Fifo<PendingRead>();

  get length(): number {
    return this.#withRound.length + this.#withoutRound.length;
  }

  get awaitsRound(): boolean {
    return this.#withRound.length > 0;
  }

  /** Whether a read has arrived since the last round was sent. */
  get needsNewRound(): boolean {
    return this.awaitsRound && this.#withRound.last!.round > this.#sentRound;
  }

  add(from: bigint, context: Uint8Array, index: number, needsRound: boolean): void {
    if (this.length >= pendingReadsMax) return;
    const queue = needsRound ? this.#withRound : this.#withoutRound;
    queue.push({ from, context, index, round: needsRound ? this.#sentRound + 1 : 0 });
  }

  /** Returns the context for heartbeats that are sent now. It starts a new round if a read needs one. */
  takeHeartbeatContext(): Uint8Array | null {
    if (this.needsNewRound) this.#sentRound++;
    return this.awaitsRound ? encodeReadContext(this.#sentRound) : null;
  }

  /** Returns the round that a heartbeat response belongs to, or 0 if that counts for no pending read. */
  roundOf(context: Uint8Array | null): number {
    if (context === null || !this.awaitsRound) return 0;
    const round = decodeReadContext(context);
    return round >= this.#withRound.first!.round && round <= this.#sentRound ? round : 0;
  }

  /** Removes and returns a read that needs no round after `confirmedRound`, if there is one. */
  takeConfirmed(confirmedRound: number): PendingRead | null {
    const queue = this.#withoutRound.length > 0 ? this.#withoutRound : this.#withRound;
    const read = queue.first;
    if (read === undefined || read.round > confirmedRound) return null;
    queue.dropFirst();
    return read;
  }
}
