/**
 * Proposals of whole wake-ups, from Raft to their end: held while there is no leader, proposed, and awaited until apply
 * has them or their time is up.
 *
 * Thread: main. Bound: once `isFull`, the caller refuses further ones.
 */
import { noWaiterCallId } from "../../apply/index.js";
import {
  ErrContextDeadlineExceeded,
  ErrProposalDropped,
  ErrTimeoutDueToLeaderFail,
  ErrTooManyRequests,
  type EtcdError,
} from "../../proto/errors/index.js";
import { none, type RawNode } from "../../raft/index.js";
import type { ProposalBatch } from "./proposal-builder.js";
import type { ErrorSink } from "./replies.js";
import type { Waiters } from "./waiters.js";

/** What waits for a leader, before it is full. */
const leaderlessBytesMax = 64 << 20;

interface ProposalsOptions {
  readonly node: Pick<RawNode, "lead" | "term" | "propose">;
  readonly waiters: Waiters;
  readonly replies: Pick<ErrorSink, "error">;
  readonly timeoutMs: number;
}

/** Says why a proposal was not applied in time: ClusterSide. */
export interface TimeoutErrorSource {
  lateError(startMs: number): EtcdError;
}

/** Proposals that no leader could take yet. */
interface PendingBatch {
  readonly proposals: ProposalBatch;
  readonly startMs: number;
}

export class Proposals {
  readonly #options: ProposalsOptions;
  #leaderless: PendingBatch[] = [];
  #leaderlessBytes = 0;
  #failedCount = 0;
  /** The term in which the last proposal was made. */
  #term = 0;
  /** Proposals before this sequence, of this term or earlier ones, were with a leader that is gone; 0: none were. */
  #lostBefore = 0;
  #lostTerm = 0;

  constructor(options: ProposalsOptions) {
    this.#options = options;
  }

  /** So much waits for a leader that nothing more is to be taken. */
  get isFull(): boolean {
    return this.#leaderlessBytes > leaderlessBytesMax;
  }

  /** Proposals that were dropped or given up (etcd_server_proposals_failed_total). */
  get failedCount(): number {
    return this.#failedCount;
  }

  /** Proposes what a wake-up has gathered, or holds it until there is a leader. */
  propose(proposals: ProposalBatch, startMs: number): void {
    if (this.#options.node.lead !== none) return this.#propose({ proposals, startMs });
    this.#leaderless.push({ proposals, startMs });
    this.#leaderlessBytes += proposals.batch.bytes.length;
  }

  /** There is a leader to take what was held. */
  leaderElected(): void {
    const held = this.#leaderless;
    this.#leaderless = [];
    this.#leaderlessBytes = 0;
    for (const each of held) this.#propose(each);
  }

  /** The leader to which all proposals of now have gone leads no more, and will not pass them on. */
  leaderLost(): void {
    this.#lostBefore = this.#options.waiters.endSequence;
    this.#lostTerm = this.#term;
  }

  /**
   * An entry of `term` is committed, and whoever waited for an earlier one has been told. What a lost leader had been
   * given is in the log before this entry or nowhere, so that nobody need wait for it until its time is up.
   */
  committedIn(term: number): void {
    if (this.#lostBefore === 0 || term <= this.#lostTerm) return;
    const before = this.#lostBefore;
    this.#lostBefore = 0;
    this.#options.waiters.failBefore(before, (callId) => this.#failCall(callId, new ErrTimeoutDueToLeaderFail()));
  }

  /** Gives up what has waited too long. What was proposed may be applied all the same. */
  expire(nowMs: number, cluster: TimeoutErrorSource): void {
    const { waiters, timeoutMs } = this.#options;
    waiters.expire(nowMs, (callId, startMs) => this.#failCall(callId, cluster.lateError(startMs)));
    while (this.#leaderless.length > 0 && this.#leaderless[0]!.startMs + timeoutMs <= nowMs) {
      const { proposals } = this.#leaderless.shift()!;
      this.#leaderlessBytes -= proposals.batch.bytes.length;
      // Without a leader the server's own limit ends a proposal with the bare context error, as in etcd.
      for (const callId of proposals.callIds)
        if (callId !== 0) this.#failCall(callId, new ErrContextDeadlineExceeded());
    }
  }

  #propose({ proposals, startMs }: PendingBatch): void {
    const { node, waiters, timeoutMs } = this.#options;
    this.#term = node.term;
    waiters.registerGroup(proposals.firstSequence, proposals.callIds, startMs, startMs + timeoutMs);
    const result = node.propose(proposals.batch);
    if (result === "ok") return;
    for (let i = 0; i < proposals.callIds.length; i++) {
      const callId = waiters.resolve(proposals.firstSequence + i);
      if (callId === noWaiterCallId) continue;
      this.#failCall(callId, result === "uncommittedLimit" ? new ErrTooManyRequests() : new ErrProposalDropped());
    }
  }

  #failCall(callId: number, error: EtcdError): void {
    this.#failedCount++;
    this.#options.replies.error(callId, error);
  }
}
