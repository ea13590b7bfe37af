/**
 * The policy of --leader-priority, as pure functions. A follower with a priority bids for leadership while `mayBid`
 * holds, and the leader responds to each bid with `verdictOn`. docs/zones.md has the same rules.
 *
 * Leadership only ever moves to a higher priority, so the policy alone cannot move it in a cycle. A cycle needs a fault
 * that moves it back, and then each round makes the leader wait longer.
 */
import type { BidVerdict } from "../../peer/index.js";

/** Durations in election timeouts. */
export const timeouts = {
  /** Interval between a follower's bids. */
  bid: 1,
  /** A bid counts for this long. */
  bidLifetime: 3,
  /** Time for which a follower must have been fit before it bids. */
  fit: 10,
  /** Minimum time for which an elected leader stays. */
  afterElection: 10,
  /** The same if its predecessor chose it: at an operator's request, or because it was sick or shutting down. */
  afterTransfer: 60,
  /** A leader's attempt to hand over lengthens its waits for this long. */
  attemptMemory: 3600,
} as const;

/** Each recent attempt multiplies the leader's wait by this factor. */
const backoffFactor = 4;

/** What a member knows about itself. */
export interface Bidder {
  readonly priority: number;
  /** Whether it is a voter that follows a leader. */
  readonly isVotingFollower: boolean;
  /** For how many election timeouts it has been healthy, connected to a quorum, and not defragmenting or stopping. */
  readonly fitFor: number;
}

export function mayBid({ priority, isVotingFollower, fitFor }: Bidder): boolean {
  return priority > 0 && isVotingFollower && fitFor >= timeouts.fit;
}

/** What a leader knows about a bid. Durations are in election timeouts. */
export interface Bid {
  readonly priority: number;
  readonly leaderPriority: number;
  /** The highest priority among the current bids, except those of members that were not ready. */
  readonly highestPriority: number;
  /** Whether the bidder is a responsive voter with every entry that was committed when its bid arrived. */
  readonly isCaughtUp: boolean;
  /** Whether a transfer, a membership change or a snapshot transfer is in progress. */
  readonly isBusy: boolean;
  readonly ledFor: number;
  /** Whether the leader's term began with a transfer. */
  readonly wasChosen: boolean;
  /** The age of each of this member's recent attempts to hand over, in any term, whether or not it succeeded. */
  readonly attemptAges: readonly number[];
}

export function verdictOn(bid: Bid): BidVerdict {
  if (bid.priority <= bid.leaderPriority || bid.priority < bid.highestPriority) return "outranked";
  if (bid.ledFor < (bid.wasChosen ? timeouts.afterTransfer : timeouts.afterElection)) return "new-leader";
  const ages = bid.attemptAges.filter((age) => age < timeouts.attemptMemory);
  if (Math.min(bid.ledFor, ...ages) < timeouts.afterElection * backoffFactor ** ages.length) return "backing-off";
  if (bid.isBusy) return "busy";
  return bid.isCaughtUp ? "accepted" : "not-ready";
}
