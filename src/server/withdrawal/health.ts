/**
 * The policy for a sick member, as a pure function from observations to a state. docs/withdrawal.md has the same table.
 *
 *   State       The member                                    Clients
 *   serving     has no problem                                are served
 *   degraded    has a storage problem, but can respond        are served
 *   drained     was drained by an operator                    are served, and asked to reconnect
 *   withdrawn   has been unable to respond for 3 periods      are asked to reconnect
 *   stale       has received no change for 7 periods          also lose their watches
 *   offline     has fallen behind for lack of disk space      are disconnected, as if the member were down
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
  | { readonly state: "withdrawn" | "stale"; readonly reason: Inability }
  | { readonly state: "offline"; readonly reason: "disk-full" };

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
  /** For how long the member has had no space for the next of the entries that the cluster has committed. */
  readonly outOfSpaceFor: number;
}

export interface Observations extends Condition {
  /** "working" if a peer has just completed a linearizable read, and "silent" if no peer responds at all. */
  readonly peers: "working" | "failing" | "silent";
  /** For how long `peers` has been "working". */
  readonly peersWorkingFor: number;
  /** Whether the member's disk is full, and the cluster continues to accept writes. */
  readonly isBypassed: boolean;
  readonly isDrained: boolean;
  /** --auto-withdraw and --withdraw-when-isolated. */
  readonly mayWithdraw: boolean;
  readonly mayWithdrawIsolated: boolean;
}

/** Durations of an inability to respond, in periods. */
const limits = {
  /** Long enough for a heartbeat to bring the commit index of the entries that the member has stored. */
  offline: 0.2,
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

export const hasWithdrawn = ({ state }: Health): boolean =>
  state === "withdrawn" || state === "stale" || state === "offline";

export function nextHealth(current: Health, seen: Observations): Health {
  if (isOffline(current, seen)) return { state: "offline", reason: "disk-full" };
  const reason = inabilityOf(seen, hasWithdrawn(current) ? limits.recovered : limits.withdraw);
  if (reason !== null) {
    const isStale = Math.max(cutOffFor(seen), seen.frozenFor) >= limits.stale;
    return { state: isStale ? "stale" : "withdrawn", reason };
  }
  if (seen.isDrained) return { state: "drained", reason: "drained" };
  return seen.storage === null ? { state: "serving" } : { state: "degraded", reason: seen.storage };
}

/**
 * Returns whether the member's data and permissions are frozen for lack of space. etcd exits in that case, so no flag
 * keeps the member in service. It returns once it has caught up, unless it would soon fall behind again.
 */
function isOffline(current: Health, seen: Observations): boolean {
  if (current.state !== "offline") return seen.outOfSpaceFor >= limits.offline;
  return seen.outOfSpaceFor > 0 || seen.isBypassed || Math.max(seen.laggingFor, seen.cutOffFor) >= limits.recovered;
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
  const isStuck = seen.storageFor >= limits.withdraw && seen.isOutOfMemory && laggingFor > 0;
  if (!isStuck && laggingFor < limit) return null;
  return storage === null || storage === "slow-disk" ? "lagging" : storage;
}
