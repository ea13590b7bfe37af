/**
 * The main thread's view of the applied cluster state: membership, cluster version and downgrade status. The apply
 * thread owns this state and reports each change in log order.
 *
 * Thread: main.
 */
import {
  replacementOf,
  type ConfChange,
  vacanciesAfter,
  type Vacancies,
  type DowngradeInfo,
  type Member,
  type Membership,
  type Replacement,
} from "../../state/membership/index.js";

/** The cluster state that the apply thread reports at startup. */
export interface ClusterState {
  readonly members: readonly Member[];
  readonly removedMembers: readonly bigint[];
  readonly clusterVersion: string | null;
  readonly downgrade: DowngradeInfo;
  /** The members of the cluster that this member has just joined. */
  readonly joined?: readonly Member[];
  /** The members whose removal is committed in the WAL, but perhaps not applied yet. */
  readonly departed?: ReadonlySet<bigint>;
}

type Change = Pick<ConfChange, "nodeId" | "context">;

export class ClusterView implements Membership {
  readonly #localId: bigint;
  readonly #servesAsLearner: boolean;
  #members: ReadonlyMap<bigint, Member> = new Map();
  readonly removed = new Set<bigint>();
  /** The cluster version, such as "3.7.0", or null until the cluster has one. */
  version: string | null;
  downgrade: DowngradeInfo;
  vacancies: Vacancies = [];
  #lastChange: Change | null = null;
  readonly #joined: readonly Member[];
  readonly #departed: ReadonlySet<bigint>;

  constructor(localId: bigint, state: ClusterState, servesAsLearner = false) {
    const { members, removedMembers, clusterVersion, downgrade, joined = [], departed = new Set<bigint>() } = state;
    this.#servesAsLearner = servesAsLearner;
    this.#localId = localId;
    this.#joined = joined;
    this.#departed = departed;
    this.version = clusterVersion;
    this.downgrade = downgrade;
    for (const id of removedMembers) this.removed.add(id);
    this.setMembers(members);
  }

  /** The last membership change that has been applied, or null if a snapshot hides it. */
  get lastChange(): Change | null {
    return this.#lastChange;
  }
  set lastChange(change: Change | null) {
    this.#lastChange = change;
    this.vacancies = vacanciesAfter(this.vacancies, change);
  }

  /** Replaces the state with that of an installed snapshot. */
  installed({ members, removedMembers, clusterVersion, downgrade }: ClusterState): void {
    this.version = clusterVersion;
    this.downgrade = downgrade;
    this.lastChange = null;
    this.removed.clear();
    for (const id of removedMembers) this.removed.add(id);
    this.#members = new Map(members.map((member) => [member.id, member]));
  }

  get members(): ReadonlyMap<bigint, Member> {
    return this.#members;
  }
  get local(): Member | undefined {
    return this.#members.get(this.#localId);
  }
  /** Whether --serve-as-learner is in effect. That includes the time before the member has applied its own addition. */
  get isServingLearner(): boolean {
    return this.#servesAsLearner && this.local?.isLearner !== false;
  }
  /** All members except this one. */
  get others(): readonly Member[] {
    return [...this.#members.values()].filter(({ id }) => id !== this.#localId);
  }
  /**
   * The peers that the transport should connect to. Until this member has applied its own addition, these include the
   * members that it learned of when it joined. A copy that --force-new-cluster has started must not contact its former
   * peers, which would take it for the original.
   */
  get transportPeers(): readonly Member[] {
    const peers = this.local === undefined ? [...this.#joined, ...this.others] : this.others;
    const known = new Map(peers.map((member) => [member.id, member]));
    return [...known.values()].filter(({ id }) => id !== this.#localId && !this.#departed.has(id));
  }
  get replacement(): Replacement | null {
    return replacementOf(this.#members);
  }
  /** In a joint configuration, the voters of both sets. */
  get voters(): readonly Member[] {
    return [...this.#members.values()].filter(({ isLearner }) => !isLearner);
  }
  get learnerCount(): number {
    return this.#members.size - this.voters.length;
  }

  /** Replaces the membership. Members that are no longer listed are recorded as removed. */
  setMembers(members: readonly Member[]): void {
    const next = new Map(members.map((member) => [member.id, member]));
    for (const id of this.#members.keys()) if (!next.has(id)) this.removed.add(id);
    this.#members = next;
  }
}
