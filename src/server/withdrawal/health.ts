/**
 * The policy for a sick member, as a pure function from observations to a state. docs/withdrawal.md has the same table.
 *
 *   State       The member                                    Clients
 *   serving     has no problem                                are served
 *   degraded    has a storage problem, but can respond        are served
 *   drained     was drained by an operator                    are served, and asked to reconnect
 *   withdrawn   has been unable to respond for 3 periods      are asked to reconnect
 *   stale       has received no change for 7 periods          also lose their watches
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
  /** A member whose disk has been stuck for `withdraw` periods and that lags this much has used up its memory. */
  outOfMemory: 0.2,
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
  const reason = inabilityOf(seen, hasWithdrawn(current) ? limits.recovered : limits.withdraw);
  if (reason !== null) {
    const isStale = Math.max(seen.cutOffFor, seen.frozenFor) >= limits.stale;
    return { state: isStale ? "stale" : "withdrawn", reason };
  }
  if (seen.isDrained) return { state: "drained", reason: "drained" };
  return seen.storage === null ? { state: "serving" } : { state: "degraded", reason: seen.storage };
}

/** Returns why clients are better off with another member, or null if they are not, or if that is not known. */
function inabilityOf(seen: Observations, limit: number): Inability | null {
  const { peers, storage } = seen;
  if (!seen.mayWithdraw || peers === "failing") return null;
  if (peers === "silent") return seen.mayWithdrawIsolated && seen.cutOffFor >= limit ? "isolated" : null;
  if (seen.cutOffFor >= limit) return "cut-off";
  if (seen.laggingFor < (seen.storageFor >= limits.withdraw ? limits.outOfMemory : limit)) return null;
  return storage === null || storage === "slow-disk" ? "lagging" : storage;
}
