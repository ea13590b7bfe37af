/**
 * The candidate's role for one attempt: an election (thesis §3.4), or the pre-vote before it (§9.6).
 *
 * Invariant: the Raft log and the configuration do not change during it. Every committed change was applied before, and
 * whatever could commit another ends this role.
 */
import type { Member } from "./member.js";
import type { VoteResponse } from "./message.js";

/** Ordered so that the value that a quorum has reached is the result of the election. */
const Ballot = { Refused: 0, Outstanding: 1, Granted: 2 } as const;

/** `transfer` is an election that the leader has asked for (§3.10). */
export type Attempt = "preVote" | "election" | "transfer";

export class Candidate {
  readonly kind = "candidate";
  readonly isPreVote: boolean;
  readonly #member: Member;
  /** Indexed by slot. */
  readonly #ballots: number[];
  #ticksLeft: number;

  /** Asks all other voters for their votes. Unless this is a pre-vote, the member has just voted for itself. */
  constructor(member: Member, attempt: Attempt) {
    const { id, configuration } = member;
    const isPreVote = attempt === "preVote";
    this.isPreVote = isPreVote;
    this.#member = member;
    this.#ballots = configuration.members.map((voter) => (voter === id ? Ballot.Granted : Ballot.Outstanding));
    this.#ticksLeft = member.randomTimeout();
    const term = this.#electionTerm;
    const isTransfer = attempt === "transfer";
    const { lastIndex, lastTerm } = member.log.entries;
    const position = { lastIndex, lastTerm, committed: member.log.committed };
    for (const to of configuration.voters) {
      if (to !== id) member.send({ kind: "voteRequest", from: id, to, term, isPreVote, isTransfer, ...position });
    }
  }

  /** Whether the member's vote for itself is not durable yet. Until it is, its requests are held back. */
  get awaitsOwnVote(): boolean {
    return !this.isPreVote && !this.#member.durability.isAllDurable;
  }

  get isTimedOut(): boolean {
    return this.#ticksLeft === 0;
  }

  get result(): "won" | "lost" | "open" {
    const ballot = this.#member.configuration.quorumValue(this.#ballots);
    if (ballot === Ballot.Refused) return "lost";
    return ballot === Ballot.Granted && !this.awaitsOwnVote ? "won" : "open";
  }

  get #electionTerm(): number {
    return this.#member.term + (this.isPreVote ? 1 : 0);
  }

  tick(): void {
    // Starting over would only queue another write behind the slow one.
    if (!this.awaitsOwnVote && !this.isTimedOut) this.#ticksLeft--;
  }

  restartTimeout(): void {
    this.#ticksLeft = this.#member.randomTimeout();
  }

  /** Counts the response of a member of the configuration, unless it belongs to another attempt. */
  count({ from, term, isPreVote, isGranted }: VoteResponse): void {
    if (isPreVote !== this.isPreVote || (isGranted && term !== this.#electionTerm)) return;
    const slot = this.#member.configuration.slotOf(from);
    if (this.#ballots[slot] !== Ballot.Granted) this.#ballots[slot] = isGranted ? Ballot.Granted : Ballot.Refused;
  }

  flush(): void {
    this.#member.durability.flush(null);
  }
}
