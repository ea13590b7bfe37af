/**
 * Decides whether a leader gives up its leadership, and to whom, as a pure function. The first row that applies decides:
 *
 *   The leader                     Its successor must be            Without one, it
 *   was demoted by a replacement   responsive                       steps down
 *   is shutting down               connected                        stays
 *   is blocked by a full quorum    the one with the most entries
 *   is blocked by a full minority                                   steps down, if the rest may be a quorum
 *   has a hung WAL                 storing entries                  steps down, once all have had their chance
 *   is drained or sick             proven to work                   stays
 *   has a full or stuck database   up to date, and not full         stays
 *   has accepted a bid             the bidder (priority-policy.ts)
 *
 * Among the possible successors, health counts first, so a drained member is the last choice. Then priority counts.
 */
import { quorumOf } from "../../state/membership/index.js";
import type { StorageProblem } from "../withdrawal/health.js";

/**
 * From the best to the worst. A "sick" member has disk space, but is still starting or cannot complete a read. An "unfit"
 * one has reported a drain, a withdrawal or a disk problem.
 */
const fitnesses = ["healthy", "slow", "unknown", "sick", "unfit"] as const;
export type Fitness = (typeof fitnesses)[number];

/** What a leader knows about another voter. */
interface Candidate {
  readonly id: bigint;
  readonly fitness: Fitness;
  readonly priority: number;
  readonly match: number;
  /** Whether it has responded to Raft within an election timeout. */
  readonly isActive: boolean;
  /** Null if it is not connected. */
  readonly connectedSinceMs: number | null;
  /** Whether this leader has already asked it to take over, since it was demoted or its WAL hung. */
  readonly wasAsked: boolean;
}

/** A reason to prefer another leader, although this one can continue. */
export interface Ailment {
  readonly reason: StorageProblem | "drained" | "lagging";
  /** Whether the member has withdrawn from service because of it. */
  readonly hasWithdrawn: boolean;
}

/** What a leader knows about itself and the other voters. */
export interface Leadership {
  readonly isDemoted: boolean;
  readonly isShuttingDown: boolean;
  /** Whether no WAL write has completed for two election timeouts. */
  readonly isWalHung: boolean;
  /** The same for ten election timeouts. */
  readonly isWalHungForLong: boolean;
  readonly ailment: Ailment | null;
  /** See `Withdrawal.blockingFollowers`. */
  readonly blockingFollowers: readonly bigint[];
  readonly acceptedBidder: bigint | null;
  /** The last entry that is durable on the leader. */
  readonly match: number;
  /** See `LeaderTransfer.isCommitting`. */
  readonly isCommitting: boolean;
  readonly isTransferring: boolean;
  /** Time since this member last tried to hand over because of an ailment, in the periods of withdrawal/health.ts. */
  readonly lastTriedAgo: number;
  readonly candidates: readonly Candidate[];
}

type Motive = "demoted" | "shutdown" | "blocked" | "wal-hung" | "ailment" | "priority";

export type LeadershipDecision =
  | { readonly action: "stay" }
  | { readonly action: "stepDown"; readonly motive: Motive }
  /** Unlike a transfer, this does not wait until the successor has all entries. */
  | { readonly action: "abdicate"; readonly to: bigint }
  | { readonly action: "transfer"; readonly motive: Motive; readonly to: bigint };

/** Minimum periods between two attempts. Writes wait during a transfer, and a failed one takes a period. */
const pauses = { ailment: 2, unproven: 10, slowDisk: 30 } as const;
const stay = { action: "stay" } as const;

export function decideLeadership(seen: Leadership): LeadershipDecision {
  const { candidates, acceptedBidder } = seen;
  if (seen.isDemoted) {
    // A demoted leader accepts no proposals, so an election is better than a second attempt.
    const hasTried = candidates.some(({ wasAsked }) => wasAsked);
    if (hasTried && seen.isTransferring) return stay;
    return (
      transfer(
        "demoted",
        candidates.filter(({ isActive }) => isActive && !hasTried),
      ) ?? { action: "stepDown", motive: "demoted" }
    );
  }
  if (seen.isShuttingDown)
    return (
      transfer(
        "shutdown",
        candidates.filter(({ connectedSinceMs }) => connectedSinceMs !== null),
      ) ?? stay
    );
  if (seen.isTransferring) return stay;
  return (
    forFullQuorum(seen) ??
    forHungWal(seen) ??
    forAilment(seen) ??
    transfer(
      "priority",
      candidates.filter(({ id }) => id === acceptedBidder),
    ) ??
    stay
  );
}

/**
 * Entries that full followers do not store hold up the alarm, deletes and compactions. Only a leader that lacks those
 * entries can discard them, and only a quorum that lacks them can elect one.
 */
function forFullQuorum(seen: Leadership): LeadershipDecision | null {
  const { candidates, blockingFollowers } = seen;
  const full = candidates.filter(({ id }) => blockingFollowers.includes(id)).toSorted((a, b) => b.match - a.match);
  if (full.length >= quorumOf(candidates.length + 1)) return { action: "abdicate", to: full[0]!.id };
  // Full followers respond to heartbeats, so Raft does not notice that this leader has lost its quorum.
  const others = candidates.filter((each) => !full.includes(each));
  return full.length > 0 && mayHaveHiddenQuorum(others, seen) ? { action: "stepDown", motive: "blocked" } : null;
}

function forHungWal(seen: Leadership): LeadershipDecision | null {
  const storing = seen.candidates.filter(({ isActive, match }) => isActive && match > seen.match);
  if (!seen.isWalHung) return null;
  if (!canElectAlone(storing, seen))
    return seen.isWalHungForLong && mayHaveHiddenQuorum(storing, seen)
      ? { action: "stepDown", motive: "wal-hung" }
      : null;
  return (
    transfer(
      "wal-hung",
      storing.filter(({ wasAsked }) => !wasAsked),
    ) ?? { action: "stepDown", motive: "wal-hung" }
  );
}

function forAilment(seen: Leadership): LeadershipDecision | null {
  if (seen.ailment === null) return null;
  const { reason, hasWithdrawn } = seen.ailment;
  if (seen.lastTriedAgo < (reason === "slow-disk" ? pauses.slowDisk : pauses.ailment)) return null;
  const working = seen.candidates.filter(({ fitness }) => fitness === "healthy" || fitness === "slow");
  if (reason === "wal-stalled" && !canElectAlone(working, seen)) return null;
  const blocksEntries =
    reason === "disk-full" || (reason === "database-stalled" && seen.lastTriedAgo >= pauses.unproven);
  if (blocksEntries && working.length === 0) return transfer("ailment", unprovenSuccessors(seen));
  // Otherwise equally slow members would take turns.
  const acceptsSlow = reason === "drained" || reason === "disk-full" || hasWithdrawn;
  return transfer(
    "ailment",
    working.filter(({ fitness }) => acceptsSlow || fitness === "healthy"),
  );
}

/**
 * Returns the up-to-date voters that cannot prove to this leader that they work. Peers cannot finish starting while it
 * has no room for the entries with which they announce themselves, and relays carry no health reports.
 */
function unprovenSuccessors({ candidates, match }: Leadership): Candidate[] {
  const mayHaveSpace =
    candidates.filter(({ fitness }) => fitness !== "unfit").length >= quorumOf(candidates.length + 1);
  return candidates
    .filter((each) => each.isActive && each.match >= match)
    .filter(({ fitness, connectedSinceMs }) => fitness === "sick" || (mayHaveSpace && connectedSinceMs === null));
}

/**
 * Returns whether `voters` can elect a successor without the vote of a leader that cannot write its WAL. If not, that
 * leader is better than none, because it still renews leases.
 */
function canElectAlone(voters: readonly Candidate[], { candidates, isCommitting }: Leadership): boolean {
  return isCommitting && voters.length >= quorumOf(candidates.length + 1);
}

/** Voters that this leader does not reach may be down, but they may also reach those that are `storing` its entries. */
function mayHaveHiddenQuorum(storing: readonly Candidate[], { candidates }: Leadership): boolean {
  const unreached = candidates.filter(({ isActive, connectedSinceMs }) => !isActive || connectedSinceMs === null);
  return unreached.length > 0 && new Set([...storing, ...unreached]).size >= quorumOf(candidates.length + 1);
}

/** Chooses the best of `eligible`. Returns null if there is none. */
function transfer(motive: Motive, eligible: readonly Candidate[]): LeadershipDecision | null {
  const [best] = eligible.toSorted(
    (a, b) =>
      Number(b.isActive) - Number(a.isActive) ||
      fitnesses.indexOf(a.fitness) - fitnesses.indexOf(b.fitness) ||
      b.priority - a.priority ||
      // In a rolling restart, the member with the newest connection has only just started.
      (motive === "shutdown" ? a.connectedSinceMs! - b.connectedSinceMs! : b.match - a.match),
  );
  return best === undefined ? null : { action: "transfer", motive, to: best.id };
}
