/**
 * Handles clients' membership changes. The member that receives the request runs etcd's checks (strict reconfiguration)
 * and then proposes the change. Conditions that can only be decided when the change is applied are checked then,
 * identically on every member.
 *
 * Thread: main.
 */
import {
  ErrLearnerNotReady,
  ErrMemberBadUrls,
  ErrMemberNotEnoughStarted,
  ErrMemberNotFound,
  ErrNoReplacement,
  ErrNotLeader,
  ErrReplacementInProgress,
  ErrUnhealthy,
  type EtcdError,
} from "../../proto/errors/index.js";
import type { Logger } from "../../platform/base/index.js";
import {
  formatContext,
  formatMember,
  formatPromoteContext,
  memberIdOf,
  memberIdText,
  parsePeerUrls,
  quorumOf,
  validateConfChange,
  type Member,
  type Replacement,
} from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import type { RaftNode } from "../../raft/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import type { ClusterView } from "./cluster-view.js";
import {
  noopCancel,
  rejected,
  type ConfChangeDone,
  type ConfChangeOutcome,
  type ConfChanges,
  type CancelWait,
} from "./conf-changes.js";
import type { LeaderCall, LeaderCalls } from "../requests/leader-calls.js";
import { ConfChangeType } from "../../proto/index.js";

/** A peer counts as healthy once it has been connected for this long (etcd's HealthInterval). */
const healthMs = 5000;
/** Fraction of the leader's log that a learner must have before it can be promoted. */
const learnerReadyFraction = 0.9;

interface ReconfigurationOptions {
  readonly localId: bigint;
  /** --strict-reconfig-check. */
  readonly strict: boolean;
  /** --max-learners. */
  readonly learnersMax: number;
  readonly view: ClusterView;
  readonly network: Pick<PeerNetwork, "activeSince" | "sendRequest" | "runsEtcdTs">;
  readonly barriers: Barriers;
  readonly leaderCalls: LeaderCalls;
  readonly nowMs: () => number;
  /** Returns the wall-clock time in milliseconds since the Unix epoch. */
  readonly wallMs: () => number;
  readonly logger: Logger;
  readonly confChanges: Pick<ConfChanges, "propose">;
  readonly raft: Pick<RaftLoop, "isLeader"> & { readonly node: Pick<RaftNode, "progress"> };
}

/** Receives the outcome of an addition, with the new member. */
export type AddDone = (outcome: ConfChangeOutcome, added: Member | null) => void;

/** A learner that a removal names, and the extensions of its context. */
export interface Successor {
  readonly member: Member;
  readonly terms: { readonly replaces: bigint; readonly maxLearners: number };
}

export class Reconfiguration {
  readonly #options: ReconfigurationOptions;

  /** Counts of the promotions that this member decided as leader. Failures are counted by reason. */
  readonly promotions = { succeeded: 0, failed: new Map<string, number>() };

  constructor(options: ReconfigurationOptions) {
    this.#options = options;
  }

  /** Adds a member with the given peer URLs. `done` also receives the new member. */
  add(peerURLs: readonly string[], isLearner: boolean, done: AddDone): CancelWait {
    const urls = parsePeerUrls(peerURLs);
    if (urls === null) return this.reject((outcome) => done(outcome, null), new ErrMemberBadUrls());
    const member = this.newMember(urls, isLearner);
    return this.addMember(member, this.#options.learnersMax, (outcome) => done(outcome, member));
  }

  newMember(peerURLs: readonly string[], isLearner: boolean): Member {
    const id = memberIdOf(peerURLs, "", Math.floor(this.#options.wallMs() / 1000));
    return { id, name: "", peerURLs, clientURLs: [], isLearner };
  }

  /**
   * Adds `member`. The entry for a learner states the limit, so that no member's own flag decides its outcome. A learner
   * that takes the place of a removed member (`isSuccessor`) is added however healthy the cluster is.
   */
  addMember(member: Member, maxLearners: number, done: ConfChangeDone, { isSuccessor = false } = {}): CancelWait {
    const { confChanges, strict, view } = this.#options;
    const { id: nodeId, isLearner } = member;
    const checkHealth = (): EtcdError | null => (strict && !isSuccessor ? this.#validateAdd(isLearner) : null);
    const error = checkHealth();
    if (error !== null) return this.reject(done, error, "member add", nodeId);
    const type = isLearner ? ConfChangeType.AddLearnerNode : ConfChangeType.AddNode;
    const context = formatContext(member, isLearner ? { maxLearners } : {});
    if (!isLearner) return confChanges.propose({ type, nodeId, context, validate: checkHealth }, done);
    // An etcd member with a higher limit would accept a learner that this member rejects.
    const validate = (): EtcdError | null => {
      const change = { id: 0n, type, nodeId, context: { member, isPromote: false } };
      const Rejection = validateConfChange(view, change, maxLearners);
      return checkHealth() ?? (Rejection === null ? null : new Rejection());
    };
    return this.afterCatchUp(done, () => confChanges.propose({ type, nodeId, context, validate }, done));
  }

  /** Calls `next` once this member knows of every change that is committed now. A failure goes to `done`. */
  afterCatchUp(done: ConfChangeDone, next: () => CancelWait): CancelWait {
    let cancel: CancelWait | null = noopCancel;
    this.#options.barriers.linearizable((error) => {
      if (cancel === null) return;
      if (error === null) cancel = next();
      else done(rejected(error));
    });
    return () => {
      cancel?.();
      cancel = null;
    };
  }

  isPartOfReplacement(id: bigint): boolean {
    const { replacement } = this.#options.view;
    return id === replacement?.oldId || id === replacement?.newId;
  }

  /** Removes a member. Any leader then adds `successor`, unless the caller does so first. See `Vacancy`. */
  remove(id: bigint, done: ConfChangeDone, successor?: Successor): CancelWait {
    const { replacement } = this.#options.view;
    if (replacement?.newId === id && replacement.stage === "catchingUp")
      return this.#abandon(replacement, done, successor);
    const context = successor ? formatContext(successor.member, successor.terms) : new Uint8Array(0);
    const validate = (): EtcdError | null => this.#validateRemove(id);
    const error = validate();
    if (error !== null) return this.reject(done, error, "member remove", id);
    return this.#options.confChanges.propose({ type: ConfChangeType.RemoveNode, nodeId: id, context, validate }, done);
  }

  /**
   * Removes the new member of a replacement, which the leader may be making a voter at this moment. A follower's view
   * can be out of date, so its entry must carry the condition that the member is still a learner.
   */
  #abandon({ oldId, newId }: Replacement, done: ConfChangeDone, successor?: Successor): CancelWait {
    const { confChanges, network, raft, view } = this.#options;
    const validate = (): EtcdError | null => {
      if (view.members.get(newId)?.isLearner === false) return new ErrNoReplacement();
      // The condition can fail only after the old member has lost its vote.
      const isObserved = view.others.every(
        ({ id, isLearner }) => isLearner || id === oldId || network.runsEtcdTs(id) === true,
      );
      return raft.isLeader || isObserved ? null : new ErrNotLeader();
    };
    const context = formatContext(successor?.member ?? view.members.get(newId)!, {
      ...successor?.terms,
      onlyIfLearner: true,
    });
    return confChanges.propose({ type: ConfChangeType.RemoveNode, nodeId: newId, context, validate }, done);
  }

  /**
   * Changes a member's peer URLs, which are stored as given. Invalid URLs are rejected. etcd accepts them, and then
   * every member except the updated one panics.
   */
  update(id: bigint, peerURLs: readonly string[], done: ConfChangeDone): CancelWait {
    if (parsePeerUrls(peerURLs) === null) return this.reject(done, new ErrMemberBadUrls());
    const context = formatMember({ id, name: "", peerURLs, clientURLs: [], isLearner: false });
    return this.#options.confChanges.propose({ type: ConfChangeType.UpdateNode, nodeId: id, context }, done);
  }

  /**
   * Promotes a learner to a voter. The leader decides, because only it knows whether the learner has caught up. `token`
   * is forwarded because an etcd leader checks the caller's permissions again.
   */
  promote(id: bigint, done: ConfChangeDone, token?: string): CancelWait {
    const { leaderCalls, localId, network } = this.#options;
    let cancel = noopCancel;
    const call: LeaderCall = {
      runLocally: () => (cancel = this.promoteAsLeader(id, done, () => leaderCalls.begin(call))),
      forward: (leader, retry) =>
        network.sendRequest(
          leader,
          { topic: "promote", id, token, ...(id === localId && { ifReady: true }) },
          (response) => {
            if (response === null) retry();
            else if (leaderCalls.end(call))
              done("value" in response ? { members: response.value, error: null } : rejected(response.error));
          },
        ),
      fail: (error) => done(rejected(error)),
    };
    leaderCalls.begin(call);
    return () => {
      leaderCalls.end(call);
      cancel();
    };
  }

  /** Performs a promotion on the leader. Calls `notLeader` if this member turns out not to be the leader. */
  promoteAsLeader(id: bigint, respond: ConfChangeDone, notLeader: () => void): CancelWait {
    const done: ConfChangeDone = (outcome) => {
      this.#countPromotion(outcome.error);
      respond(outcome);
    };
    let cancel: CancelWait | null = noopCancel;
    this.#options.barriers.applied((error) => {
      if (cancel === null) return;
      if (error !== null) done(rejected(error));
      else if (!this.#options.raft.isLeader) notLeader();
      else cancel = this.#promote(id, done);
    });
    return () => {
      cancel?.();
      cancel = null;
    };
  }

  #countPromotion(error: EtcdError | null): void {
    const { failed } = this.promotions;
    if (error === null) this.promotions.succeeded++;
    else {
      // etcd labels the count with its internal error text, not the one that clients get.
      const reason = (error as object) instanceof ErrMemberNotFound ? "membership: ID not found" : error.message;
      failed.set(reason, (failed.get(reason) ?? 0) + 1);
    }
  }

  #promote(id: bigint, done: ConfChangeDone): CancelWait {
    const validate = (): EtcdError | null => this.#validatePromote(id);
    const error = validate();
    if (error !== null) return this.reject(done, error, "member promote", id);
    const context = formatPromoteContext(id);
    return this.#options.confChanges.propose({ type: ConfChangeType.AddNode, nodeId: id, context, validate }, done);
  }

  /** Fails a request, and logs that if `operation` is given. */
  reject(done: ConfChangeDone, error: EtcdError, operation?: string, id?: bigint): CancelWait {
    const { logger, localId } = this.#options;
    if (operation !== undefined && id !== undefined) {
      const ids = { "local-member-id": memberIdText(localId), "requested-member-id": memberIdText(id) };
      logger.warn(`rejecting ${operation} request`, { ...ids, error: error.message });
    }
    done(rejected(error));
    return noopCancel;
  }

  /** A learner too needs a cluster that is healthy enough to gain a voter. */
  #validateAdd(isLearner: boolean): EtcdError | null {
    const { voters } = this.#options.view;
    // A single voter is no majority of two, but its cluster must be able to grow.
    const isSingle = voters.length === 1;
    const quorum = isSingle ? 1 : quorumOf(voters.length + 1);
    if (!isLearner && countStarted(voters) < quorum) return new ErrMemberNotEnoughStarted();
    return isSingle || this.#countHealthy(voters) >= quorum ? null : new ErrUnhealthy();
  }

  /** The remaining voters must have a quorum. An unknown ID is rejected when the change is applied. */
  #validateRemove(id: bigint): EtcdError | null {
    const { localId, network, strict, view } = this.#options;
    if (view.members.get(id)?.isLearner === true) return null;
    const isVoter = view.members.has(id);
    const isHandingOver = view.replacement?.stage === "joint" || view.replacement?.stage === "demoted";
    if (isVoter && isHandingOver) return new ErrReplacementInProgress();

    const remaining = view.voters.filter((voter) => voter.id !== id);
    if (!strict) return isVoter && remaining.length === 0 ? new ErrMemberNotEnoughStarted() : null;
    const quorum = quorumOf(remaining.length);
    if (countStarted(remaining) < quorum) return new ErrMemberNotEnoughStarted();
    // Removing a disconnected voter cannot make the cluster less available.
    const losesVote = id === localId || (isVoter && network.activeSince(id) !== null);
    return losesVote && this.#countHealthy(remaining) < quorum ? new ErrUnhealthy() : null;
  }

  #validatePromote(id: bigint): EtcdError | null {
    const { localId, raft, strict, view } = this.#options;
    if (this.isPartOfReplacement(id)) return new ErrReplacementInProgress();
    const matches = new Map(raft.node.progress().map((member) => [member.id, member.match]));
    const match = matches.get(id);
    if (match === undefined) return new ErrMemberNotFound();
    if (match < learnerReadyFraction * (matches.get(localId) ?? 0)) return new ErrLearnerNotReady();
    // The learner has started, because it has caught up.
    const hasQuorum = countStarted(view.voters) + 1 >= quorumOf(view.voters.length + 1);
    return hasQuorum || !strict ? null : new ErrMemberNotEnoughStarted();
  }

  #countHealthy(voters: readonly Member[]): number {
    const { localId, network, nowMs } = this.#options;
    const sinceMs = nowMs() - healthMs;
    return voters.filter(({ id }) => id === localId || (network.activeSince(id) ?? Infinity) < sinceMs).length;
  }
}

/** Counts the members that have ever started. A member publishes its name when it does. */
function countStarted(members: readonly Member[]): number {
  return members.filter(({ name }) => name !== "").length;
}
