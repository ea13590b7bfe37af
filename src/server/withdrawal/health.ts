/**
 * The policy for a sick member, as a pure function from observations to a state. docs/withdrawal.md has the same table.
 *
 *   State       The member                                    Clients
 *   serving     has no problem                                are served
 *   degraded    has a storage problem, but can respond        are served, through a peer if the disk is full
 *   drained     was drained by an operator                    are served, and asked to reconnect
 *   withdrawn   has been unable to respond for 3 periods      are served through a peer, or else asked to reconnect
 *   stale       has received no change for 7 periods          also have their watches ended
 *
 * A member in any state but the first hands leadership to a healthier peer.
 */

/** Problems of the member's own storage, from the most to the least fundamental. */
export const storageProblems = ["disk-full", "wal-stalled", "database-stalled", "slow-disk"] as const;
export type StorageProblem = (typeof storageProblems)[number];

/** Why a member cannot respond. */
type Inability = Exclude<StorageProblem, "slow-disk"> | "lagging" | "cut-off" | "isolated";

export type Health =
  | { readonly state: "serving" }
  | { readonly state: "degraded"; readonly reason: StorageProblem }
  | { readonly state: "drained"; readonly reason: "drained" }
  | { readonly state: "withdrawn" | "stale"; readonly reason: Inability };

/** What a member knows about itself. Durations are in periods: seconds, or election timeouts if those are longer. */
export interface Condition {
  readonly storage: StorageProblem | null;
  /** For how long the disk has been full or stalled. */
  readonly storageFor: number;
  /** Whether the memory for changes that wait for the disk is used up. */
  readonly isOutOfMemory: boolean;
  /** For how long the member has had no contact with a leader. */
  readonly cutOffFor: number;
  /** For how long the oldest committed entry that is not applied has been waiting. */
  readonly laggingFor: number;
  /** For how long the member has applied nothing although it lags. */
  readonly frozenFor: number;
}

export interface Observations extends Condition {
  /** "working" if a peer has just completed a linearizable read, and "silent" if no peer responds at all. */
  readonly peers: "working" | "failing" | "silent";
  /** For how long `peers` has been "working". */
  readonly peersWorkingFor: number;
  /** Whether the member stores no entries because its disk is full, while a quorum stores them without it. */
  readonly isBypassed: boolean;
  readonly isDrained: boolean;
  /** --auto-withdraw and --withdraw-when-isolated. */
  readonly mayWithdraw: boolean;
  readonly mayWithdrawIsolated: boolean;
}

/** Durations of an inability to respond, in periods. */
const limits = {
  /** Clients ride out a shorter problem, as they do with etcd. */
  withdraw: 3,
  /** By now, etcd's request timeout has failed the member's other calls too. */
  stale: 7,
  /** A withdrawn member returns when it is this close to the cluster again. */
  recovered: 1,
} as const;

export const withdrawalReasons = [
  "disk-full",
  "cut-off",
  "isolated",
  "wal-stalled",
  "database-stalled",
  "lagging",
  "drained",
] as const;

export const hasWithdrawn = ({ state }: Health): boolean => state === "withdrawn" || state === "stale";

export function nextHealth(current: Health, seen: Observations): Health {
  // etcd exits when its disk is full, so no client gains from waiting for this member.
  if (seen.mayWithdraw && seen.isBypassed && seen.frozenFor >= limits.recovered)
    return { state: "stale", reason: "disk-full" };
  const reason = inabilityOf(seen, hasWithdrawn(current) ? limits.recovered : limits.withdraw);
  if (reason !== null) {
    const isStale = Math.max(cutOffFor(seen), seen.frozenFor) >= limits.stale;
    return { state: isStale ? "stale" : "withdrawn", reason };
  }
  if (seen.isDrained) return { state: "drained", reason: "drained" };
  return seen.storage === null ? { state: "serving" } : { state: "degraded", reason: seen.storage };
}

/** The calls that can be forwarded to a peer. Streams are those that can last indefinitely, such as watches and locks. */
export type Traffic = "calls" | "streams";

/**
 * Returns whether a member should forward new calls or streams. A stream stays with its peer, and fails with it, so it
 * is forwarded only if it would be ended here or on etcd. A member that lags may lack the CPU time to forward.
 */
export function forwards(traffic: Traffic, health: Health, isDiskFull: boolean): boolean {
  if (isDiskFull || health.state === "stale") return true;
  return traffic === "calls" && health.state === "withdrawn" && health.reason !== "lagging";
}

/**
 * Returns for how long the member is known to have missed changes. When a partition heals, a peer can respond before the
 * Raft connections have recovered, so the time before that response does not count.
 */
function cutOffFor(seen: Observations): number {
  return seen.peers === "working" ? Math.min(seen.cutOffFor, seen.peersWorkingFor) : seen.cutOffFor;
}

/** Returns why clients are better off with another member, or null if they are not, or if that is not known. */
function inabilityOf(seen: Observations, limit: number): Inability | null {
  const { peers, storage, laggingFor } = seen;
  if (!seen.mayWithdraw || peers === "failing") return null;
  if (peers === "silent")
    return seen.mayWithdrawIsolated && Math.max(cutOffFor(seen), seen.frozenFor) >= limit ? "isolated" : null;
  if (cutOffFor(seen) >= limit) return "cut-off";
  // A disk that has been stuck for this long will not make room at any moment, so there is no reason to wait again.
  const isStuck = seen.storageFor >= limits.withdraw && (seen.isBypassed || (seen.isOutOfMemory && laggingFor > 0));
  if (!isStuck && laggingFor < limit) return null;
  return storage === null || storage === "slow-disk" ? "lagging" : storage;
}
