/**
 * Changes of membership as clients ask for them: etcd's checks at the member that is asked (strict reconfiguration),
 * then the log. What is only true when the change is applied is checked then, on every member alike.
 * Thread: main.
 */
import {
  ErrLearnerNotReady,
  ErrMemberBadUrls,
  ErrMemberNotEnoughStarted,
  ErrMemberNotFound,
  ErrUnhealthy,
  type EtcdError,
} from "../../proto/errors/index.js";
import type { Logger } from "../../platform/base/index.js";
import {
  formatMember,
  formatPromoteContext,
  memberIdOf,
  memberIdText,
  parsePeerUrls,
  readyToAddVoter,
  readyToPromote,
  readyToRemoveVoter,
  type Member,
} from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import type { RawNode } from "../../raft/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import type { ClusterView } from "./cluster-view.js";
import type { ConfChangeDone, ConfChangeOutcome, ConfChanges, GiveUp } from "./conf-changes.js";
import type { LeaderCall, LeaderCalls } from "../requests/leader-calls.js";
import { connectedSince } from "./connections.js";
import { ConfChangeType } from "../../proto/index.js";

/** Others count as healthy when they have been connected for so long (etcd's HealthInterval). */
const healthMs = 5000;
/** A learner with so much of the leader's log may become a voter. */
const readyShare = 0.9;

const nothingToGiveUp: GiveUp = () => {};

interface ReconfigurationOptions {
  readonly localId: bigint;
  /** --strict-reconfig-check. */
  readonly strict: boolean;
  readonly view: ClusterView;
  readonly network: Pick<PeerNetwork, "activeSince" | "ask">;
  readonly barriers: Barriers;
  readonly leaderCalls: LeaderCalls;
  readonly nowMs: () => number;
  /** Milliseconds since 1970. */
  readonly wallMs: () => number;
  readonly logger: Logger;
  readonly confChanges: Pick<ConfChanges, "propose">;
  readonly raft: Pick<RaftLoop, "isLeader"> & { readonly node: Pick<RawNode, "status"> };
}

const refused = (error: EtcdError): ConfChangeOutcome => ({ members: null, error });

export class Reconfiguration {
  readonly #options: ReconfigurationOptions;

  /** Promotions decided here, as the leader; failed ones by their reason. */
  readonly promotions = { succeeded: 0, failed: new Map<string, number>() };

  constructor(options: ReconfigurationOptions) {
    this.#options = options;
  }

  /** Adds a member with the given peer URLs; `done` also gets what it is like. */
  add(
    peerURLs: readonly string[],
    isLearner: boolean,
    done: (outcome: ConfChangeOutcome, added: Member | null) => void,
  ): GiveUp {
    const urls = parsePeerUrls(peerURLs);
    if (urls === null) return this.#refuse((outcome) => done(outcome, null), new ErrMemberBadUrls());
    const id = memberIdOf(urls, "", Math.floor(this.#options.wallMs() / 1000));
    const member: Member = { id, name: "", peerURLs: urls, clientURLs: [], isLearner };
    const fault = (): EtcdError | null => (this.#options.strict ? this.#faultOfAdding(isLearner) : null);
    const known = fault();
    if (known !== null) return this.#refuse((outcome) => done(outcome, member), known, "member add", id);
    const type = isLearner ? ConfChangeType.AddLearnerNode : ConfChangeType.AddNode;
    const context = formatMember(member);
    return this.#options.confChanges.propose({ type, nodeId: id, context, fault }, (outcome) => done(outcome, member));
  }

  remove(id: bigint, done: ConfChangeDone): GiveUp {
    const fault = (): EtcdError | null => this.#faultOfRemoving(id);
    const known = fault();
    if (known !== null) return this.#refuse(done, known, "member remove", id);
    return this.#options.confChanges.propose(
      { type: ConfChangeType.RemoveNode, nodeId: id, context: new Uint8Array(0), fault },
      done,
    );
  }

  /**
   * Gives a member other peer URLs, which are stored as they are. What is no URL is refused: etcd takes it, and then
   * every member but the one it is about ends by a panic.
   */
  update(id: bigint, peerURLs: readonly string[], done: ConfChangeDone): GiveUp {
    if (parsePeerUrls(peerURLs) === null) return this.#refuse(done, new ErrMemberBadUrls());
    const context = formatMember({ id, name: "", peerURLs, clientURLs: [], isLearner: false });
    return this.#options.confChanges.propose({ type: ConfChangeType.UpdateNode, nodeId: id, context }, done);
  }

  /**
   * Makes a learner a voter. Only the leader knows whether it is ready, so it is the leader who decides; one of etcd's
   * looks at the caller's rights once more.
   */
  promote(id: bigint, done: ConfChangeDone, token?: string): GiveUp {
    const { leaderCalls, network } = this.#options;
    let giveUp = nothingToGiveUp;
    const call: LeaderCall = {
      here: () => (giveUp = this.promoteHere(id, done, () => leaderCalls.begin(call))),
      there: (leader, again) =>
        network.ask(leader, { topic: "promote", id, token }, (answer) => {
          if (answer === null) again();
          else if (leaderCalls.end(call))
            done("value" in answer ? { members: answer.value, error: null } : refused(answer.error));
        }),
      fail: (error) => done(refused(error)),
    };
    leaderCalls.begin(call);
    return () => {
      leaderCalls.end(call);
      giveUp();
    };
  }

  /** A promotion at the leader; `notLeader` when it turns out that this member does not lead. */
  promoteHere(id: bigint, answer: ConfChangeDone, notLeader: () => void): GiveUp {
    const done: ConfChangeDone = (outcome) => {
      this.#count(outcome.error);
      answer(outcome);
    };
    let giveUp: GiveUp | null = nothingToGiveUp;
    this.#options.barriers.applied((late) => {
      if (giveUp === null) return;
      if (late !== null) done(refused(late));
      else if (!this.#options.raft.isLeader) notLeader();
      else giveUp = this.#promote(id, done);
    });
    return () => {
      giveUp?.();
      giveUp = null;
    };
  }

  #count(error: EtcdError | null): void {
    const { failed } = this.promotions;
    if (error === null) this.promotions.succeeded++;
    else {
      // etcd counts by its own errors, not by those that clients get.
      const reason = (error as object) instanceof ErrMemberNotFound ? "membership: ID not found" : error.message;
      failed.set(reason, (failed.get(reason) ?? 0) + 1);
    }
  }

  #promote(id: bigint, done: ConfChangeDone): GiveUp {
    const fault = (): EtcdError | null => this.#faultOfPromoting(id);
    const known = fault();
    if (known !== null) return this.#refuse(done, known, "member promote", id);
    const context = formatPromoteContext(id);
    return this.#options.confChanges.propose({ type: ConfChangeType.AddNode, nodeId: id, context, fault }, done);
  }

  #refuse(done: ConfChangeDone, error: EtcdError, what?: string, id?: bigint): GiveUp {
    const { logger, localId } = this.#options;
    if (what !== undefined && id !== undefined) {
      const ids = { "local-member-id": memberIdText(localId), "requested-member-id": memberIdText(id) };
      logger.warn(`rejecting ${what} request`, { ...ids, error: error.message });
    }
    done(refused(error));
    return nothingToGiveUp;
  }

  #faultOfAdding(isLearner: boolean): EtcdError | null {
    const { view } = this.#options;
    if (!isLearner && !readyToAddVoter(view.members.values())) return new ErrMemberNotEnoughStarted();
    const { voters } = view;
    // The new member counts as one that is not there yet. A sole member may always grow.
    const isHealthy = voters.length === 1 || this.#healthy(voters) >= Math.floor((voters.length + 1) / 2) + 1;
    return isHealthy ? null : new ErrUnhealthy();
  }

  #faultOfRemoving(id: bigint): EtcdError | null {
    const { view, strict, network, localId } = this.#options;
    const member = view.members.get(id);
    const { voters } = view;
    // Nobody would be left to decide anything: every etcd member ends by a panic when it applies such a change.
    if (voters.length === 1 && voters[0]!.id === id) return new ErrMemberNotEnoughStarted();
    if (!strict || member?.isLearner === true) return null;
    if (!readyToRemoveVoter(view.members.values(), id)) return new ErrMemberNotEnoughStarted();
    // One that cannot be reached is no part of the quorum that works.
    if (id !== localId && network.activeSince(id) === null) return null;
    return this.#healthy(voters) - 1 < 1 + Math.trunc((voters.length - 1) / 2) ? new ErrUnhealthy() : null;
  }

  #faultOfPromoting(id: bigint): EtcdError | null {
    const { localId, raft, strict, view } = this.#options;
    // What the leader knows each member to have of its log.
    const { progress } = raft.node.status();
    const learner = progress.find((member) => member.id === id);
    const leader = progress.find((member) => member.id === localId);
    if (learner === undefined) return new ErrMemberNotFound();
    if (learner.match / (leader?.match ?? 0) < readyShare) return new ErrLearnerNotReady();
    return strict && !readyToPromote(view.members.values()) ? new ErrMemberNotEnoughStarted() : null;
  }

  #healthy(voters: readonly Member[]): number {
    const { network, nowMs, localId } = this.#options;
    return connectedSince(network, nowMs() - healthMs, localId, voters);
  }
}
