/**
 * Handles the requests that start or abandon the replacement of a member, as replacement.proto describes, and those of
 * members that rejoin. `Replacer` takes the remaining steps of a replacement.
 *
 * Thread: main.
 */
import type { PeerNetwork, PeerRpcRequest } from "../../peer/index.js";
import {
  ErrMemberBadUrls,
  ErrMemberNotFound,
  ErrNoReplacement,
  ErrReplacedNotVoter,
  ErrReplacedRunning,
  ErrReplacementInProgress,
  ErrTooManyLearners,
  replacementUnsupportedError,
  successorDownError,
  type EtcdError,
} from "../../proto/errors/index.js";
import { ConfChangeType, type ReplaceRequest } from "../../proto/index.js";
import {
  formatContext,
  memberIdText,
  parsePeerUrls,
  successorIdOf,
  urlsOf,
  vacancyOf,
  type Member,
} from "../../state/membership/index.js";
import type { ClusterView } from "./cluster-view.js";
import { noopCancel, rejected, type CancelWait, type ConfChangeDone, type ConfChanges } from "./conf-changes.js";
import type { AddDone, Reconfiguration, Successor } from "./reconfiguration.js";

interface ReplacementsOptions {
  readonly localId: bigint;
  /** --max-learners. */
  readonly learnersMax: number;
  readonly view: ClusterView;
  readonly network: Pick<PeerNetwork, "activeSince" | "runsEtcdTs">;
  readonly confChanges: Pick<ConfChanges, "propose">;
  readonly reconfiguration: Reconfiguration;
}

export class Replacements {
  readonly #options: ReplacementsOptions;

  constructor(options: ReplacementsOptions) {
    this.#options = options;
  }

  start({ ID: oldId, peerURLs, inPlace }: ReplaceRequest, done: AddDone): CancelWait {
    const { reconfiguration, view } = this.#options;
    const fail: ConfChangeDone = (outcome) => done(outcome, null);
    const urls = parsePeerUrls(peerURLs);
    if (urls === null) return reconfiguration.reject(fail, new ErrMemberBadUrls());
    // An earlier or concurrent request may have added the member, whatever the outcome of this one.
    const finish = ({ error }: { readonly error: EtcdError | null }): void => {
      const added = this.#successorOf(oldId, urls);
      if (added === undefined) fail(rejected(error ?? new ErrReplacementInProgress()));
      else if (added.isLearner || view.members.has(oldId) || this.#isRunning(added.id))
        done({ members: [...view.members.values()], error: null }, added);
      else fail(rejected(successorDownError(memberIdText(added.id))));
    };
    return reconfiguration.afterCatchUp(fail, () => {
      if (this.#successorOf(oldId, urls) !== undefined) finish({ error: null });
      else if (inPlace && this.#isVacant(oldId, urls)) this.#addLearner(this.#newSuccessor(oldId, urls), finish);
      else return this.#begin(oldId, this.#newSuccessor(oldId, urls), finish);
      return noopCancel;
    });
  }

  /** Removes the learner that is to replace member `oldId`, unless it has become a voter. */
  abandon(oldId: bigint, done: ConfChangeDone): CancelWait {
    const { reconfiguration, view } = this.#options;
    return reconfiguration.afterCatchUp(done, () => {
      const { replacement } = view;
      if (replacement?.oldId === oldId && replacement.stage === "catchingUp")
        return reconfiguration.remove(replacement.newId, done);
      return reconfiguration.reject(done, new ErrNoReplacement());
    });
  }

  /**
   * Removes the member with these peer URLs, which has lost its data, and adds a learner in its place. A request that
   * is repeated or delayed changes nothing, because the member then has another ID than `formerId`.
   */
  rejoin({ peerURLs, formerId }: Omit<PeerRpcRequest<"replaceMember">, "topic">, done: AddDone): void {
    const { reconfiguration, view } = this.#options;
    const fail: ConfChangeDone = (outcome) => done(outcome, null);
    reconfiguration.afterCatchUp(fail, () => {
      const former = this.#memberAt(peerURLs);
      if (former === undefined) return reconfiguration.reject(fail, new ErrMemberNotFound());
      if (former.id === (formerId ?? former.id)) this.#replaceLost(former, done);
      else done({ members: [...view.members.values()], error: null }, former);
      return noopCancel;
    });
  }

  #replaceLost({ id, peerURLs, isLearner, replacedBy }: Member, done: AddDone): void {
    const { reconfiguration, view } = this.#options;
    const { replacement } = view;
    if (this.#isRunning(id)) return done(rejected(new ErrReplacedRunning()), null);
    // The operator has chosen another member to take this one's place.
    if (replacedBy !== undefined) return done(rejected(new ErrReplacementInProgress()), null);
    if (!isLearner && !this.#hasRoom) return done(rejected(new ErrTooManyLearners()), null);
    if (replacement?.newId === id) {
      const error = this.#checkSupport(replacement.oldId);
      if (error !== null) return done(rejected(error), null);
      const restart: ConfChangeDone = (outcome) =>
        outcome.error === null
          ? this.start({ ID: replacement.oldId, peerURLs: [...peerURLs], inPlace: false }, done)
          : done(outcome, null);
      const learner = this.#newSuccessor(replacement.oldId, peerURLs, new Set([...view.removed, id]));
      reconfiguration.remove(id, restart, this.#asSuccessor(replacement.oldId, learner));
    } else {
      const learner = this.#newSuccessor(id, peerURLs);
      this.#replaceInPlace(id, learner, (outcome) => done(outcome, learner));
    }
  }

  /**
   * Returns whether the removal of `oldId` is known to be the last change, and names no successor at other URLs. Any later
   * change may have filled its place, or have chosen another size for the cluster.
   */
  #isVacant(oldId: bigint, peerURLs: readonly string[]): boolean {
    const { lastChange, removed } = this.#options.view;
    // The removal of a replacement's new member leaves the old one in its place.
    if (!removed.has(oldId) || lastChange?.nodeId !== oldId || lastChange.context?.onlyIfLearner) return false;
    return urlsOf(vacancyOf(lastChange)?.member ?? { peerURLs }) === urlsOf({ peerURLs });
  }

  #begin(oldId: bigint, learner: Member, done: ConfChangeDone): CancelWait {
    const { confChanges, reconfiguration, view } = this.#options;
    const isInPlace = view.members.get(oldId)?.peerURLs.some((url) => learner.peerURLs.includes(url)) === true;
    const validate = (): EtcdError | null => this.#validate(oldId, isInPlace);
    const error = validate();
    if (error !== null) return reconfiguration.reject(done, error, "member replace", oldId);
    if (isInPlace) {
      this.#replaceInPlace(oldId, learner, done);
      return noopCancel;
    }
    const context = formatContext(learner, this.#asSuccessor(oldId, learner).terms);
    const change = { type: ConfChangeType.AddLearnerNode, nodeId: learner.id, context, validate };
    return confChanges.propose(change, (outcome) => {
      if (outcome.error !== null || this.#successorOf(oldId, learner.peerURLs) !== undefined) return done(outcome);
      // Another member has started a replacement at the same time, so this learner replaces no member.
      reconfiguration.remove(learner.id, () => done(rejected(new ErrReplacementInProgress())));
    });
  }

  /** Once the removal has been proposed, the addition follows even if the caller or this member has gone. */
  #replaceInPlace(oldId: bigint, learner: Member, done: ConfChangeDone): void {
    const add: ConfChangeDone = (outcome) => {
      // An earlier attempt may already have removed the old member.
      if (this.#isVacant(oldId, learner.peerURLs) || outcome.error === null) this.#addLearner(learner, done);
      else done(outcome);
    };
    const successor = this.#areConditionsObserved ? this.#asSuccessor(oldId, learner) : undefined;
    this.#options.reconfiguration.remove(oldId, add, successor);
  }

  #asSuccessor(oldId: bigint, member: Member): Successor {
    return { member, terms: { replaces: oldId, maxLearners: this.learnersMax } };
  }

  #addLearner(learner: Member, done: ConfChangeDone): void {
    this.#options.reconfiguration.addMember(learner, this.learnersMax, done, { isSuccessor: true });
  }

  /** Unlike an addition, this needs no spare voter, because the size of a quorum stays the same. */
  #validate(oldId: bigint, isInPlace: boolean): EtcdError | null {
    const { view } = this.#options;
    const old = view.members.get(oldId);
    if (old === undefined) return new ErrMemberNotFound();
    if (view.replacement !== null) return new ErrReplacementInProgress();
    if (old.isLearner) return new ErrReplacedNotVoter();
    if (!this.#hasRoom) return new ErrTooManyLearners();
    if (isInPlace) return this.#isRunning(oldId) ? new ErrReplacedRunning() : null;
    return this.#checkSupport(oldId);
  }

  #checkSupport(oldId: bigint): EtcdError | null {
    const { network, view } = this.#options;
    for (const { id, name, isLearner } of view.others) {
      const isSupported = network.runsEtcdTs(id);
      // The quorum does not need these members. Should one return without support, the transport rejects it.
      if (isSupported === true || ((id === oldId || isLearner) && !this.#isRunning(id))) continue;
      return replacementUnsupportedError(name === "" ? memberIdText(id) : name, isSupported !== null);
    }
    return null;
  }

  /**
   * The limit for a learner that takes a voter's place. Read replicas must not prevent such a repair. A peer that is down
   * need not observe the limit, because the entry is then truncated from the Raft log.
   */
  get learnersMax(): number {
    const { learnersMax, view } = this.#options;
    if (!this.#areConditionsObserved) return learnersMax;
    // Before the entry is applied, every voter could be replaced, and read replicas could be added up to their limit.
    return learnersMax + view.members.size + 1;
  }

  get #areConditionsObserved(): boolean {
    const { network, view } = this.#options;
    return view.others.every(({ id }) => !this.#isRunning(id) || network.runsEtcdTs(id) === true);
  }

  get #hasRoom(): boolean {
    return this.#options.view.learnerCount < this.learnersMax;
  }

  #isRunning(id: bigint): boolean {
    return id === this.#options.localId || this.#options.network.activeSince(id) !== null;
  }

  #newSuccessor(oldId: bigint, urls: readonly string[], removed = this.#options.view.removed): Member {
    return { ...this.#options.reconfiguration.newMember(urls, true), id: successorIdOf(oldId, urls, removed) };
  }

  /** Returns the member with these URLs, if it is replacing `oldId` or has done so. */
  #successorOf(oldId: bigint, urls: readonly string[]): Member | undefined {
    const { members, removed } = this.#options.view;
    const id = removed.has(oldId) ? successorIdOf(oldId, urls, removed) : members.get(oldId)?.replacedBy;
    const found = this.#memberAt(urls);
    return found?.id === id ? found : undefined;
  }

  #memberAt(peerURLs: readonly string[]): Member | undefined {
    return [...this.#options.view.members.values()].find((member) => urlsOf(member) === urlsOf({ peerURLs }));
  }
}
