/**
 * Tracks what a leader knows about one member's log, and controls how it replicates to that member (paper §5.3:
 * nextIndex, matchIndex).
 *
 * Invariants: match < next; in the Snapshot state, next = pendingSnapshot + 1; a paused member is sent no entries.
 */
import { fail } from "../platform/base/index.js";
import { Inflights } from "./inflights.js";

/**
 * How the leader replicates to a member.
 * - Probe: the index where the logs match is unknown, so one append is sent at a time.
 * - Replicate: appends are pipelined.
 * - Snapshot: nothing is sent until the snapshot is known to have arrived or failed.
 */
export const ProgressState = { Probe: 0, Replicate: 1, Snapshot: 2 } as const;
export type ProgressState = (typeof ProgressState)[keyof typeof ProgressState];

/** etcd's names for the states, indexed by `ProgressState`. */
export const progressStateNames = ["StateProbe", "StateReplicate", "StateSnapshot"] as const;

export class Progress {
  readonly id: bigint;
  /** Highest index at which the member's log is known to match the leader's. */
  match = 0;
  /** Index of the next entry to send. Entries between `match` and `next` are in flight. */
  next: number;
  /** Highest commit index sent to the follower. */
  sentCommit = 0;
  state: ProgressState = ProgressState.Probe;
  /** In the Snapshot state, the index of the snapshot that was sent. */
  pendingSnapshot = 0;
  /** Whether the member has responded since the last quorum check. */
  recentActive = false;
  /** Whether appends are paused until the member responds to an in-flight append or to a heartbeat. */
  msgAppFlowPaused = false;
  isLearner = false;
  readonly inflights: Inflights;
  /** The index at which the logs are assumed to match after `skipProbe` or `noteReceived`, until the state changes. */
  #assumedMatch = 0;

  constructor(fields: { id: bigint; next: number; inflightMessagesMax: number; inflightBytesMax: number }) {
    if (fields.next < 1) fail("progress: next must be above match", { next: fields.next });
    this.id = fields.id;
    this.next = fields.next;
    this.inflights = new Inflights(fields.inflightMessagesMax, fields.inflightBytesMax);
  }

  /** Resets all replication state. Called when the term or the leader changes. */
  reset(next: number): void {
    this.match = 0;
    this.next = next;
    this.sentCommit = 0;
    this.recentActive = false;
    this.#enter(ProgressState.Probe);
  }

  #enter(state: ProgressState): void {
    this.msgAppFlowPaused = false;
    this.pendingSnapshot = 0;
    this.#assumedMatch = 0;
    this.state = state;
    this.inflights.clear();
  }

  becomeProbe(): void {
    // If a snapshot was delivered, the follower's log now ends at its index.
    const pending = this.state === ProgressState.Snapshot ? this.pendingSnapshot : this.#assumedMatch;
    this.#enter(ProgressState.Probe);
    this.next = Math.max(this.match, pending) + 1;
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
  }

  becomeReplicate(): void {
    this.#enter(ProgressState.Replicate);
    this.next = this.match + 1;
  }

  /** Starts pipelining at `next`. If that fails, probing starts there too, and not at the beginning of the log. */
  skipProbe(): void {
    this.#enter(ProgressState.Replicate);
    this.#assumedMatch = this.next - 1;
  }

  /**
   * Records that the follower holds this log up to `index`, but perhaps only in memory. That frees the window and ends
   * probing. It never counts toward a quorum. With `hasGap`, later appends were lost and are sent again.
   */
  noteReceived(index: number, hasGap: boolean): void {
    if (this.state === ProgressState.Snapshot) return;
    if (this.state === ProgressState.Probe || hasGap) this.becomeReplicate();
    this.#assumedMatch = Math.max(this.#assumedMatch, index);
    this.next = Math.max(this.next, index + 1);
    this.inflights.freeTo(index);
  }

  becomeSnapshot(index: number): void {
    this.#enter(ProgressState.Snapshot);
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.sentCommit = index;
  }

  /** Records that an append with `count` entries, starting at `next`, has been sent. */
  sentEntries(count: number, bytes: number): void {
    switch (this.state) {
      case ProgressState.Replicate:
        if (count > 0) {
          this.next += count;
          this.inflights.add(this.next - 1, bytes);
        }
        this.msgAppFlowPaused = this.inflights.full;
        return;
      case ProgressState.Probe:
        if (count > 0) this.msgAppFlowPaused = true;
        return;
      default:
        fail("progress: entries sent while a snapshot is pending", { pendingSnapshot: this.pendingSnapshot, count });
    }
  }

  /** Returns whether sending the commit index `index` could advance the follower's commit index. */
  canBumpCommit(index: number): boolean {
    return index > this.sentCommit && this.sentCommit < this.next - 1;
  }

  /** Records that the follower has acknowledged `index`. Returns false if the acknowledgment is stale. */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.msgAppFlowPaused = false;
    return true;
  }

  /**
   * Records that the follower has rejected an append that followed entry `rejected`, and suggests retrying after
   * `hint`. Returns false if the rejection is stale. Paper §5.3: decrement nextIndex and retry.
   */
  maybeDecrementTo(rejected: number, hint: number): boolean {
    if (this.state === ProgressState.Replicate) {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
      this.sentCommit = Math.min(this.sentCommit, this.next - 1);
      return true;
    }
    // Only one append is sent at a time, so a rejection of any other append is stale.
    if (this.next - 1 !== rejected) return false;
    this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
    this.msgAppFlowPaused = false;
    return true;
  }

  get paused(): boolean {
    return this.state === ProgressState.Snapshot || this.msgAppFlowPaused;
  }
}
