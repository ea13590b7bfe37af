/**
 * Leadership changes hands on purpose: a client asks for it, the leader stops, or the leader's disk stands still.
 *
 * A leader whose log cannot be written goes on sending heartbeats, and commits by its followers' disks, but applies
 * nothing and so answers nobody; before its disk hangs for good its followers should have another leader. So once a
 * write has taken longer than two election timeouts, leadership goes to the voter with the most of the log, then to the
 * next; when none takes it, the leader steps down. It stays if no quorum could do without it: then nobody could write.
 * While its disk stands still a member does not stand for election either.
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
import type { RawNode, Status } from "../../raft/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "../requests/requests.js";
import type { ClusterView } from "./cluster-view.js";
import { longestConnected } from "./connections.js";

/**
 * Ticks for which a leader that stops stays once another leads. Members that have not heard of that yet go on sending it
 * what their clients ask, and it passes that on; and its last work does not fall together with the other's first.
 */
const lingerTicks = 2;

interface LeaderTransferOptions {
  readonly localId: bigint;
  readonly view: ClusterView;
  readonly network: Pick<PeerNetwork, "activeSince">;
  readonly electionMs: number;
  /** How long a stopping leader waits for another one. */
  readonly timeoutMs: number;
  readonly nowMs: () => number;
  readonly logger: Logger;
  readonly raft: Pick<RaftLoop, "leader"> & {
    readonly node: Pick<RawNode, "status" | "transferLeader" | "stepDown">;
  };
  readonly requests: Pick<Requests, "flush">;
}

/** Somebody who waits for `target` to lead. */
interface PendingTransfer {
  readonly target: bigint;
  readonly startMs: number;
  readonly deadlineMs: number;
  readonly done: (error: EtcdError | null) => void;
}

export class LeaderTransfer {
  readonly #options: LeaderTransferOptions;
  readonly #pendingTransfers = new Set<PendingTransfer>();
  /** Of a leader that stops and has handed over. */
  #linger: { ticks: number; readonly done: () => void } | null = null;
  /** Voters that were asked to take over from a leader whose disk stands still, and until when the last one may. */
  readonly #attemptedTargets = new Set<bigint>();
  #attemptDeadlineMs = Number.NEGATIVE_INFINITY;

  constructor(options: LeaderTransferOptions) {
    this.#options = options;
  }

  /** Moves leadership from this member to another; returns what ends the wait. As in etcd, it has no limit of its own. */
  moveLeader(target: bigint, done: (error: EtcdError | null) => void): () => void {
    const { raft, localId, view } = this.#options;
    const member = view.members.get(target);
    if (raft.leader !== localId) done(new ErrNotLeader());
    else if (member === undefined || member.isLearner) done(new ErrBadLeaderTransferee());
    else return this.#startTransfer(target, Number.POSITIVE_INFINITY, done);
    return () => {};
  }

  /** How long `leave` may take. */
  get shutdownTransferMsMax(): number {
    const { raft, localId, timeoutMs, view } = this.#options;
    return raft.leader === localId && view.voters.length > 1 ? timeoutMs : 0;
  }

  /**
   * Before a stop: another voter should lead. `done` a little after one does, or when there is none to, or when time is
   * up.
   */
  transferBeforeShutdown(done: (error: EtcdError | null) => void): void {
    const { raft, localId, logger, network, nowMs, timeoutMs, view } = this.#options;
    const ids = { "local-member-id": memberIdText(localId), "current-leader-member-id": memberIdText(raft.leader) };
    if (raft.leader !== localId) {
      logger.info("skipped leadership transfer; local server is not leader", ids);
      return done(null);
    }
    if (view.voters.length < 2) {
      logger.info("skipped leadership transfer for single voting member cluster", ids);
      return done(null);
    }
    const target = longestConnected(
      network,
      view.voters.filter(({ id }) => id !== localId),
    );
    if (target === null) return done(new ErrUnhealthy());
    this.#startTransfer(target, nowMs() + timeoutMs, (error) => {
      if (error !== null) return done(error);
      this.#linger = { ticks: lingerTicks, done: () => done(null) };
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

  /** Raft gives up by itself after an election timeout. */
  #transfer(to: bigint): void {
    this.#options.raft.node.transferLeader(to);
    this.#options.requests.flush();
  }

  /** Somebody leads, or nobody does. */
  leaderChanged(): void {
    const lead = this.#options.raft.leader;
    for (const move of this.#pendingTransfers) if (move.target === lead) this.#finish(move);
  }

  /** `stalledMs`: how long the oldest write of the log has been under way; 0 when there is none. */
  tick(stalledMs: number): void {
    const now = this.#options.nowMs();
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

  /** The disk stands still. */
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
    const voters = raft.node.status().progress.filter(({ isLearner }) => !isLearner);
    const active = voters.filter(({ id, recentActive }) => id !== localId && recentActive);
    if (active.length < Math.floor(voters.length / 2) + 1) return;
    const logFields = { "local-member-id": memberIdText(localId), stalled: `${Math.round(stalledMs)}ms` };
    const successor = active
      .filter(({ id }) => !this.#attemptedTargets.has(id))
      .reduce<Status["progress"][number] | null>(
        (best, each) => (best === null || each.match > best.match ? each : best),
        null,
      );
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
