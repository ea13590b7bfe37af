/**
 * Barriers let the main thread wait until it has seen all of the apply thread's events up to some index. A marker goes
 * through the apply thread like a read, and returns on the event channel after the events of all earlier entries.
 *
 * Thread: main.
 */
import { InternalCallWriter, InternalOp } from "../../apply/index.js";
import { ErrTimeout, ErrTimeoutWaitAppliedIndex, type EtcdError } from "../../proto/errors/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "./requests.js";

/**
 * Called with null once the main thread has seen the apply thread's events up to the awaited Raft index, or with the
 * error if the wait failed.
 */
export type BarrierDone = (error: EtcdError | null) => void;

interface BarriersOptions {
  readonly raft: Pick<RaftLoop, "commitIndex">;
  readonly requests: Requests;
  readonly nowMs: () => number;
  /** Maximum time to wait for the apply thread to reach the requested Raft index. */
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

  /** Waits until this member has applied everything that was committed in the cluster before this call. */
  linearizable(done: BarrierDone): void {
    this.#add(done, new ErrTimeout());
    const { requests } = this.#options;
    requests.readLinearizable(this.#writer.bytes, 0, this.#writer.length);
    this.#writer.clear();
    requests.flush();
  }

  /** Waits until the entry at `index` is applied. Defaults to the local commit index. */
  applied(done: BarrierDone, index = this.#options.raft.commitIndex): void {
    this.#add(done, new ErrTimeoutWaitAppliedIndex());
    const { requests } = this.#options;
    requests.calls.send(index, this.#writer.bytes, this.#writer.length);
    this.#writer.clear();
  }

  /**
   * Completes the wait identified by `token`. Called when its marker returns from the apply thread, after the events of
   * all earlier entries.
   */
  passed(token: number): void {
    const waiting = this.#waiting.get(token);
    this.#waiting.delete(token);
    waiting?.done(null);
  }

  /** Fails the waits for the apply thread (barriers) that are past their deadline. */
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
