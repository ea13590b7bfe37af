/**
 * Quorum arithmetic for one majority, or for the two majorities of a joint configuration (paper §5.3, thesis §4.3).
 * These are pure functions over one value per voter; the tracker knows who the voters are.
 */

/** The outcome of a vote so far. */
export const VoteResult = { Pending: 1, Lost: 2, Won: 3 } as const;
export type VoteResult = (typeof VoteResult)[keyof typeof VoteResult];

/** A voter's response, or undefined if it has not responded yet. */
export type Ballot = boolean | undefined;

/**
 * Returns the highest index that a majority has acknowledged, given one index per voter (0 if it has not responded).
 * Sorts `indexes` in place. Returns Infinity for no voters, so that the empty half of a joint configuration does not
 * hold back the other half.
 */
export function majorityIndex(indexes: number[]): number {
  const count = indexes.length;
  if (count === 0) return Number.POSITIVE_INFINITY;
  if (count === 1) return indexes[0]!;
  // Insertion sort: there are seldom more than seven voters, and this allocates nothing.
  for (let i = 1; i < count; i++) {
    const value = indexes[i]!;
    let at = i;
    for (; at > 0 && indexes[at - 1]! > value; at--) indexes[at] = indexes[at - 1]!;
    indexes[at] = value;
  }
  return indexes[count - (Math.floor(count / 2) + 1)]!;
}

/** Returns the highest index acknowledged by a majority of both halves. Sorts both arrays in place. */
export function jointIndex(incoming: number[], outgoing: number[]): number {
  return Math.min(majorityIndex(incoming), majorityIndex(outgoing));
}

/**
 * Returns Won if a majority has voted yes, Lost if that is no longer possible, and Pending otherwise. An empty set of
 * voters wins.
 */
export function majorityVote(ballots: readonly Ballot[]): VoteResult {
  if (ballots.length === 0) return VoteResult.Won;
  const needed = Math.floor(ballots.length / 2) + 1;
  let granted = 0;
  let missing = 0;
  for (const ballot of ballots) {
    if (ballot === undefined) missing += 1;
    else if (ballot) granted += 1;
  }
  if (granted >= needed) return VoteResult.Won;
  return granted + missing >= needed ? VoteResult.Pending : VoteResult.Lost;
}

/** Returns the result of a joint vote. It is won if both halves are won, and lost if either half is lost. */
export function jointVote(incoming: readonly Ballot[], outgoing: readonly Ballot[]): VoteResult {
  const first = majorityVote(incoming);
  const second = majorityVote(outgoing);
  if (first === second) return first;
  if (first === VoteResult.Lost || second === VoteResult.Lost) return VoteResult.Lost;
  return VoteResult.Pending;
}
