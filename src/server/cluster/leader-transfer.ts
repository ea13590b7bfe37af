/**
 * Moves leadership: to the member that a client names, or as leadership-policy.ts decides. Other components only supply
 * the facts for that policy.
 *
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import {
  ErrBadLeaderTransferee,
  ErrNotLeader,
  ErrTimeoutLeaderTransfer,
  ErrUnhealthy,
  type EtcdError,
} from "../../proto/errors/index.js";
import { memberIdText } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import { none, type RaftNode } from "../../raft/index.js";
import type { Bids } from "../priority/bids.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "../requests/requests.js";
import type { PeerStatus, PeerSurvey } from "../withdrawal/peer-survey.js";
import { withdrawalPeriodMs } from "../withdrawal/symptoms.js";
import type { ClusterView } from "./cluster-view.js";
import { decideLeadership, type Fitness, type Leadership, type LeadershipDecision } from "./leadership-policy.js";

/**
 * Number of ticks that a leader that is shutting down keeps running after its successor is elected. During this time it
 * forwards requests from peers that do not know the new leader yet. The delay also keeps its shutdown work from
 * coinciding with the new leader's first work.
 */
const lingerTicks = 2;
/** Maximum number of ticks for which a leader that is shutting down waits for its peers' health reports. */
const surveyTicksMax = 3;

interface LeaderTransferOptions {
  readonly localId: bigint;
  readonly view: Pick<ClusterView, "members" | "voters" | "local">;
  readonly bids: Pick<Bids, "priorityOf">;
  readonly network: Pick<PeerNetwork, "activeSince">;
  readonly survey: Pick<PeerSurvey, "poll" | "statusOf">;
  readonly electionMs: number;
  /** How long a leader that is shutting down waits for a successor. */
  readonly timeoutMs: number;
  readonly nowMs: () => number;
  readonly logger: Logger;
  readonly raft: Pick<RaftLoop, "leader" | "commitIndex" | "lastIndex"> & {
    readonly node: Pick<RaftNode, "progress" | "transferee" | "transferLeadership" | "abdicate" | "stepDown">;
  };
  readonly requests: Pick<Requests, "flush">;
}

/** A transfer whose caller waits for `target` to become leader. */
interface PendingTransfer {
  readonly target: bigint;
  readonly startMs: number;
  /** Finite only for a shutdown, for which any other successor will do as well. */
  readonly deadlineMs: number;
  readonly done: (error: EtcdError | null) => void;
}

export class LeaderTransfer {
  readonly #options: LeaderTransferOptions;
  readonly #pendingTransfers = new Set<PendingTransfer>();
  /** The countdown that delays the shutdown after a successful transfer. */
  #linger: { ticks: number; readonly done: () => void } | null = null;
  /** A shutdown that waits for the peers' health reports. */
  #shutdown: { ticks: number; readonly done: (error: EtcdError | null) => void } | null = null;
  #health: Pick<Leadership, "ailment" | "blockingFollowers"> = { ailment: null, blockingFollowers: [] };
  #stalledMs = 0;
  /** Follows `#stalledMs` in limited steps, so that a pause of the process does not count as a long stall. */
  #observedStallMs = 0;
  /** See `Candidate.wasAsked`. */
  readonly #asked = new Set<bigint>();
  /** See `Leadership.lastTriedAgo`. */
  #triedMs = Number.NEGATIVE_INFINITY;
  /** The commit index at the last tick. */
  #commitIndex = 0;
  #isCommitting = true;

  constructor(options: LeaderTransferOptions) {
    this.#options = options;
  }

  /**
   * Whether entries were committed during the last tick, or none is waiting. On a leader whose WAL has stalled, this is
   * false as soon as the other voters cannot write either, which their health reports show only a second later.
   */
  get isCommitting(): boolean {
    return this.#isCommitting;
  }

  /**
   * Transfers leadership from this member to `target`, and returns a function that cancels the wait. As in etcd, there
   * is no server-side timeout.
   */
  moveLeader(target: bigint, done: (error: EtcdError | null) => void): () => void {
    const { raft, localId, view } = this.#options;
    const member = view.members.get(target);
    if (raft.leader !== localId) done(new ErrNotLeader());
    else if (member === undefined || member.isLearner) done(new ErrBadLeaderTransferee());
    else return this.#startTransfer(target, Number.POSITIVE_INFINITY, done);
    return () => {};
  }

  /** Maximum time that `transferBeforeShutdown` may take. */
  get shutdownTransferMsMax(): number {
    const { raft, localId, timeoutMs, view } = this.#options;
    return raft.leader === localId && view.voters.length > 1 ? timeoutMs : 0;
  }

  /** Whether this leader is about to need a successor, so that the peers' health must be known. */
  get needsSurvey(): boolean {
    return this.#isLeader && (this.#shutdown !== null || this.#options.view.local?.replacedBy !== undefined);
  }

  /** Hands leadership to a peer, and calls `done` once the shutdown may continue. */
  transferBeforeShutdown(done: (error: EtcdError | null) => void): void {
    const { localId, logger, raft, survey } = this.#options;
    if (this.shutdownTransferMsMax === 0) {
      logger.info(
        raft.leader === localId
          ? "skipped leadership transfer for single voting member cluster"
          : "skipped leadership transfer; local server is not leader",
        { "local-member-id": memberIdText(localId), "current-leader-member-id": memberIdText(raft.leader) },
      );
      return done(null);
    }
    this.#shutdown = { ticks: surveyTicksMax, done };
    survey.poll();
    this.#continueShutdown();
  }

  #continueShutdown(): void {
    if (this.#shutdown === null) return;
    const { nowMs, timeoutMs } = this.#options;
    const { ticks, done } = this.#shutdown;
    const seen = { ...this.#observe(), isShuttingDown: true };
    const connected = seen.candidates.filter(({ connectedSinceMs }) => connectedSinceMs !== null);
    if (ticks > 0 && connected.length > 1 && connected.some(({ fitness }) => fitness === "unknown")) return;
    this.#shutdown = null;
    if (!this.#isLeader) return done(null);
    const decision = decideLeadership(seen);
    if (decision.action !== "transfer") return done(new ErrUnhealthy());
    this.#startTransfer(decision.to, nowMs() + timeoutMs, (error) => {
      if (error === null) this.#linger = { ticks: lingerTicks, done: () => done(null) };
      else done(error);
    });
  }

  #startTransfer(target: bigint, deadlineMs: number, done: (error: EtcdError | null) => void): () => void {
    const { localId, logger, raft, nowMs } = this.#options;
    const startMs = nowMs();
    logger.info("leadership transfer starting", {
      "local-member-id": memberIdText(localId),
      "current-leader-member-id": memberIdText(raft.leader),
      "transferee-member-id": memberIdText(target),
    });
    const move = { target, startMs, deadlineMs, done };
    this.#pendingTransfers.add(move);
    this.#transfer(target);
    this.leaderChanged();
    return () => void this.#pendingTransfers.delete(move);
  }

  /** Starts the transfer in Raft, which aborts it by itself after an election timeout. */
  #transfer(to: bigint): void {
    this.#options.raft.node.transferLeadership(to);
    this.#options.requests.flush();
  }

  /** Called when a leader is elected or lost. */
  leaderChanged(): void {
    const { leader } = this.#options.raft;
    const hasSuccessor = leader !== none && !this.#isLeader;
    for (const move of this.#pendingTransfers)
      if (move.target === leader || (hasSuccessor && Number.isFinite(move.deadlineMs))) this.#finish(move);
  }

  /** `stalledMs` is the result of `WalWrites.stalledMs`. */
  tick(stalledMs: number): void {
    const now = this.#options.nowMs();
    const { commitIndex, lastIndex } = this.#options.raft;
    this.#isCommitting = commitIndex > this.#commitIndex || commitIndex === lastIndex;
    this.#commitIndex = commitIndex;
    if (this.#linger !== null && --this.#linger.ticks === 0) this.#linger.done();
    for (const move of this.#pendingTransfers) {
      if (move.deadlineMs > now) continue;
      this.#pendingTransfers.delete(move);
      move.done(new ErrTimeoutLeaderTransfer());
    }
    this.#stalledMs = stalledMs;
    this.#observedStallMs = Math.min(stalledMs, this.#observedStallMs + this.#options.electionMs);
    if (this.#shutdown !== null) this.#shutdown.ticks--;
    this.#continueShutdown();
  }

  /** Applies the policy. Must be called after each tick with the member's health, and when the voters have changed. */
  review(health = this.#health): void {
    const mustGo = this.#isLeader && (this.#isDemoted || this.isStalled(this.#stalledMs));
    this.#health = health;
    if (!mustGo && this.#asked.size > 0) this.#asked.clear();
    if (mustGo || (this.#isLeader && (health.ailment !== null || health.blockingFollowers.length > 0)))
      this.#act(decideLeadership(this.#observe()));
  }

  /** Applies the policy after the bid of member `id` has been accepted. Returns whether leadership moves to it. */
  bidAccepted(id: bigint): boolean {
    const decision = decideLeadership({ ...this.#observe(), acceptedBidder: id });
    this.#act(decision);
    return decision.action === "transfer" && decision.to === id;
  }

  /** Returns whether `stalledMs` without a completed WAL write means that the disk is stalled. */
  isStalled(stalledMs: number): boolean {
    return stalledMs > 2 * this.#options.electionMs;
  }

  #finish(move: PendingTransfer): void {
    const { localId, logger, raft, nowMs } = this.#options;
    this.#pendingTransfers.delete(move);
    logger.info("leadership transfer finished", {
      "local-member-id": memberIdText(localId),
      "old-leader-member-id": memberIdText(localId),
      "new-leader-member-id": memberIdText(raft.leader),
      took: `${Math.round(nowMs() - move.startMs)}ms`,
    });
    move.done(null);
  }

  get #isLeader(): boolean {
    return this.#options.raft.leader === this.#options.localId;
  }

  get #isDemoted(): boolean {
    const { local } = this.#options.view;
    return local?.isLearner === true && local.replacedBy !== undefined;
  }

  #observe(): Leadership {
    const { localId, raft, bids, network, survey, nowMs } = this.#options;
    const periodMs = withdrawalPeriodMs({ electionTimeout: this.#options.electionMs });
    const members = raft.node.progress();
    const candidates = members
      .filter(({ id, isLearner }) => id !== localId && !isLearner)
      .map(({ id, match, isActive }) => ({
        id,
        match,
        isActive,
        fitness: fitnessOf(survey.statusOf(id), nowMs() - periodMs),
        priority: bids.priorityOf(id),
        connectedSinceMs: network.activeSince(id),
        wasAsked: this.#asked.has(id),
      }));
    return {
      isDemoted: this.#isDemoted,
      isShuttingDown: false,
      isWalHung: this.isStalled(this.#stalledMs),
      isWalHungForLong: this.#observedStallMs > 10 * this.#options.electionMs,
      ailment: this.#health.ailment,
      blockingFollowers: this.#health.blockingFollowers,
      acceptedBidder: null,
      match: members.find(({ id }) => id === localId)?.match ?? 0,
      isCommitting: this.#isCommitting,
      isTransferring: raft.node.transferee !== none,
      lastTriedAgo: (nowMs() - this.#triedMs) / periodMs,
      candidates,
    };
  }

  #act(decision: LeadershipDecision): void {
    if (decision.action === "stay") return;
    const { localId, logger, raft, requests, nowMs } = this.#options;
    if (decision.action === "abdicate") {
      const fields = { "full-member-ids": this.#health.blockingFollowers.map(memberIdText) };
      logger.warn("giving up leadership, to discard the writes for which no quorum has disk space", fields);
      raft.node.abdicate(decision.to);
      return requests.flush();
    }
    const { motive } = decision;
    const stall = { "local-member-id": memberIdText(localId), stalled: `${Math.round(this.#stalledMs)}ms` };
    if (decision.action === "stepDown") {
      if (motive === "wal-hung")
        logger.warn("WAL fsync stalled and no peer took over leadership; stepping down", stall);
      raft.node.stepDown();
      return requests.flush();
    }
    const to = memberIdText(decision.to);
    if (motive === "wal-hung") logger.warn("WAL fsync stalled; transferring leadership", { ...stall, to });
    if (motive === "ailment") {
      logger.warn("transferring leadership to a healthier member", { reason: this.#health.ailment?.reason, to });
      this.#triedMs = nowMs();
    } else this.#asked.add(decision.to);
    this.#transfer(decision.to);
  }
}

/** A peer counts as working only if it has proved that after `sinceMs`. */
function fitnessOf({ health, workingMs }: PeerStatus, sinceMs: number): Fitness {
  if (health === "healthy" || health === "slow") return workingMs > sinceMs ? health : "unknown";
  if (health === "sick") return health;
  return health === "withdrawn" || health === "full" || health === "stalled" ? "unfit" : "unknown";
}
