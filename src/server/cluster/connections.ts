/** Who has been connected with this member for how long (etcd's etcdserver/util.go). */
import type { Member } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";

type Connections = Pick<PeerNetwork, "activeSince">;

/** Whether the connection with `id` has lasted since `sinceMs`. */
export function isConnectedSince(network: Connections, sinceMs: number, id: bigint): boolean {
  const active = network.activeSince(id);
  return active !== null && active < sinceMs;
}

/** How many of `members` have been connected since then; this member always is. */
export function countConnectedSince(
  network: Connections,
  sinceMs: number,
  localId: bigint,
  members: readonly Member[],
): number {
  return members.filter(({ id }) => id === localId || isConnectedSince(network, sinceMs, id)).length;
}

/** Whether a quorum of `members` has been connected since then. */
export function isQuorumConnectedSince(
  network: Connections,
  sinceMs: number,
  localId: bigint,
  members: readonly Member[],
): boolean {
  return countConnectedSince(network, sinceMs, localId, members) >= Math.floor(members.length / 2) + 1;
}

/** Of `candidates`, whoever has been connected for longest. */
export function longestConnected(network: Connections, candidates: readonly Member[]): bigint | null {
  let longest: bigint | null = null;
  let oldest = Number.POSITIVE_INFINITY;
  for (const { id } of candidates) {
    const active = network.activeSince(id);
    if (active === null || active >= oldest) continue;
    oldest = active;
    longest = id;
  }
  return longest;
}
