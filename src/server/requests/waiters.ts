/**
 * Maps each pending proposal's request ID sequence to the ID of the call that waits for it.
 *
 * The proposals of one wake-up form a group with consecutive sequences, so registering and resolving allocate no object
 * per request. Groups are ordered by sequence, and thereby also by deadline.
 *
 * Thread: main.
 */
import { noWaiterCallId } from "../../apply/index.js";
import { fail, Fifo } from "../../platform/base/index.js";

interface WaiterGroup {
  readonly firstSequence: number;
  /** Call ID for each proposal: `noCallMark` if no call waits for it, `resolvedMark` once it is resolved. */
  readonly callIds: Uint32Array;
  readonly startMs: number;
  readonly deadlineMs: number;
  /** Total size of the proposals. */
  readonly bytes: number;
  open: number;
}

export class Waiters {
  /** The batches of proposals, from the first that still has a pending one. */
  readonly #groups = new Fifo<WaiterGroup>();
  #open = 0;
  #bytes = 0;
  /** Start time of the most recently resolved proposal. */
  startMs = 0;

  /** Proposals that have neither been applied nor timed out (etcd_server_proposals_pending). */
  get open(): number {
    return this.#open;
  }

  /** Total size of the batches that have a pending proposal. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Registers the calls that wait for one batch of proposals, numbered consecutively from `firstSequence`. That must be
   * above all earlier request sequence numbers.
   */
  registerGroup(firstSequence: number, callIds: Uint32Array, startMs: number, deadlineMs: number, bytes = 0): void {
    const last = this.#groups.last;
    if (last !== undefined && firstSequence < last.firstSequence + last.callIds.length) {
      fail("waiters out of order", { firstSequence, last: last.firstSequence, lastCount: last.callIds.length });
    }
    this.#groups.push({ firstSequence, callIds, startMs, deadlineMs, bytes, open: callIds.length });
    this.#bytes += bytes;
    this.#open += callIds.length;
  }

  /**
   * Marks the proposal with request sequence number `sequence` as no longer pending. Returns the ID of the call that
   * waited for it, or `noWaiterCallId` for an internal proposal. Returns 0 if the proposal is unknown, already resolved
   * or timed out.
   */
  resolve(sequence: number): number {
    const group = this.#find(sequence);
    if (group === undefined) return 0;
    const at = sequence - group.firstSequence;
    const callId = group.callIds[at]!;
    if (callId === resolvedMark) return 0;
    group.callIds[at] = resolvedMark;
    this.#close(group);
    this.startMs = group.startMs;
    return callId === noCallMark ? noWaiterCallId : callId;
  }

  /** A request sequence number above those of all pending proposals, or 0 if there are none. */
  get endSequence(): number {
    const last = this.#groups.last;
    return last === undefined ? 0 : last.firstSequence + last.callIds.length;
  }

  /** Fails the calls whose proposals are past their deadline. `onFailed` receives each call ID and its start time. */
  expire(nowMs: number, onFailed: (callId: number, startMs: number) => void): void {
    for (let group = this.#groups.first; group !== undefined && group.deadlineMs <= nowMs; group = this.#groups.first)
      this.#fail(group, onFailed);
  }

  /** Fails the calls that wait for the batches whose first request sequence number is from `first` to before `end`. */
  failRange(first: number, end: number, onFailed: (callId: number, startMs: number) => void): void {
    // Failing a group can drop others from the queue.
    const groups = Array.from({ length: this.#groups.length }, (_, i) => this.#groups.at(i)!);
    for (const group of groups)
      if (group.firstSequence >= first && group.firstSequence < end) this.#fail(group, onFailed);
  }

  #fail(group: WaiterGroup, onFailed: (callId: number, startMs: number) => void): void {
    for (let at = 0; at < group.callIds.length; at++) {
      const callId = group.callIds[at]!;
      if (callId === resolvedMark) continue;
      group.callIds[at] = resolvedMark;
      this.#close(group);
      if (callId !== noCallMark) onFailed(callId, group.startMs);
    }
    this.#dropResolved();
  }

  #find(sequence: number): WaiterGroup | undefined {
    let lo = 0;
    let hi = this.#groups.length - 1;
    while (lo <= hi) {
      const middle = (lo + hi) >>> 1;
      const group = this.#groups.at(middle)!;
      if (sequence < group.firstSequence) hi = middle - 1;
      else if (sequence >= group.firstSequence + group.callIds.length) lo = middle + 1;
      else return group;
    }
    return undefined;
  }

  #close(group: WaiterGroup): void {
    group.open--;
    this.#open--;
    if (group.open > 0) return;
    this.#bytes -= group.bytes;
    this.#dropResolved();
  }

  #dropResolved(): void {
    while (this.#groups.first?.open === 0) this.#groups.dropFirst();
  }
}

/** Call ID of an entry that no call waits for. */
const noCallMark = 0;
/**
 * Replaces the call ID of a proposal that is no longer pending. No call has this ID: those from the Rust network front
 * end are below 2^31, and those from the HTTP gateway never reach the maximum.
 */
const resolvedMark = 0xffff_ffff;
