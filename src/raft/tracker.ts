/**
 * Tracks the active configuration, the progress of each of its members, and the votes of the current election.
 *
 * Invariant: there is exactly one `Progress` for every learner and for every voter in either half of the configuration.
 */
import { assert } from "../platform/base/index.js";
import { confStateError, isJoint, type ChangedConf } from "./conf-change.js";
import { Progress } from "./progress.js";
import { jointIndex, jointVote, majorityIndex, type Ballot, type VoteResult } from "./quorum.js";
import { compareIds } from "./types.js";
import { type ConfState, emptyConfState } from "../proto/index.js";

interface TrackerLimits {
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
}

export class Tracker {
  readonly #limits: TrackerLimits;
  #confState: ConfState = emptyConfState;
  #progress = new Map<bigint, Progress>();
  /** The values of `#progress`, by ascending ID. */
  #ordered: readonly Progress[] = [];
  #incoming: readonly Progress[] = [];
  #outgoing: readonly Progress[] = [];
  #votes = new Map<bigint, boolean>();
  // Scratch arrays, reused so that `committedIndex` allocates nothing.
  readonly #incomingIndexes: number[] = [];
  readonly #outgoingIndexes: number[] = [];

  constructor(limits: TrackerLimits) {
    this.#limits = limits;
  }

  get confState(): ConfState {
    return this.#confState;
  }

  /** Every member's progress, by ascending ID. */
  get members(): readonly Progress[] {
    return this.#ordered;
  }

  progressOf(id: bigint): Progress | undefined {
    return this.#progress.get(id);
  }

  /** Returns whether `id` is the only voter. False for a removed leader, even if only one voter remains. */
  isOnlyVoter(id: bigint): boolean {
    return this.#outgoing.length === 0 && this.#incoming.length === 1 && this.#incoming[0]!.id === id;
  }

  isVoter(id: bigint): boolean {
    return this.#confState.voters.includes(id) || this.#confState.votersOutgoing.includes(id);
  }

  /** Returns the voters of both halves of the configuration, by ascending ID. */
  voterIds(): bigint[] {
    const { voters, votersOutgoing } = this.#confState;
    return [...new Set([...voters, ...votersOutgoing])].sort(compareIds);
  }

  /** Activates a configuration. New members are probed starting at `lastIndex`. */
  switchTo(changed: ChangedConf, lastIndex: number): void {
    const { confState, fresh } = changed;
    const problem = confStateError(confState);
    assert(problem === null, `configuration: ${problem ?? ""}`);
    const progress = new Map<bigint, Progress>();
    const { voters, votersOutgoing, learners } = confState;
    for (const id of [...voters, ...votersOutgoing, ...learners].sort(compareIds)) {
      if (progress.has(id)) continue;
      const known = fresh.has(id) ? undefined : this.#progress.get(id);
      const member = known ?? this.#newProgress(id, lastIndex);
      member.isLearner = learners.includes(id);
      progress.set(id, member);
    }
    this.#confState = confState;
    this.#progress = progress;
    this.#ordered = [...progress.values()];
    this.#incoming = voters.map((id) => progress.get(id)!);
    this.#outgoing = votersOutgoing.map((id) => progress.get(id)!);
  }

  #newProgress(id: bigint, lastIndex: number): Progress {
    const member = new Progress({ id, next: Math.max(lastIndex, 1), ...this.#limits });
    // Otherwise a quorum check that runs before the new member can respond would count it as inactive.
    member.recentActive = true;
    return member;
  }

  /** Returns the highest index that a quorum has (paper §5.3, figure 2: leaders). */
  committedIndex(): number {
    const incoming = fillMatches(this.#incomingIndexes, this.#incoming);
    if (!isJoint(this.#confState)) return majorityIndex(incoming);
    return jointIndex(incoming, fillMatches(this.#outgoingIndexes, this.#outgoing));
  }

  /** Returns the highest value that a quorum has reached, given one value per voter. */
  quorumValue(valueOf: (id: bigint) => number): number {
    return jointIndex(
      this.#incoming.map((member) => valueOf(member.id)),
      this.#outgoing.map((member) => valueOf(member.id)),
    );
  }

  /** Returns Won if a quorum has been active since the last check (thesis §6.2). */
  quorumActive(): VoteResult {
    const active = (member: Progress): Ballot => member.recentActive;
    return jointVote(this.#incoming.map(active), this.#outgoing.map(active));
  }

  resetVotes(): void {
    this.#votes.clear();
  }

  /** Records a vote. Only a voter's first response counts; duplicate or contradictory ones are ignored (paper §5.2). */
  recordVote(id: bigint, granted: boolean): void {
    if (!this.#votes.has(id)) this.#votes.set(id, granted);
  }

  electionResult(): VoteResult {
    const ballot = (member: Progress): Ballot => this.#votes.get(member.id);
    return jointVote(this.#incoming.map(ballot), this.#outgoing.map(ballot));
  }
}

function fillMatches(indexes: number[], members: readonly Progress[]): number[] {
  indexes.length = members.length;
  for (let i = 0; i < members.length; i++) indexes[i] = members[i]!.match;
  return indexes;
}
