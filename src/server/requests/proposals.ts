/**
 * Proposals of whole wake-ups, from Raft to their end: held while there is no leader, proposed, and awaited until apply
 * has them or their time is up.
 *
 * Thread: main. Bound: once `isFull`, the caller refuses further ones.
 */
import { nobodysCall } from "../../apply/index.js";
import {
  ErrContextDeadlineExceeded,
  ErrProposalDropped,
  ErrTimeoutDueToLeaderFail,
  ErrTooManyRequests,
  type EtcdError,
} from "../../proto/errors/index.js";
import { none, type RawNode } from "../../raft/index.js";
import type { TakenProposals } from "./proposal-builder.js";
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
export interface LateErrors {
  lateError(startMs: number): EtcdError;
}

/** Proposals that no leader could take yet. */
interface Leaderless {
  readonly taken: TakenProposals;
  readonly startMs: number;
}

export class Proposals {
  readonly #options: ProposalsOptions;
  #leaderless: Leaderless[] = [];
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
  propose(taken: TakenProposals, startMs: number): void {
    if (this.#options.node.lead !== none) return this.#propose({ taken, startMs });
    this.#leaderless.push({ taken, startMs });
    this.#leaderlessBytes += taken.batch.bytes.length;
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
    this.#options.waiters.giveUpBefore(before, (callId) => this.#giveUp(callId, new ErrTimeoutDueToLeaderFail()));
  }

  /** Gives up what has waited too long. What was proposed may be applied all the same. */
  expire(nowMs: number, cluster: LateErrors): void {
    const { waiters, timeoutMs } = this.#options;
    waiters.expire(nowMs, (callId, startMs) => this.#giveUp(callId, cluster.lateError(startMs)));
    while (this.#leaderless.length > 0 && this.#leaderless[0]!.startMs + timeoutMs <= nowMs) {
      const { taken } = this.#leaderless.shift()!;
      this.#leaderlessBytes -= taken.batch.bytes.length;
      // Without a leader the server's own limit ends a proposal with the bare context error, as in etcd.
      for (const callId of taken.callIds) if (callId !== 0) this.#giveUp(callId, new ErrContextDeadlineExceeded());
    }
  }

  #propose({ taken, startMs }: Leaderless): void {
    const { node, waiters, timeoutMs } = this.#options;
    this.#term = node.term;
    waiters.registerGroup(taken.firstSequence, taken.callIds, startMs, startMs + timeoutMs);
    const result = node.propose(taken.batch);
    if (result === "ok") return;
    for (let i = 0; i < taken.callIds.length; i++) {
      const callId = waiters.resolve(taken.firstSequence + i);
      if (callId === nobodysCall) continue;
      this.#giveUp(callId, result === "uncommittedLimit" ? new ErrTooManyRequests() : new ErrProposalDropped());
    }
  }

  #giveUp(callId: number, error: EtcdError): void {
    this.#failedCount++;
    this.#options.replies.error(callId, error);
  }
}
