/** Peer RPCs of a member that is still starting. */
import type { ClusterMembers, PeerNetwork, PeerRpcRequest, PeerRpcResponse, PeerTopic } from "../../peer/index.js";
import type { Member } from "../../state/membership/index.js";

/** Sends a peer RPC and resolves with its response. */
export const requestFromPeer = <T extends PeerTopic>(
  network: PeerNetwork,
  peer: Member,
  request: PeerRpcRequest<T>,
): Promise<PeerRpcResponse<T>> => new Promise((resolve) => network.sendRequest(peer, request, resolve));

/** The membership according to the peer `source`. */
export interface ListedMembers extends ClusterMembers {
  readonly source: Member;
}

/**
 * Returns the cluster membership according to the first peer that responds, or null if none does. That peer may be out
 * of date, unless `isLinearizable` is set, which takes a quorum.
 */
export async function fetchClusterMembers(
  network: PeerNetwork,
  peers: readonly Member[],
  { isLinearizable = false } = {},
): Promise<ListedMembers | null> {
  const responses = peers.map(async (peer) => {
    // etcd too serves this request after a linearizable read.
    if (isLinearizable && (await requestFromPeer(network, peer, { topic: "downgradeEnabled" })) === null)
      throw new Error("no linearizable read");
    const response = await requestFromPeer(network, peer, { topic: "members" });
    if (response === null || "error" in response || response.value.members.length === 0) throw new Error("no response");
    return { ...response.value, source: peer };
  });
  return Promise.any(responses).catch(() => null);
}

/**
 * Replaces a member list that may predate the addition of this member. If the linearizable read fails, the cause may be
 * that the peers have applied the addition and need this member for their quorum, so the same peer is asked again.
 * Another peer's list could be older, and still contain a member that has since voted and been removed.
 */
export async function refreshClusterMembers(
  network: PeerNetwork,
  peers: readonly Member[],
  outdated: ListedMembers,
): Promise<ClusterMembers> {
  const cluster =
    (await fetchClusterMembers(network, peers, { isLinearizable: true })) ??
    (await fetchClusterMembers(network, [outdated.source]));
  return cluster?.clusterId === outdated.clusterId ? cluster : outdated;
}
