/**
 * Waits until main knows all that apply has done up to some index: a mark travels through apply like a read, and comes
 * back by the same way as apply's events, behind those of every entry before it.
 * Thread: main.
 */
import { InternalCallWriter, InternalOp } from "../../apply/index.js";
import { ErrTimeout, ErrTimeoutWaitAppliedIndex, type EtcdError } from "../../proto/errors/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "./requests.js";

/** What waits: null once it may go on, or why not. */
export type BarrierDone = (error: EtcdError | null) => void;

interface BarriersOptions {
  readonly raft: Pick<RaftLoop, "commitIndex">;
  readonly requests: Requests;
  readonly nowMs: () => number;
  /** How long a barrier may take. */
  readonly timeoutMs: number;
}

interface Waiting {
  readonly done: BarrierDone;
  readonly deadlineMs: number;
  readonly timeoutError: EtcdError;
}

export class Barriers {
  readonly #options: BarriersOptions;
  readonly #writer = new InternalCallWriter();
  readonly #waiting = new Map<number, Waiting>();
  #token = 0;

  constructor(options: BarriersOptions) {
    this.#options = options;
  }

  /** Until this member knows what was committed anywhere before now. */
  linearizable(done: BarrierDone): void {
    this.#add(done, new ErrTimeout());
    const { requests } = this.#options;
    requests.readLinearizable(this.#writer.bytes, 0, this.#writer.length);
    this.#writer.clear();
    requests.flush();
  }

  /** Until what is known here to be committed, or the entry at `index`, is applied. */
  applied(done: BarrierDone, index = this.#options.raft.commitIndex): void {
    this.#add(done, new ErrTimeoutWaitAppliedIndex());
    const { requests } = this.#options;
    requests.calls.send(index, this.#writer.bytes, this.#writer.length);
    this.#writer.clear();
  }

  /** Apply has passed the mark. */
  passed(token: number): void {
    const waiting = this.#waiting.get(token);
    this.#waiting.delete(token);
    waiting?.done(null);
  }

  /** Gives up what has waited too long. */
  tick(): void {
    const now = this.#options.nowMs();
    for (const [token, { done, deadlineMs, timeoutError }] of this.#waiting) {
      if (deadlineMs > now) return;
      this.#waiting.delete(token);
      done(timeoutError);
    }
  }

  #add(done: BarrierDone, timeoutError: EtcdError): void {
    const { nowMs, timeoutMs } = this.#options;
    const token = ++this.#token;
    this.#waiting.set(token, { done, deadlineMs: nowMs() + timeoutMs, timeoutError });
    this.#writer.appendCall(0, InternalOp.Barrier, 0, 0, 0, token);
  }
}
