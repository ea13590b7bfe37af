/**
 * The cluster-level duties of a member other than Raft itself: membership and its changes, the cluster version,
 * leadership transfer, and calls that only the leader can serve. Composed of single-purpose parts; `MemberCore` feeds
 * it events.
 *
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import {
  ErrTimeout,
  ErrTimeoutDueToConnectionLost,
  ErrTimeoutDueToLeaderFail,
  type EtcdError,
} from "../../proto/errors/index.js";
import { ConfChangeType } from "../../proto/index.js";
import { acceptedChanges, confChangesIn, hasExisted, quorumOf } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import { none } from "../../raft/index.js";
import type { ApplyEvent } from "../requests/apply-client.js";
import { Barriers } from "../requests/barriers.js";
import type { MemberIdentity, ReplayedLog } from "../bootstrap/bootstrap.js";
import type { History } from "../divergence/history.js";
import { ClusterVersions } from "./cluster-versions.js";
import { ClusterView, type ClusterState } from "./cluster-view.js";
import { ConfChanges, type ConfChangeDone } from "./conf-changes.js";
import { Downgrades } from "./downgrades.js";
import { LeaderCalls } from "../requests/leader-calls.js";
import { LeaderTransfer } from "./leader-transfer.js";
import { Reconfiguration } from "./reconfiguration.js";
import { Bids } from "../priority/bids.js";
import { Readiness } from "./readiness.js";
import { Replacements } from "./replacements.js";
import { Replacer } from "./replacer.js";
import { UsedIds } from "./used-ids.js";
import { Vacancy } from "./vacancy.js";
import type { Pauses } from "../raft/pauses.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { TimeoutErrorSource } from "../requests/proposals.js";
import type { RequestIdGenerator } from "../requests/request-id.js";
import { requestTimeoutMs, type Requests } from "../requests/requests.js";
import { PeerSurvey } from "../withdrawal/peer-survey.js";

const promotionRetryMs = 1000;

interface ClusterOptions {
  readonly config: Config;
  readonly identity: MemberIdentity;
  readonly logger: Logger;
  readonly network: PeerNetwork;
  readonly raft: RaftLoop;
  readonly pauses: Pick<Pauses, "isLeaderInDoubt">;
  readonly requests: Requests;
  readonly ids: RequestIdGenerator;
  readonly history?: Pick<History, "identity">;
  readonly nowMs: () => number;
  readonly wallMs: () => number;
  /** Called when this member has been removed from the cluster. */
  readonly removed: () => void;
}

export class Cluster implements TimeoutErrorSource {
  readonly view: ClusterView;
  readonly leaderCalls: LeaderCalls;
  readonly barriers: Barriers;
  readonly reconfiguration: Reconfiguration;
  readonly replacements: Replacements;
  readonly readiness: Readiness;
  readonly usedIds: UsedIds;
  readonly bids: Bids;
  readonly survey: PeerSurvey;
  readonly transfer: LeaderTransfer;
  readonly versions: ClusterVersions;
  readonly downgrades: Downgrades;
  readonly #options: ClusterOptions;
  readonly #confChanges: ConfChanges;
  readonly #replacer: Replacer;
  readonly #vacancy: Vacancy;
  #nextPromotionMs = 0;
  /** When this member last learned of a new leader. */
  #leaderSinceMs = Number.NEGATIVE_INFINITY;

  /** `log` is the Raft log at startup. */
  constructor(options: ClusterOptions, state: ClusterState, log: Pick<ReplayedLog, "batches" | "mark">) {
    const { config, identity } = options;
    this.#options = options;
    this.view = new ClusterView(identity.memberId, state, config.serveAsLearner);
    const electionMs = config.electionTimeout;
    const timeoutMs = requestTimeoutMs(config);
    const learnersMax = config.maxLearners;
    const common = { ...options, localId: identity.memberId, view: this.view, electionMs, timeoutMs, learnersMax };
    this.leaderCalls = new LeaderCalls(common);
    this.barriers = new Barriers(common);
    this.#confChanges = new ConfChanges(common);
    this.bids = new Bids(common);
    this.survey = new PeerSurvey(common);
    this.transfer = new LeaderTransfer({ ...common, bids: this.bids, survey: this.survey });
    const history = config.divergenceCheck ? options.history : undefined;
    this.readiness = new Readiness({ ...common, history, clusterId: identity.clusterId });
    this.#replacer = new Replacer({ ...common, readiness: this.readiness }, log.batches);
    const { barriers, leaderCalls } = this;
    this.reconfiguration = new Reconfiguration({
      ...common,
      barriers,
      leaderCalls,
      confChanges: this.#confChanges,
      strict: config.strictReconfigCheck,
    });
    const { reconfiguration } = this;
    this.replacements = new Replacements({ ...common, confChanges: this.#confChanges, reconfiguration });
    this.usedIds = new UsedIds(common);
    this.versions = new ClusterVersions({ ...common, barriers, downgradeCheckMs: config.downgradeCheckTime });
    this.downgrades = new Downgrades({ ...common, barriers });
    this.#vacancy = new Vacancy({ ...common, replacements: this.replacements });
    this.#recallChanges(log);
  }

  /** Goes through the changes that an earlier process has applied. */
  #recallChanges({ batches, mark }: Pick<ReplayedLog, "batches" | "mark">): void {
    const changes = confChangesIn(batches, this.#options.raft.node.appliedIndex);
    for (const [index, { type, nodeId }] of changes)
      if (type === ConfChangeType.AddLearnerNode) this.#truncateIfLimitMatters(index, nodeId);
    for (const change of acceptedChanges(changes.values(), mark.confState, this.view)) this.view.lastChange = change;
  }

  /**
   * Removes the addition of a learner from the Raft log if it was rejected, or has exceeded --max-learners. A member that
   * applies its own limit could decide otherwise when it joins or returns. It now receives the outcome in a snapshot.
   */
  #truncateIfLimitMatters(index: number, learnerId: bigint): void {
    const { config, raft } = this.#options;
    if (!hasExisted(this.view, learnerId) || this.view.learnerCount > config.maxLearners) raft.cutUpTo(index);
  }

  /**
   * Updates the transport's peers and checks whether this member was removed. Called at startup and after a snapshot is
   * installed.
   */
  syncMembership(): void {
    this.#options.network.setMembers(this.view.transportPeers);
    if (this.view.removed.has(this.#options.identity.memberId)) this.#options.removed();
  }

  /** Whether a started peer runs etcd. Null if only one that has not connected might. */
  get isMixed(): boolean | null {
    const started = this.view.others.filter(({ name }) => name !== "");
    const support = started.map(({ id }) => this.#options.network.runsEtcdTs(id));
    return support.includes(false) || (support.includes(null) ? null : false);
  }

  /** Called when a leader is elected or lost. */
  leaderChanged(): void {
    const { raft } = this.#options;
    if (raft.leader !== none) {
      this.#leaderSinceMs = this.#options.nowMs();
      this.#confChanges.submitQueued();
    }
    this.transfer.leaderChanged();
    this.leaderCalls.tick();
    if (raft.isLeader) this.versions.becameLeader(this.#options.nowMs());
  }

  /** Called when entries have been applied, which may unblock a queued membership change. */
  entriesApplied(): void {
    if (this.#options.raft.leader !== none) this.#confChanges.submitQueued();
  }

  /** `stalledMs` is the result of `WalWrites.stalledMs`. */
  tick(stalledMs: number): void {
    this.leaderCalls.tick();
    this.barriers.tick();
    this.downgrades.tick();
    this.transfer.tick(stalledMs);
    this.readiness.tick();
    this.#replacer.tick();
    this.#vacancy.tick();
    this.usedIds.tick();
    this.versions.tick(this.#options.nowMs());
    if (this.#options.config.rejoinAfterLoss) this.#requestPromotion(this.#options.nowMs());
  }

  /**
   * Requests this member's promotion after it has rejoined as a learner. Retries until it has caught up and becomes a
   * voter.
   */
  #requestPromotion(nowMs: number): void {
    const { identity, logger, raft } = this.#options;
    if (this.view.local?.isLearner !== true || raft.leader === none || nowMs < this.#nextPromotionMs) return;
    if (this.reconfiguration.isPartOfReplacement(identity.memberId)) return;
    this.#nextPromotionMs = Number.POSITIVE_INFINITY;
    const done: ConfChangeDone = ({ error }) => {
      this.#nextPromotionMs = this.#options.nowMs() + promotionRetryMs;
      if (error !== null) logger.info("this member is not yet promoted to a voter", { reason: error.message });
    };
    // An etcd leader checks only that this member has stored the Raft log.
    this.reconfiguration.afterCatchUp(done, () => this.reconfiguration.promote(identity.memberId, done));
  }

  /**
   * Handles an event from the apply thread. Raft has already applied any configuration change by the time it arrives
   * here.
   */
  applied(event: ApplyEvent): void {
    switch (event.type) {
      case "confChange":
        this.view.setMembers(event.members);
        this.#replacer.membersChanged();
        if (event.rejection === null) {
          this.#options.network.setMembers(this.view.transportPeers);
          this.view.lastChange = {
            nodeId: event.nodeId,
            context: event.context,
          };
        }
        if (event.changeType === ConfChangeType.AddLearnerNode) this.#truncateIfLimitMatters(event.index, event.nodeId);
        this.#confChanges.applied(event);
        if (event.removedSelf) this.#options.removed();
        break;
      case "jointChange":
        this.view.setMembers(event.members);
        this.#replacer.jointChangeApplied(event.index);
        this.transfer.review();
        break;
      case "members": {
        // See `MembershipStore.setAttributes`.
        const isAdded = event.members.length > this.view.members.size;
        this.view.setMembers(event.members);
        if (isAdded) this.syncMembership();
        break;
      }
      case "clusterVersion":
        this.view.version = event.version;
        this.versions.versionApplied();
        break;
      case "installed":
        this.view.installed(event);
        this.#replacer.membersChanged();
        this.syncMembership();
        this.downgrades.applied(event.downgrade);
        break;
      case "downgrade":
        this.view.downgrade = event.downgrade;
        this.downgrades.applied(event.downgrade);
        break;
      case "barrier":
        this.barriers.passed(event.token);
        break;
      default:
        break;
    }
  }

  /** Returns the error for a proposal that was made at `startMs` and has timed out. It names the likely cause. */
  lateError(startMs: number): EtcdError {
    const { config, identity, network, raft } = this.#options;
    const electedAfterMs = this.#leaderSinceMs - startMs;
    if (electedAfterMs > 0 && electedAfterMs < 2 * config.electionTimeout) return new ErrTimeoutDueToLeaderFail();
    const wasReachable = (id: bigint): boolean =>
      id === identity.memberId || (network.activeSince(id) ?? Infinity) < startMs;
    const ids = [...this.view.members.keys()];
    const wasCutOff =
      raft.leader === identity.memberId
        ? ids.filter(wasReachable).length < quorumOf(ids.length)
        : raft.leader !== none && !wasReachable(raft.leader);
    return wasCutOff ? new ErrTimeoutDueToConnectionLost() : new ErrTimeout();
  }
}
