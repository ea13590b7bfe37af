/**
 * Tracks batches of proposals to completion: holds them while there is no connected leader or this leader has just
 * resumed from a pause, proposes them to Raft, and waits until they reach the apply thread or time out.
 *
 * Thread: main. The caller must reject further proposals while `isOverfull` is true.
 */
import { bufferBytes } from "../../platform/base/index.js";
import { noWaiterCallId } from "../../apply/index.js";
import {
  ErrContextDeadlineExceeded,
  ErrProposalDropped,
  ErrTimeoutDueToLeaderFail,
  ErrTooManyRequests,
  type EtcdError,
} from "../../proto/errors/index.js";
import { none, type RaftNode } from "../../raft/index.js";
import type { Pauses } from "../raft/pauses.js";
import type { ProposalBatch } from "./proposal-builder.js";
import type { ErrorSink } from "./replies.js";
import type { Waiters } from "./waiters.js";

/** Size of the proposals held while there is no leader, above which further writes wait. */
const leaderlessBytesMax = bufferBytes("leaderlessProposals");

interface ProposalsOptions {
  readonly node: Pick<RaftNode, "leader" | "transferee" | "term" | "propose">;
  readonly pauses: Pick<Pauses, "isLeaderInDoubt">;
  readonly waiters: Waiters;
  readonly replies: Pick<ErrorSink, "error">;
  readonly timeoutMs: number;
}

/** Chooses the error for a proposal that was not applied in time. Implemented by `Cluster`. */
export interface TimeoutErrorSource {
  lateError(startMs: number): EtcdError;
}

/** A batch of proposals that is waiting for a leader. */
interface PendingBatch {
  readonly proposals: ProposalBatch;
  readonly startMs: number;
}

export class Proposals {
  readonly #options: ProposalsOptions;
  #leaderless: PendingBatch[] = [];
  #leaderlessBytes = 0;
  #isLeaderDisconnected = false;
  #failedCount = 0;
  /** The term in which the last proposal was made. */
  #term = 0;
  /** The leader that has received all proposals from the request sequence number `#firstSequence` on. */
  #leader = none;
  #firstSequence = 0;
  /** The ranges of request sequence numbers that went to leaders that were lost in `#lostTerm` or earlier. */
  readonly #lost: (readonly [first: number, end: number])[] = [];
  #lostTerm = 0;

  constructor(options: ProposalsOptions) {
    this.#options = options;
  }

  /** Size of the proposals that are waiting for a leader. */
  get heldBytes(): number {
    return this.#leaderlessBytes;
  }

  /** Whether so many bytes are waiting for a leader that requests which add data must wait. */
  get isFull(): boolean {
    return this.#leaderlessBytes > leaderlessBytesMax;
  }

  /** Whether so many bytes are waiting for a leader that all new proposals must be rejected. */
  get isOverfull(): boolean {
    return this.#leaderlessBytes > 2 * leaderlessBytesMax;
  }

  /** Number of proposals that were dropped or timed out (etcd_server_proposals_failed_total). */
  get failedCount(): number {
    return this.#failedCount;
  }

  /**
   * Proposes a batch of requests to Raft, or holds it until there is a leader. A batch that `isForThisLeader` must
   * never reach a successor, so it is not held after a pause, and takes the earlier batches with it.
   */
  propose(proposals: ProposalBatch, startMs: number, isForThisLeader = false): void {
    const isInDoubt = !isForThisLeader && this.#options.pauses.isLeaderInDoubt;
    if (this.#hasLeader && !isInDoubt) {
      this.#releaseHeld();
      return this.#propose({ proposals, startMs });
    }
    this.#leaderless.push({ proposals, startMs });
    this.#leaderlessBytes += proposals.batch.bytes.length;
  }

  /** Whether there is a leader that accepts proposals. It does not during a leadership transfer. */
  get #hasLeader(): boolean {
    const { node } = this.#options;
    return node.leader !== none && node.transferee === none && !this.#isLeaderDisconnected;
  }

  /**
   * Holds new proposals until `leaderHeard`. If the leader has crashed, a proposal that was sent to it could not be sent
   * to its successor, because it might then be applied twice.
   */
  leaderDisconnected(): void {
    this.#isLeaderDisconnected = true;
  }

  /** Called when a message from the leader has arrived. */
  leaderHeard(): void {
    if (this.#isLeaderDisconnected) this.leaderChanged();
  }

  /** Called when a new leader is known. */
  leaderChanged(): void {
    this.#isLeaderDisconnected = false;
    this.proposeHeld();
  }

  /** Proposes the held batches if there is a leader now. */
  proposeHeld(): void {
    if (this.#leaderless.length > 0 && this.#hasLeader && !this.#options.pauses.isLeaderInDoubt) this.#releaseHeld();
  }

  #releaseHeld(): void {
    if (this.#leaderless.length === 0) return;
    const held = this.#leaderless;
    this.#leaderless = [];
    this.#leaderlessBytes = 0;
    for (const each of held) this.#propose(each);
  }

  /** Called when a leader is gone and will not forward its proposals. An earlier leader may still forward its own. */
  leaderLost(leader: bigint): void {
    if (leader !== this.#leader) return;
    this.#lost.push([this.#firstSequence, this.#options.waiters.endSequence]);
    this.#lostTerm = this.#term;
  }

  /**
   * Called when an entry of `term` has been committed and the waiters of all earlier entries have been resolved. A
   * proposal sent to a lost leader is either before that entry or lost, so the remaining ones fail now instead of
   * timing out.
   */
  committedIn(term: number): void {
    if (this.#lost.length === 0 || term <= this.#lostTerm) return;
    for (const [first, end] of this.#lost.splice(0))
      this.#options.waiters.failRange(first, end, (callId) => this.#failCall(callId, new ErrTimeoutDueToLeaderFail()));
  }

  /** Fails the calls that have timed out. Their proposals may still be applied. */
  expire(nowMs: number, cluster: TimeoutErrorSource): void {
    const { node, waiters, timeoutMs } = this.#options;
    waiters.expire(nowMs, (callId, startMs) => this.#failCall(callId, cluster.lateError(startMs)));
    while (this.#leaderless.length > 0 && this.#leaderless[0]!.startMs + timeoutMs <= nowMs) {
      const { proposals, startMs } = this.#leaderless.shift()!;
      this.#leaderlessBytes -= proposals.batch.bytes.length;
      // etcd would have sent it to a disconnected leader. Without a leader, it fails with the context deadline error.
      const wouldBeSent = this.#isLeaderDisconnected && node.leader !== none;
      const error = wouldBeSent ? cluster.lateError(startMs) : new ErrContextDeadlineExceeded();
      for (const callId of proposals.callIds) if (callId !== 0) this.#failCall(callId, error);
    }
  }

  #propose({ proposals, startMs }: PendingBatch): void {
    const { node, waiters, timeoutMs } = this.#options;
    this.#term = node.term;
    if (node.leader !== this.#leader) this.#firstSequence = proposals.firstSequence;
    this.#leader = node.leader;
    waiters.registerGroup(
      proposals.firstSequence,
      proposals.callIds,
      startMs,
      startMs + timeoutMs,
      proposals.batch.bytes.length,
    );
    const result = node.propose(proposals.batch);
    if (result === "ok") return;
    for (let i = 0; i < proposals.callIds.length; i++) {
      const callId = waiters.resolve(proposals.firstSequence + i);
      if (callId === noWaiterCallId) continue;
      this.#failCall(callId, result === "overloaded" ? new ErrTooManyRequests() : new ErrProposalDropped());
    }
  }

  #failCall(callId: number, error: EtcdError): void {
    this.#failedCount++;
    this.#options.replies.error(callId, error);
  }
}
