/**
 * Transfers leadership deliberately: at a client's request, when the leader shuts down, or when the leader's disk
 * stalls.
 *
 * A leader that cannot write its WAL keeps sending heartbeats and commits entries through its followers' disks. But it
 * soon stops applying them. Unless withdrawal/ has already replaced it, leadership is therefore transferred
 * once no write has completed for two election timeouts: first to the voter with the longest log, then to the next
 * one. If none takes over, the leader steps down. It remains leader unless a quorum of the other voters is still storing
 * entries that its own disk has not. Otherwise no successor could be elected, and leases could not be renewed. A member
 * also does not campaign while its disk is stalled.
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
import { memberIdText, quorumOf, type Member } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import type { MemberProgress, RaftNode } from "../../raft/index.js";
import type { Bids } from "../priority/bids.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "../requests/requests.js";
import type { ClusterView } from "./cluster-view.js";

/**
 * Number of ticks that a leader that is shutting down keeps running after its successor is elected. During this time it
 * forwards requests from peers that do not know the new leader yet. The delay also keeps its shutdown work from
 * coinciding with the new leader's first work.
 */
const lingerTicks = 2;

interface LeaderTransferOptions {
  readonly localId: bigint;
  readonly view: ClusterView;
  readonly bids: Pick<Bids, "priorityOf">;
  readonly network: Pick<PeerNetwork, "activeSince" | "sendRequest">;
  readonly electionMs: number;
  /** How long a leader that is shutting down waits for a successor. */
  readonly timeoutMs: number;
  readonly nowMs: () => number;
  readonly logger: Logger;
  readonly raft: Pick<RaftLoop, "leader" | "commitIndex" | "lastIndex"> & {
    readonly node: Pick<RaftNode, "progress" | "transferLeadership" | "stepDown">;
  };
  readonly requests: Pick<Requests, "flush">;
}

/** A transfer whose caller waits for `target` to become leader. */
interface PendingTransfer {
  readonly target: bigint;
  readonly startMs: number;
  readonly deadlineMs: number;
  readonly done: (error: EtcdError | null) => void;
}

export class LeaderTransfer {
  readonly #options: LeaderTransferOptions;
  readonly #pendingTransfers = new Set<PendingTransfer>();
  /** The countdown that delays the shutdown after a successful transfer. */
  #linger: { ticks: number; readonly done: () => void } | null = null;
  /**
   * The voters already asked to take over from this leader because its disk stalled. The last one has until
   * `#attemptDeadlineMs` to do so.
   */
  readonly #attemptedTargets = new Set<bigint>();
  #attemptDeadlineMs = Number.NEGATIVE_INFINITY;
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

  /**
   * Hands leadership to the healthy voter with the highest priority, or else to the one whose connection is the oldest.
   * Calls `done` once the shutdown may continue.
   */
  transferBeforeShutdown(done: (error: EtcdError | null) => void): void {
    const { bids, localId, logger, network, nowMs, raft, timeoutMs, view } = this.#options;
    if (this.shutdownTransferMsMax === 0) {
      logger.info(
        raft.leader === localId
          ? "skipped leadership transfer for single voting member cluster"
          : "skipped leadership transfer; local server is not leader",
        { "local-member-id": memberIdText(localId), "current-leader-member-id": memberIdText(raft.leader) },
      );
      return done(null);
    }
    const candidates = view.voters
      .map((voter) => ({ ...voter, sinceMs: network.activeSince(voter.id) }))
      .filter(({ id, sinceMs }) => id !== localId && sinceMs !== null)
      .sort((a, b) => bids.priorityOf(b.id) - bids.priorityOf(a.id) || a.sinceMs! - b.sinceMs!);
    if (candidates.length === 0) return done(new ErrUnhealthy());
    const deadlineMs = nowMs() + timeoutMs;
    this.#chooseSuccessor(candidates, (successor) => {
      if (raft.leader !== localId) return done(null);
      this.#startTransfer(successor, deadlineMs, (error) => {
        if (error === null) this.#linger = { ticks: lingerTicks, done: () => done(null) };
        else done(error);
      });
    });
  }

  /** Chooses the first candidate, unless it is first because of a bid and has become sick since. */
  #chooseSuccessor([first, ...others]: readonly Member[], done: (id: bigint) => void): void {
    const { bids, network } = this.#options;
    if (others.length === 0 || bids.priorityOf(first!.id) === 0) return done(first!.id);
    network.sendRequest(first!, { topic: "health" }, (response) => {
      if (response !== null && "value" in response && response.value === "healthy") done(first!.id);
      else this.#chooseSuccessor(others, done);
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
    const lead = this.#options.raft.leader;
    for (const move of this.#pendingTransfers) if (move.target === lead) this.#finish(move);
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
    if (this.#options.raft.leader !== this.#options.localId || !this.isStalled(stalledMs))
      this.#attemptedTargets.clear();
    else if (now >= this.#attemptDeadlineMs || this.#attemptedTargets.size === 0)
      this.#transferAfterStall(now, stalledMs);
  }

  /** Returns whether `stalledMs` without a completed WAL write means that the disk is stalled. */
  isStalled(stalledMs: number): boolean {
    return stalledMs > 2 * this.#options.electionMs;
  }

  #finish(move: PendingTransfer): void {
    const { localId, logger, nowMs } = this.#options;
    this.#pendingTransfers.delete(move);
    logger.info("leadership transfer finished", {
      "local-member-id": memberIdText(localId),
      "old-leader-member-id": memberIdText(localId),
      "new-leader-member-id": memberIdText(move.target),
      took: `${Math.round(nowMs() - move.startMs)}ms`,
    });
    move.done(null);
  }

  #transferAfterStall(now: number, stalledMs: number): void {
    const { electionMs, raft, localId, logger, requests } = this.#options;
    const voters = raft.node.progress().filter(({ isLearner }) => !isLearner);
    const ownMatch = voters.find(({ id }) => id === localId)?.match ?? 0;
    const active = voters.filter(({ match, isActive }) => isActive && match > ownMatch);
    if (!this.#isCommitting || active.length < quorumOf(voters.length)) return;
    const logFields = { "local-member-id": memberIdText(localId), stalled: `${Math.round(stalledMs)}ms` };
    const successor = active
      .filter(({ id }) => !this.#attemptedTargets.has(id))
      .reduce<MemberProgress | null>((best, each) => (best === null || each.match > best.match ? each : best), null);
    if (successor === null) {
      logger.warn("WAL fsync stalled and no peer took over leadership; stepping down", logFields);
      this.#attemptedTargets.clear();
      raft.node.stepDown();
      requests.flush();
      return;
    }
    logger.warn("WAL fsync stalled; transferring leadership", { ...logFields, to: memberIdText(successor.id) });
    this.#attemptedTargets.add(successor.id);
    this.#attemptDeadlineMs = now + electionMs;
    this.#transfer(successor.id);
  }
}
