/**
 * Batches the calls that the apply thread serves without a Raft proposal. Each batch carries the Raft state that its
 * responses need.
 *
 * Thread: main.
 */
import { InternalCallWriter, InternalOp, type CallsHeader } from "../../apply/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import { anonymousCaller } from "./callers.js";

export interface ApplyCallsOptions {
  readonly raft: Pick<RaftLoop, "term" | "commitIndex" | "leader" | "noteApplyCall">;
  readonly apply: {
    /** Whether the apply thread's mailbox is full. */
    readonly blocked: boolean;
    /**
     * Sends the encoded calls in `records` to the apply thread, which responds once the header's `minAppliedIndex` is
     * applied.
     */
    calls(header: CallsHeader, records: Uint8Array, length: number): void;
  };
  readonly nowMs: () => number;
}

export class ApplyCalls {
  readonly #options: ApplyCallsOptions;
  /** Buffer for the calls queued by `add`, which the main thread has already validated. */
  readonly #queued = new InternalCallWriter();
  #queuedMinAppliedIndex = 0;
  #heldBytes = 0;
  /**
   * Number of `flush` calls so far. Calls that are queued while it has the same value reach the apply thread in one
   * batch.
   */
  flushCount = 0;

  constructor(options: ApplyCallsOptions) {
    this.#options = options;
  }

  /** Size of the calls that were sent since the apply thread's mailbox became full. 0 if it has room. */
  get heldBytes(): number {
    return this.#options.apply.blocked ? this.#heldBytes : 0;
  }

  /**
   * Sends the encoded calls in `records[0, length)`, which arrived at `startMs`, to the apply thread. It handles them
   * once it has applied `minAppliedIndex`.
   */
  send(minAppliedIndex: number, records: Uint8Array, length: number, startMs = this.#options.nowMs()): void {
    const { raft, apply } = this.#options;
    const { term: raftTerm, commitIndex, leader: leaderId } = raft;
    raft.noteApplyCall();
    this.#heldBytes = this.heldBytes + length;
    apply.calls({ raftTerm, minAppliedIndex, commitIndex, leaderId, startMs }, records, length);
  }

  /**
   * Queues a call for the apply thread that the main thread has already validated. The meaning of `operand` and the
   * parameters after it depends on `op`; see `InternalOp`.
   */
  add(
    minAppliedIndex: number,
    callId: number,
    op: InternalOp,
    operand: number,
    idLow: number,
    idHigh: number,
    number: number,
    tail?: Uint8Array,
    caller = anonymousCaller,
  ): void {
    if (minAppliedIndex !== this.#queuedMinAppliedIndex) this.flush();
    this.#queuedMinAppliedIndex = minAppliedIndex;
    this.#queued.appendCall(callId, op, operand, idLow, idHigh, number, tail, caller);
  }

  /** Ends a call with a response whose header the apply thread fills in. `fields` holds the other fields, encoded. */
  respondWithHeader(callId: number, fields: Uint8Array): void {
    this.add(0, callId, InternalOp.Head, 0, 0, 0, 0, fields);
    this.flush();
  }

  /** Sends the queued calls. */
  flush(): void {
    this.flushCount++;
    if (this.#queued.length === 0) return;
    this.send(this.#queuedMinAppliedIndex, this.#queued.bytes, this.#queued.length);
    this.#queued.clear();
  }
}
