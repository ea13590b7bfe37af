/** Helpers that check how long peers have been connected to this member (etcd's etcdserver/util.go). */
import { quorumOf, type Member } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";

type Connections = Pick<PeerNetwork, "activeSince">;

/** Returns whether member `id` has been connected continuously since `sinceMs`. */
export function isConnectedSince(network: Connections, sinceMs: number, id: bigint): boolean {
  const active = network.activeSince(id);
  return active !== null && active < sinceMs;
}

/** Returns how many of `members` have been connected since `sinceMs`. This member always counts. */
export function countConnectedSince(
  network: Connections,
  sinceMs: number,
  localId: bigint,
  members: readonly Member[],
): number {
  return members.filter(({ id }) => id === localId || isConnectedSince(network, sinceMs, id)).length;
}

/** Returns whether a quorum of `members` has been connected since `sinceMs`. */
export function isQuorumConnectedSince(
  network: Connections,
  sinceMs: number,
  localId: bigint,
  members: readonly Member[],
): boolean {
  return countConnectedSince(network, sinceMs, localId, members) >= quorumOf(members.length);
}

/** Returns the ID of the candidate that has been connected the longest, or null if none is connected. */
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
