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
  ErrReplacedNotVoter,
  ErrReplacedRunning,
  ErrReplacementInProgress,
  ErrTooManyLearners,
  ErrUnhealthy,
  replacementUnsupportedError,
  type EtcdError,
} from "../../proto/errors/index.js";
import type { Logger } from "../../platform/base/index.js";
import {
  formatMember,
  formatPromoteContext,
  formatReplaceContext,
  memberIdOf,
  memberIdText,
  parsePeerUrls,
  quorumOf,
  type Member,
} from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import type { RaftNode } from "../../raft/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import type { ClusterView } from "./cluster-view.js";
import type { ConfChangeDone, ConfChangeOutcome, ConfChanges, CancelWait } from "./conf-changes.js";
import type { LeaderCall, LeaderCalls } from "../requests/leader-calls.js";
import { ConfChangeType } from "../../proto/index.js";

/** A peer counts as healthy once it has been connected for this long (etcd's HealthInterval). */
const healthMs = 5000;
/** Fraction of the leader's log that a learner must have before it can be promoted. */
const learnerReadyFraction = 0.9;

const noopCancel: CancelWait = () => {};

interface ReconfigurationOptions {
  readonly localId: bigint;
  /** --strict-reconfig-check. */
  readonly strict: boolean;
  /** --max-learners. */
  readonly learnersMax: number;
  readonly view: ClusterView;
  readonly network: Pick<PeerNetwork, "activeSince" | "sendRequest" | "supportsReplacement">;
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
type AddDone = (outcome: ConfChangeOutcome, added: Member | null) => void;

const rejected = (error: EtcdError): ConfChangeOutcome => ({ members: null, error });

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
    if (urls === null) return this.#reject((outcome) => done(outcome, null), new ErrMemberBadUrls());
    const member = this.#newMember(urls, isLearner);
    const { id } = member;
    const validate = (): EtcdError | null => (this.#options.strict ? this.#validateAdd(isLearner) : null);
    const error = validate();
    if (error !== null) return this.#reject((outcome) => done(outcome, member), error, "member add", id);
    const type = isLearner ? ConfChangeType.AddLearnerNode : ConfChangeType.AddNode;
    const context = formatMember(member);
    return this.#options.confChanges.propose({ type, nodeId: id, context, validate }, (outcome) =>
      done(outcome, member),
    );
  }

  #newMember(peerURLs: readonly string[], isLearner: boolean): Member {
    const id = memberIdOf(peerURLs, "", Math.floor(this.#options.wallMs() / 1000));
    return { id, name: "", peerURLs, clientURLs: [], isLearner };
  }

  /** Starts to replace a voter, as replacement.proto describes. `Replacer` takes the remaining steps. */
  replace(oldId: bigint, peerURLs: readonly string[], done: AddDone): CancelWait {
    const urls = parsePeerUrls(peerURLs);
    if (urls === null) return this.#reject((outcome) => done(outcome, null), new ErrMemberBadUrls());
    const { barriers, view } = this.#options;
    // An earlier or concurrent request may have added the member, whatever the outcome of this one.
    const finish: ConfChangeDone = ({ error }) => {
      const added = this.#successorOf(oldId, urls);
      if (added === undefined) done(rejected(error ?? new ErrReplacementInProgress()), null);
      else done({ members: [...view.members.values()], error: null }, added);
    };
    let cancel: CancelWait | null = noopCancel;
    barriers.linearizable((error) => {
      if (cancel === null) return;
      if (error !== null) done(rejected(error), null);
      else if (this.#successorOf(oldId, urls) !== undefined) finish({ members: [], error: null });
      else cancel = this.#startReplacement(oldId, urls, finish);
    });
    return () => {
      cancel?.();
      cancel = null;
    };
  }

  /** Returns the member with these URLs, if it is replacing `oldId` or that has been removed. */
  #successorOf(oldId: bigint, urls: readonly string[]): Member | undefined {
    const { members, removed } = this.#options.view;
    const found = [...members.values()].find(({ peerURLs }) => peerURLs.toSorted().join() === urls.toSorted().join());
    return removed.has(oldId) || members.get(oldId)?.replacedBy === found?.id ? found : undefined;
  }

  #startReplacement(oldId: bigint, urls: readonly string[], done: ConfChangeDone): CancelWait {
    const { confChanges, view } = this.#options;
    const isInPlace = view.members.get(oldId)?.peerURLs.some((url) => urls.includes(url)) === true;
    const validate = (): EtcdError | null => this.#validateReplace(oldId, isInPlace);
    const error = validate();
    if (error !== null) return this.#reject(done, error, "member replace", oldId);
    if (isInPlace) {
      // Once the removal has been proposed, the addition follows even if the caller has gone.
      this.remove(oldId, (outcome) => (outcome.error === null ? void this.add(urls, true, done) : done(outcome)));
      return noopCancel;
    }
    const learner = this.#newMember(urls, true);
    const context = formatReplaceContext(learner, oldId);
    return confChanges.propose({ type: ConfChangeType.AddLearnerNode, nodeId: learner.id, context, validate }, done);
  }

  isPartOfReplacement(id: bigint): boolean {
    const { replacement } = this.#options.view;
    return id === replacement?.oldId || id === replacement?.newId;
  }

  remove(id: bigint, done: ConfChangeDone): CancelWait {
    const validate = (): EtcdError | null => this.#validateRemove(id);
    const error = validate();
    if (error !== null) return this.#reject(done, error, "member remove", id);
    return this.#options.confChanges.propose(
      { type: ConfChangeType.RemoveNode, nodeId: id, context: new Uint8Array(0), validate },
      done,
    );
  }

  /**
   * Changes a member's peer URLs, which are stored as given. Invalid URLs are rejected. etcd accepts them, and then
   * every member except the updated one panics.
   */
  update(id: bigint, peerURLs: readonly string[], done: ConfChangeDone): CancelWait {
    if (parsePeerUrls(peerURLs) === null) return this.#reject(done, new ErrMemberBadUrls());
    const context = formatMember({ id, name: "", peerURLs, clientURLs: [], isLearner: false });
    return this.#options.confChanges.propose({ type: ConfChangeType.UpdateNode, nodeId: id, context }, done);
  }

  /**
   * Promotes a learner to a voter. The leader decides, because only it knows whether the learner has caught up. `token`
   * is forwarded because an etcd leader checks the caller's permissions again.
   */
  promote(id: bigint, done: ConfChangeDone, token?: string): CancelWait {
    const { leaderCalls, network } = this.#options;
    let cancel = noopCancel;
    const call: LeaderCall = {
      runLocally: () => (cancel = this.promoteAsLeader(id, done, () => leaderCalls.begin(call))),
      forward: (leader, retry) =>
        network.sendRequest(leader, { topic: "promote", id, token }, (response) => {
          if (response === null) retry();
          else if (leaderCalls.end(call))
            done("value" in response ? { members: response.value, error: null } : rejected(response.error));
        }),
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
    if (error !== null) return this.#reject(done, error, "member promote", id);
    const context = formatPromoteContext(id);
    return this.#options.confChanges.propose({ type: ConfChangeType.AddNode, nodeId: id, context, validate }, done);
  }

  #reject(done: ConfChangeDone, error: EtcdError, operation?: string, id?: bigint): CancelWait {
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

  /** Unlike an addition, this needs no spare voter, because the size of a quorum stays the same. */
  #validateReplace(oldId: bigint, isInPlace: boolean): EtcdError | null {
    const { learnersMax, localId, network, view } = this.#options;
    const old = view.members.get(oldId);
    if (old === undefined) return new ErrMemberNotFound();
    if (view.replacement !== null) return new ErrReplacementInProgress();
    if (old.isLearner) return new ErrReplacedNotVoter();
    // Found only when the addition is applied, this would come after the removal of an old member at the same address.
    if ([...view.members.values()].filter(({ isLearner }) => isLearner).length >= learnersMax)
      return new ErrTooManyLearners();
    if (isInPlace) return oldId === localId || network.activeSince(oldId) !== null ? new ErrReplacedRunning() : null;
    for (const { id, name } of view.others) {
      const isSupported = network.supportsReplacement(id);
      // A dead member cannot confirm anything. Should it return without support, the transport rejects it.
      if (isSupported === true || (id === oldId && network.activeSince(id) === null)) continue;
      return replacementUnsupportedError(name === "" ? memberIdText(id) : name, isSupported !== null);
    }
    return null;
  }

  #validateRemove(id: bigint): EtcdError | null {
    const { localId, network, strict, view } = this.#options;
    // It is too late to abandon the replacement, and `view.voters` may be two sets.
    if (
      view.replacement !== null &&
      view.replacement.stage !== "catchingUp" &&
      view.members.get(id)?.isLearner === false
    )
      return new ErrReplacementInProgress();
    const remaining = view.voters.filter((voter) => voter.id !== id);
    // Even without strict checks, because an etcd member panics when it applies the removal of the last voter.
    if (remaining.length === 0 && view.voters.length === 1) return new ErrMemberNotEnoughStarted();
    if (!strict || view.members.get(id)?.isLearner === true) return null;
    const quorum = quorumOf(remaining.length);
    if (countStarted(remaining) < quorum) return new ErrMemberNotEnoughStarted();
    // Removing a dead member cannot cost the quorum, and is how an operator repairs the cluster.
    const isDead = id !== localId && network.activeSince(id) === null;
    return isDead || this.#countHealthy(remaining) >= quorum ? null : new ErrUnhealthy();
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
