/**
 * Applies priority-policy.ts: makes this member's bids for leadership, and responds to its followers' bids. A member
 * without a priority sends nothing until it receives a bid. The result is an ordinary leadership transfer, so
 * elections do not depend on anything here.
 *
 * Thread: main. At most one bid of this member, and one health check of a bidder, are in flight.
 */
import type { BidVerdict, PeerNetwork } from "../../peer/index.js";
import type { Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import { none, type RaftNode } from "../../raft/index.js";
import { memberIdText, quorumOf } from "../../state/membership/index.js";
import type { ClusterView } from "../cluster/cluster-view.js";
import type { LeaderTransfer } from "../cluster/leader-transfer.js";
import type { Bids } from "./bids.js";
import { mayBid, timeouts, verdictOn } from "./priority-policy.js";

interface LeaderPriorityOptions {
  readonly config: Pick<Config, "leaderPriority" | "electionTimeout" | "heartbeatInterval">;
  readonly node: Pick<
    RaftNode,
    "id" | "leader" | "term" | "commitIndex" | "transferee" | "hasPendingConfChange" | "progress"
  >;
  readonly view: Pick<ClusterView, "voters">;
  readonly bids: Bids;
  readonly network: Pick<PeerNetwork, "sendRequest" | "activeSince">;
  readonly transfer: Pick<LeaderTransfer, "bidAccepted">;
  readonly logger: Logger;
  readonly nowMs: () => number;
}

export class LeaderPriority {
  readonly #options: LeaderPriorityOptions;
  #isDefragmenting = false;
  #isStopping = false;
  /** Counted in ticks, so that the time for which the process is paused does not count. */
  #fitMs = 0;
  #nextBidMs = 0;
  /** The last response to a bid, and the term of that bid. Null means that the leader does not support bids. */
  #response: { readonly term: number; readonly verdict: BidVerdict | null } | undefined;
  #leaderSinceMs = 0;
  /** The last term in which this member campaigned at its leader's request. */
  #chosenTerm = 0;
  #attemptsMs: readonly number[] = [];
  #isCheckingBidder = false;
  /** Bidders that were not ready at their last chance. They do not outrank others. */
  readonly #notReady = new Set<bigint>();

  constructor(options: LeaderPriorityOptions) {
    this.#options = options;
  }

  defragmenting(isActive: boolean): void {
    this.#isDefragmenting = isActive;
  }

  /** Called when the member begins to shut down. */
  stop(): void {
    this.#isStopping = true;
  }

  /** Called after Raft has received the leader's request to campaign. */
  chosen(): void {
    this.#chosenTerm = this.#options.node.term;
  }

  /** Whether this member has campaigned in the current term at its leader's request. */
  get wasChosen(): boolean {
    return this.#chosenTerm === this.#options.node.term;
  }

  becameLeader(): void {
    this.#leaderSinceMs = this.#options.nowMs();
  }

  /** Must be called once per heartbeat interval. */
  tick(isHealthy: boolean): void {
    const { config, node, view, network, nowMs } = this.#options;
    const priority = config.leaderPriority;
    if (priority === 0) return;
    const { voters } = view;
    const connected = voters.filter(({ id }) => id === node.id || network.activeSince(id) !== null);
    const isAvailable = !this.#isDefragmenting && !this.#isStopping && connected.length >= quorumOf(voters.length);
    this.#fitMs = isHealthy && isAvailable ? this.#fitMs + config.heartbeatInterval : 0;
    const isVoter = (id: bigint): boolean => voters.some((voter) => voter.id === id);
    const isVotingFollower = isVoter(node.id) && node.leader !== node.id && isVoter(node.leader);
    const isUnsupported = this.#response?.term === node.term && this.#response.verdict === null;
    if (nowMs() < this.#nextBidMs || isUnsupported) return;
    if (mayBid({ priority, isVotingFollower, fitFor: this.#fitMs / config.electionTimeout })) this.#bid();
  }

  #bid(): void {
    const { config, node, view, network, logger, nowMs } = this.#options;
    const { term, leader } = node;
    const request = { topic: "bid", id: node.id, priority: config.leaderPriority } as const;
    this.#nextBidMs = Infinity;
    network.sendRequest(
      view.voters.find(({ id }) => id === leader)!,
      request,
      (response) => {
        this.#nextBidMs = nowMs() + timeouts.bid * config.electionTimeout;
        if (response === null || "error" in response) return;
        const verdict = response.value;
        if (this.#response?.term === term && this.#response.verdict === verdict) return;
        this.#response = { term, verdict };
        const fields = { "leader-id": memberIdText(leader), priority: request.priority };
        if (verdict === null) logger.warn("the leader does not support --leader-priority", fields);
        else if (verdict !== "accepted") logger.info("the leader keeps its leadership", { ...fields, reason: verdict });
      },
    );
  }

  /** Handles the bid of member `id`. Passes null to `done` unless this member leads and that one votes. */
  receiveBid(id: bigint, priority: number, done: (verdict: BidVerdict | null) => void): void {
    const { node, view, bids, network } = this.#options;
    const bidder = view.voters.find((voter) => voter.id === id);
    if (node.leader !== node.id || id === node.id || bidder === undefined) return done(null);
    bids.record(id, priority);
    const { commitIndex } = node;
    const respond = (verdict: BidVerdict): void => {
      if (verdict === "not-ready") this.#notReady.add(id);
      else if (verdict === "accepted") this.#notReady.delete(id);
      done(verdict);
    };
    // Under load, a distant bidder is always behind the commit index. It has until the end of the health check.
    const outlook = this.#verdictOn(id, 0);
    if (outlook !== "accepted") return respond(outlook);
    // The bid may have been delayed, so the bidder must prove its health now, with a linearizable read.
    this.#isCheckingBidder = true;
    network.sendRequest(bidder, { topic: "health" }, (response) => {
      this.#isCheckingBidder = false;
      if (node.leader !== node.id) return done(null);
      const isHealthy = response !== null && "value" in response && response.value === "healthy";
      const verdict = isHealthy ? this.#verdictOn(id, commitIndex) : "not-ready";
      respond(verdict === "accepted" ? this.#handOver(id, priority) : verdict);
    });
  }

  #verdictOn(id: bigint, commitIndex: number): BidVerdict {
    const { config, node, view, bids } = this.#options;
    const peers = node.progress();
    const bidder = peers.find((peer) => peer.id === id);
    // A new leader would have to send a snapshot again from its beginning.
    const sendsSnapshot = peers.some(({ mode }) => mode === "snapshot");
    return verdictOn({
      priority: bids.priorityOf(id),
      leaderPriority: config.leaderPriority,
      highestPriority: Math.max(
        ...view.voters.map((voter) => (this.#notReady.has(voter.id) ? 0 : bids.priorityOf(voter.id))),
      ),
      isCaughtUp: bidder !== undefined && !bidder.isLearner && bidder.isActive && bidder.match >= commitIndex,
      isBusy: this.#isCheckingBidder || node.transferee !== none || node.hasPendingConfChange || sendsSnapshot,
      ledFor: this.#ageOf(this.#leaderSinceMs),
      wasChosen: this.wasChosen,
      attemptAges: this.#attemptsMs.map((atMs) => this.#ageOf(atMs)),
    });
  }

  #handOver(id: bigint, priority: number): BidVerdict {
    const { config, transfer, logger, nowMs } = this.#options;
    if (!transfer.bidAccepted(id)) return "busy";
    const recent = this.#attemptsMs.filter((atMs) => this.#ageOf(atMs) < timeouts.attemptMemory);
    this.#attemptsMs = [...recent, nowMs()];
    logger.info("transferring leadership to a member with a higher priority", {
      to: memberIdText(id),
      priority,
      "local-priority": config.leaderPriority,
      "recent-attempts": recent.length,
    });
    return "accepted";
  }

  /** Returns the time since `timeMs` in election timeouts. */
  #ageOf(timeMs: number): number {
    return (this.#options.nowMs() - timeMs) / this.#options.config.electionTimeout;
  }
}
