/**
 * Checks the invariants that must hold at every step of a run, under any fault: Raft's safety properties (figure 3 of
 * the paper), durability before any message that needs it, and equal state at equal applied indexes. The first
 * violation ends the run.
 */
import type { FromApply, StateSample } from "../../src/apply/index.js";
import { EntryType, type EntryBatch } from "../../src/platform/base/index.js";
import { lastIndexOf, type Append, type Message } from "../../src/raft/index.js";
import { compareSamples } from "../../src/server/index.js";
import { attributesIn, readConfChange, type Member } from "../../src/state/membership/index.js";
import type { LogDisk } from "./log-disk.js";
import { durabilityViolation } from "./message-durability.js";
import { Oracle } from "./oracle.js";
import { ConfChangeType, emptyConfState, type ConfState, type HardState } from "../../src/proto/index.js";

/** An invariant was violated, or a member failed in a way that no injected fault explains. */
export class SimulationFailure extends Error {
  override readonly name = "SimulationFailure";
  /** Name of the violated invariant. Runs that fail in the same way have the same kind. */
  readonly kind: string;

  constructor(kind: string, detail: string) {
    super(`${kind}: ${detail}`);
    this.kind = kind;
  }
}

/** The view of a member that the checker needs. */
export interface CheckedMember {
  readonly name: string;
  readonly id: bigint;
  readonly disk: LogDisk;
  readonly term: number;
  readonly appliedIndex: number;
  /** Number of times that the member has started. */
  readonly starts: number;
  readonly confState?: ConfState | undefined;
}

/** The process that leads a term. */
interface Leader extends Pick<CheckedMember, "id" | "starts"> {
  /** The term of the last entry of each append or snapshot that it has sent, by index. */
  readonly entryTerms: Map<number, number>;
}

interface CommittedEntry {
  readonly term: number;
  /** The term of the member that first applied the entry. A leader may commit entries of earlier terms. */
  readonly commitTerm: number;
  readonly digest: string;
}

const digestOf = (type: number, data: Uint8Array): string =>
  `${type}:${Buffer.from(data.buffer, data.byteOffset, data.byteLength).toString("latin1")}`;

/** Number of recent configurations whose quorum may commit an entry. A leader may still be using an older one. */
const confStatesKept = 3;

function isQuorum({ voters, votersOutgoing }: ConfState, counts: (id: bigint) => boolean): boolean {
  const hasMajority = (ids: readonly bigint[]): boolean => ids.filter(counts).length * 2 > ids.length;
  return hasMajority(voters) && (votersOutgoing.length === 0 || hasMajority(votersOutgoing));
}

/** An entry that has not appeared in any member's log before. */
export interface NewEntry {
  readonly index: number;
  readonly term: number;
  readonly data: Uint8Array;
}

export class Checker {
  readonly oracle = new Oracle();
  readonly #members: () => readonly CheckedMember[];
  readonly #onViolation: (kind: string, detail: string) => never;
  /** Committed entries by index. Element 0 is a placeholder. */
  readonly #committed: CommittedEntry[] = [{ term: 0, commitTerm: 0, digest: "" }];
  /** The digests of the committed requests, each of which has its own ID. */
  readonly #requests = new Set<string>();
  readonly #leaders = new Map<number, Leader>();
  readonly #votes = new Map<string, bigint>();
  readonly #logs = new Map<string, string>();
  /** Digest of the changes made by each entry, by index. */
  readonly #changes: number[] = [];
  /** The latest state samples of each member, by name. */
  readonly #samples = new Map<string, readonly StateSample[]>();
  readonly #confStates: string[] = [];
  /** Index and term of every proposed configuration change. */
  readonly #confChanges: { readonly index: number; readonly term: number }[] = [];
  /** Every configuration that has been applied, in order. */
  readonly #configurations: { readonly index: number; readonly confState: ConfState }[] = [];
  /** The highest index that each member has ever applied. */
  readonly #reachedIndexes = new Map<bigint, number>();
  /** The members of the last configuration. */
  membership: readonly Member[] = [];
  /** The entry from which a leader needs the Raft log in order to know of a successor to add, or 0 if there is none. */
  vacancyIndex = 0;
  /** The removals that name a successor, since the last change that concerned another member. */
  #vacancies: { readonly index: number; readonly successorId: bigint }[] = [];
  /** The last committed change other than a removal. */
  #lastNamed = { index: 0, id: 0n };
  /** The index of the last change, and the member that it concerns, if any. */
  lastChange = { index: 0, nodeId: 0n };
  /** Called when a ConfChangeV2 is first written to any member's log. */
  jointChangeProposed: (member: CheckedMember) => void = () => {};
  /** Called when a removal of a voter is first applied. */
  voterRemoved: (id: bigint) => void = () => {};
  /** The members whose removal has been applied. */
  readonly removedIds = new Set<bigint>();
  /** The learners that are to replace an existing member, or were so when they were removed. */
  readonly successorIds = new Set<bigint>();
  /** The members whose attributes have been committed. */
  readonly startedIds = new Set<bigint>();
  /** The members that have sent an acknowledgment. */
  readonly acknowledgingIds = new Set<bigint>();
  /** Entries up to this index are bootstrap entries, which count as committed without a quorum. */
  bootstrapIndex = 0;
  /** Called for each non-empty normal entry when it is first written to any member's log. */
  proposed: (member: CheckedMember, entry: NewEntry) => void = () => {};
  /** Called for each entry when it is first seen to be committed. */
  committed: (index: number, term: number) => void = () => {};
  /** Number of terms that had a leader. */
  elections = 0;
  /** Highest commit index that any member has revealed, in a message, in its hard state or by applying entries. */
  #observedCommit = 0;

  /** `fail` must record the violation before it throws, because the server may catch the exception. */
  constructor(members: () => readonly CheckedMember[], fail: (kind: string, detail: string) => never) {
    this.#onViolation = fail;
    this.#members = members;
  }

  /** The highest index that any member knows to be committed. */
  get committedIndex(): number {
    return this.#committed.length - 1;
  }

  leaderOf(term: number): bigint | undefined {
    return this.#leaders.get(term)?.id;
  }

  /** Returns the configuration of a member that has applied `index`. */
  confStateAt(index: number): ConfState {
    const indexMax = Math.max(index, this.bootstrapIndex);
    return this.#configurations.findLast((each) => each.index <= indexMax)?.confState ?? emptyConfState;
  }

  /** Returns whether the members for which `counts` is true have been a quorum in every configuration. */
  hasAlwaysBeenQuorum(counts: (id: bigint) => boolean): boolean {
    return this.#configurations.every(
      ({ index, confState }) => index < this.bootstrapIndex || isQuorum(confState, counts),
    );
  }

  /** Called when a member's state includes the entry at `index`. */
  reached({ id }: CheckedMember, index: number): void {
    if (index > (this.#reachedIndexes.get(id) ?? 0)) this.#reachedIndexes.set(id, index);
  }

  hasAppliedOwnAddition(id: bigint): boolean {
    const addition = this.#configurations.find(({ confState }) => confState.learners.includes(id));
    return (this.#reachedIndexes.get(id) ?? 0) >= (addition?.index ?? 0);
  }

  #fail(kind: string, detail: string): never {
    return this.#onViolation(kind, detail);
  }

  /** Called when a member writes entries to its WAL. */
  appended(member: CheckedMember, batch: EntryBatch): void {
    for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
      const place = `${index}:${batch.term}`;
      const digest = digestOf(batch.typeOf(index), batch.dataOf(index));
      const known = this.#logs.get(place);
      if (known === undefined) {
        this.#logs.set(place, digest);
        if (index <= this.bootstrapIndex) continue;
        if (batch.typeOf(index) === EntryType.ConfChangeV2) this.jointChangeProposed(member);
        if (batch.typeOf(index) !== EntryType.Normal) this.#checkConfChangeProposal(member, index, batch.term);
        else if (digest.length > 2) this.proposed(member, { index, term: batch.term, data: batch.dataOf(index) });
      } else if (known !== digest) this.#fail("log matching", `${member.name} has a different entry at ${place}`);
      const committed = this.#committed[index];
      if (committed !== undefined && committed.term !== batch.term) {
        this.#checkConflictingEntry(member, index, batch.term, committed.commitTerm);
      }
    }
  }

  /** Checks that a leader has applied all earlier config changes in its log before it appends another (thesis §4.1). */
  #checkConfChangeProposal(member: CheckedMember, index: number, term: number): void {
    const { disk } = member;
    // Raft adopts a snapshot's configuration at once, before the apply thread has installed its database.
    const appliedIndex = Math.max(member.appliedIndex, disk.installedIndex);
    const isPending = (other: { index: number; term: number }): boolean =>
      other.index > appliedIndex && other.index < index && (other.term === term || disk.holds(other.index, other.term));
    const pending = this.#confChanges.find(isPending);
    if (pending !== undefined)
      this.#fail(
        "one change at a time",
        `${member.name} proposes a change at ${index} while the one at ${pending.index} is pending`,
      );
    this.#confChanges.push({ index, term });
  }

  /**
   * Checks an entry that conflicts with a committed one. A member that is unaware of the commit may still write an
   * entry from a term before the commit, but none from that term or a later one (figure 8 of the paper).
   */
  #checkConflictingEntry(member: CheckedMember, index: number, term: number, commitTerm: number): void {
    if (term >= commitTerm) {
      this.#fail(
        "leader completeness",
        `${member.name} writes entry ${index} in term ${term}, but it was committed in term ${commitTerm}`,
      );
    }
  }

  /** Called when a member passes committed entries to its apply thread. */
  handedToApply(member: CheckedMember, batch: EntryBatch): void {
    for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
      const type = batch.typeOf(index);
      const data = batch.dataOf(index);
      const digest = digestOf(type, data);
      const known = this.#committed[index];
      if (known === undefined) {
        this.#commit(member, { index, term: batch.term, type, data, digest });
        const attributes = attributesIn(batch, index);
        if (attributes !== null) this.startedIds.add(attributes.id);
      } else if (known.term !== batch.term || known.digest !== digest) {
        this.#fail("committed entries never change", `${member.name} applies a different entry at ${index}`);
      }
      // Other entries may be applied ahead of a slow WAL. `flushed` checks that the database then waits for it.
      if (type !== EntryType.Normal && !member.disk.holds(index, batch.term)) {
        this.#fail("apply after durable", `${member.name} applies entry ${index}, which is not durable in its WAL`);
      }
    }
  }

  #commit(
    member: CheckedMember,
    entry: { index: number; term: number; type: EntryType; data: Uint8Array; digest: string },
  ): void {
    const { index, term, type, data, digest } = entry;
    if (index !== this.#committed.length) {
      this.#fail("no gaps", `${member.name} applies entry ${index} after ${this.#committed.length - 1}`);
    }
    if (index > this.bootstrapIndex && !this.#quorumHolds(index, term, type)) {
      this.#fail(
        "commit by a quorum",
        `${member.name} applies entry ${index} of term ${term}, which is not durable on a quorum`,
      );
    }
    this.committed(index, term);
    this.#committed.push({ term, commitTerm: Math.max(term, member.term), digest });
    this.#observedCommit = Math.max(this.#observedCommit, index);
    const change = type === EntryType.ConfChange ? readConfChange(data) : null;
    if (change !== null && change.type !== ConfChangeType.RemoveNode) this.#lastNamed = { index, id: change.nodeId };
    if (type !== EntryType.Normal || data.length === 0) return;
    if (this.#requests.has(digest)) this.#fail("a proposal is committed once", `entry ${index} repeats an earlier one`);
    this.#requests.add(digest);
    this.oracle.apply(index, data, () => this.#memberIds());
  }

  /** Returns the members after all committed entries. An addition that no member has applied yet counts as accepted. */
  #memberIds(): bigint[] {
    const { index, id } = this.#lastNamed;
    return [...this.membership.map((member) => member.id), ...(index > this.lastChange.index ? [id] : [])];
  }

  #quorumHolds(index: number, term: number, type: EntryType): boolean {
    const holders = new Set<bigint>();
    for (const { id, disk } of this.#members()) if (disk.holds(index, term)) holders.add(id);
    // A leader that holds a configuration change has applied the previous one.
    const possible = this.#configurations.slice(type === EntryType.Normal ? -confStatesKept : -1);
    return possible.some(({ confState }) => isQuorum(confState, (id) => holders.has(id)));
  }

  /** Called when the apply thread has processed a configuration change. `members` is the resulting membership. */
  confChanged(member: CheckedMember, change: Extract<FromApply, { type: "confChange" | "jointChange" }>): void {
    const { index, confState, members } = change;
    const { voters, learners, learnersNext } = confState;
    const isSame =
      [...voters, ...learners, ...learnersNext].sort().join() ===
      members
        .map(({ id }) => id)
        .sort()
        .join();
    if (!isSame) this.#fail("membership matches the Raft configuration", `${member.name} at entry ${index}`);
    const text = JSON.stringify(confState, (_, value: unknown) => (typeof value === "bigint" ? String(value) : value));
    const known = this.#confStates[index];
    if (known === undefined) {
      this.#confStates[index] = text;
      this.#configurations.push({ index, confState });
      for (const { id, isLearner } of this.membership)
        if (!isLearner && !members.some((each) => each.id === id)) this.voterRemoved(id);
      for (const { id } of this.membership) if (!members.some((each) => each.id === id)) this.removedIds.add(id);
      for (const { id, isLearner } of members)
        if (isLearner && members.some(({ replacedBy }) => replacedBy === id)) this.successorIds.add(id);
        else this.successorIds.delete(id);
      this.membership = members;
      this.lastChange = { index, nodeId: change.type === "confChange" ? change.nodeId : 0n };
      this.#trackVacancies(change);
    } else if (known !== text) {
      this.#fail("equal configurations", `${member.name} has a different configuration at entry ${index}`);
    }
  }

  #trackVacancies(change: Extract<FromApply, { type: "confChange" | "jointChange" }>): void {
    const accepted = change.type === "confChange" && change.rejection === null ? change : null;
    if (accepted?.context && accepted.context.replaces === accepted.nodeId) {
      this.#vacancies.push({ index: change.index, successorId: accepted.context.member.id });
      this.vacancyIndex = change.index;
      return;
    }
    const exists = (id: bigint): boolean => change.members.some((each) => each.id === id);
    if (!this.#vacancies.some(({ successorId }) => successorId === accepted?.nodeId && exists(successorId)))
      this.#vacancies = [];
    const isOpen = this.#vacancies.some(({ successorId }) => !exists(successorId) && !this.removedIds.has(successorId));
    this.vacancyIndex = isOpen ? this.#vacancies[0]!.index : 0;
  }

  /** Called when a member has applied an entry. `digest` covers the changes that the entry made. */
  applied(member: CheckedMember, index: number, term: number, digest: number): void {
    const committed = this.#committed[index];
    if (committed === undefined) this.#fail("apply after commit", `${member.name} has applied entry ${index}`);
    if (committed.term !== term)
      this.#fail("equal terms", `${member.name} has applied entry ${index} with term ${term}`);
    this.reached(member, index);
    this.#changes[index] ??= digest;
    if (this.#changes[index] !== digest) {
      this.#fail("equal state", `${member.name} made different changes when applying entry ${index}`);
    }
  }

  /** Checks that the divergence check's samples agree with those of every member, including this one's earlier ones. */
  sampled({ name }: CheckedMember, samples: readonly StateSample[]): void {
    for (const [other, theirs] of this.#samples) {
      const difference = compareSamples(samples, theirs)?.difference ?? null;
      if (difference !== null) this.#fail("equal state samples", `${name} differs from ${other}: ${difference}`);
    }
    this.#samples.set(name, samples);
  }

  /** Called when a member's backend is durable up to `index`. */
  flushed(member: CheckedMember, index: number): void {
    const committed = this.#committed[index];
    if (index > 0 && (committed === undefined || !member.disk.holds(index, committed.term))) {
      this.#fail(
        "consistent index within the WAL",
        `${member.name} has flushed entry ${index}, which is not durable in its WAL`,
      );
    }
  }

  /** Called when a member releases its WAL up to `index`. */
  released(member: CheckedMember, index: number, flushedIndex: number): void {
    if (index > flushedIndex) {
      this.#fail(
        "release after flush",
        `${member.name} releases entry ${index}, but its backend is durable only up to ${flushedIndex}`,
      );
    }
  }

  readsReleased({ name }: CheckedMember, index: number): void {
    this.#fail("read before release", `${name} reads entry ${index} from its WAL, which has released it`);
  }

  /** Called when a member writes its hard state. */
  hardStateWritten(member: CheckedMember, { term, vote, commit }: HardState): void {
    const before = member.disk.durable.hardState;
    const hasRegressed =
      before !== null && (term < before.term || (term === before.term && before.vote !== 0n && vote !== before.vote));
    if (hasRegressed) this.#fail("term and vote persist", `${member.name} forgets its vote in term ${before.term}`);
    if (this.leaderOf(term) === member.id) this.#checkCommitsOwnTerm(member, term, commit);
    else this.#observedCommit = Math.max(this.#observedCommit, commit);
  }

  /**
   * Checks that a leader commits by counting replicas only of entries from its own term. Older entries are committed
   * indirectly (§5.4.2).
   */
  #checkCommitsOwnTerm(member: CheckedMember, term: number, index: number): void {
    if (index <= Math.max(this.#observedCommit, this.bootstrapIndex)) return;
    this.#observedCommit = index;
    if (!this.#logs.has(`${index}:${term}`))
      this.#fail(
        "commit only entries of the current term",
        `${member.name} in term ${term} commits entry ${index}, which is from an older term`,
      );
  }

  /** Called when a member sends a message, from any thread. */
  sent(member: CheckedMember, m: Message): void {
    const { id, disk, name } = member;
    const violation = durabilityViolation(m, { id, disk, leaderEntryTerm: this.#leaderEntryTerm });
    if (violation !== null) this.#fail(`${m.kind} after durable`, `${name} ${violation}`);
    if (m.kind === "acknowledgment") this.acknowledgingIds.add(id);
    switch (m.kind) {
      case "append":
        this.leads(member, m.term);
        this.#checkAppend(member, m);
        this.#noteReplicated(m);
        this.#checkCommitsOwnTerm(member, m.term, m.commit);
        break;
      case "heartbeat":
        this.leads(member, m.term);
        // A heartbeat's commit index is capped at the follower's match index, so it may refer to an entry of any term.
        this.#observedCommit = Math.max(this.#observedCommit, m.commit);
        break;
      case "snapshot":
        this.leads(member, m.term);
        this.#leaders.get(m.term)!.entryTerms.set(m.snapshot.index, m.snapshot.term);
        break;
      case "voteRequest":
        if (!m.isPreVote) this.#checkSingleVote(member, m.term, id);
        break;
      case "voteResponse":
        if (m.isGranted && !m.isPreVote) this.#checkSingleVote(member, m.term, m.to);
        break;
      default:
        break;
    }
  }

  /**
   * Called when a member becomes leader or acts as one. A restarted member counts as a different leader, because it may
   * have lost entries that it has already replicated.
   */
  leads({ id, name, disk, starts, confState }: CheckedMember, term: number): void {
    const known = this.#leaders.get(term);
    if (known === undefined) {
      if (disk.hardState.term < term)
        this.#fail("lead after durable", `${name} leads term ${term}, which is not durable`);
      const hasVoted = (voter: bigint): boolean => voter === id || this.#votes.get(`${voter}:${term}`) === id;
      if (confState !== undefined && confState.votersOutgoing.length > 0 && !isQuorum(confState, hasVoted))
        this.#fail("election by a quorum", `${name} leads term ${term} without a majority of both sets of voters`);
      this.#leaders.set(term, { id, starts, entryTerms: new Map() });
      this.elections++;
    } else if (known.id !== id) this.#fail("one leader per term", `${name} is the second leader in term ${term}`);
    else if (known.starts !== starts)
      this.#fail("one leader per term", `${name} leads term ${term} again after a restart`);
  }

  /** Checks the committed entries of an append, which may have been read from the WAL. */
  #checkAppend({ name }: CheckedMember, { prevIndex, prevTerm, entries, commit }: Append): void {
    const committedAt = (index: number): CommittedEntry | undefined =>
      index <= commit ? this.#committed[index] : undefined;
    if ((committedAt(prevIndex)?.term ?? prevTerm) !== prevTerm)
      this.#fail("appends match the Raft log", `${name} states term ${prevTerm} for entry ${prevIndex}`);
    let index = prevIndex + 1;
    for (const batch of entries) {
      if (batch.firstIndex !== index) this.#fail("appends match the Raft log", `${name} skips entry ${index}`);
      for (; index <= batch.lastIndex; index++) {
        const known = committedAt(index);
        if (known === undefined) return;
        if (known.term !== batch.term || known.digest !== digestOf(batch.typeOf(index), batch.dataOf(index)))
          this.#fail("appends match the Raft log", `${name} sends a different entry at ${index}`);
      }
    }
  }

  #noteReplicated(append: Append): void {
    const entryTerm = append.entries.at(-1)?.term ?? append.prevTerm;
    this.#leaders.get(append.term)!.entryTerms.set(lastIndexOf(append), entryTerm);
  }

  readonly #leaderEntryTerm = (term: number, index: number): number | undefined =>
    this.#leaders.get(term)?.entryTerms.get(index);

  #checkSingleVote(member: CheckedMember, term: number, candidate: bigint): void {
    const key = `${member.id}:${term}`;
    const known = this.#votes.get(key);
    this.#votes.set(key, candidate);
    if (known !== undefined && known !== candidate)
      this.#fail("one vote per term", `${member.name} votes twice in term ${term}`);
  }
}
