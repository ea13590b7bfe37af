/**
 * Tracks in-flight storage work requested by Raft, and the responses to deliver when it completes.
 *
 * Invariant: work completes, and its responses are delivered, in the order in which Raft issued it.
 *
 * Memory is bounded by what Raft issues. It does not grow while a disk hangs, because a response equal to one that is
 * still pending is dropped (a leader sends a lagging follower an empty append with every heartbeat).
 */
import { Fifo } from "../../platform/base/index.js";
import type { Message } from "../../raft/index.js";

interface Work {
  /**
   * Position at which the work is complete: the sequence number of the WAL write for an append, or the last entry's
   * index for an apply.
   */
  readonly until: number;
  responses: readonly Message[];
  readonly startMs: number;
}

export class PendingWork {
  readonly #work = new Fifo<Work>();

  /** Number of WAL appends or apply batches in flight. */
  get count(): number {
    return this.#work.length;
  }

  /** Number of responses waiting for delivery. */
  get responses(): number {
    let sum = 0;
    for (let i = 0; i < this.#work.length; i++) sum += this.#work.at(i)!.responses.length;
    return sum;
  }

  /** Start time of the oldest WAL append or apply batch in flight, or null if there is none. */
  get oldestMs(): number | null {
    return this.#work.first?.startMs ?? null;
  }

  /**
   * Holds Raft's `responses` until the storage work up to `until`, a WAL write's sequence number or an entry's index,
   * has completed.
   */
  holdUntil(until: number, responses: readonly Message[], startMs: number): void {
    const last = this.#work.last;
    if (last === undefined || last.until !== until) {
      this.#work.push({ until, responses, startMs });
      return;
    }
    for (const response of responses) {
      if (!last.responses.some((other) => isSameResponse(response, other)))
        last.responses = [...last.responses, response];
    }
  }

  /**
   * Completes the storage work up to `until`, a WAL write's sequence number or an entry's index, and passes each Raft
   * response that waited for it to `deliver`.
   */
  complete(until: number, deliver: (response: Message) => void): void {
    const work = this.#work;
    while (work.first !== undefined && work.first.until <= until) {
      const { responses } = work.first;
      // Remove the item first, because `deliver` may add new ones.
      work.dropFirst();
      for (let i = 0; i < responses.length; i++) deliver(responses[i]!);
    }
  }
}

function isSameResponse(a: Message, b: Message): boolean {
  const isSameKind = a.type === b.type && a.to === b.to && a.from === b.from && a.term === b.term;
  const isSamePosition = a.index === b.index && a.logTerm === b.logTerm && a.entries === b.entries;
  return (
    isSameKind && isSamePosition && a.reject === b.reject && a.rejectHint === b.rejectHint && a.snapshot === b.snapshot
  );
}
