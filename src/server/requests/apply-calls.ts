/**
 * Calls that apply answers without the log, on their way there: each batch goes with what its answers need to know of
 * Raft.
 * Thread: main.
 */
import { InternalCallWriter, InternalOp, type CallsHeader } from "../../apply/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import { anonymousCaller } from "./callers.js";

export interface ApplyCallsOptions {
  readonly raft: Pick<RaftLoop, "term" | "commitIndex" | "leader">;
  readonly apply: {
    /** Hands call-batch records over, to be answered when the header says. */
    calls(header: CallsHeader, records: Uint8Array, length: number): void;
  };
  readonly nowMs: () => number;
}

export class ApplyCalls {
  readonly #options: ApplyCallsOptions;
  /** What main has judged; `add` gathers it. */
  readonly #queued = new InternalCallWriter();
  #queuedMinAppliedIndex = 0;
  /** Wake-ups so far. */
  flushCount = 0;

  constructor(options: ApplyCallsOptions) {
    this.#options = options;
  }

  /** Hands over call-batch records that came at `startMs`. Apply takes them once it has applied `minAppliedIndex`. */
  send(minAppliedIndex: number, records: Uint8Array, length: number, startMs = this.#options.nowMs()): void {
    const { raft, apply } = this.#options;
    const { term: raftTerm, commitIndex, leader: leaderId } = raft;
    apply.calls({ raftTerm, minAppliedIndex, commitIndex, leaderId, startMs }, records, length);
  }

  /** Gathers a call that main has judged: see apply's `judged-calls.ts`. */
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

  /** Ends a call with a response that begins with a header; `fields` are its others. */
  respondWithHeader(callId: number, fields: Uint8Array): void {
    this.add(0, callId, InternalOp.Head, 0, 0, 0, 0, fields);
    this.flush();
  }

  /** Sends what was gathered. */
  flush(): void {
    this.flushCount++;
    if (this.#queued.length === 0) return;
    this.send(this.#queuedMinAppliedIndex, this.#queued.bytes, this.#queued.length);
    this.#queued.clear();
  }
}
