/** Peer RPCs of a member that is still starting. */
import type { ClusterMembers, PeerNetwork, PeerRpcRequest, PeerRpcResponse, PeerTopic } from "../../peer/index.js";
import type { Member } from "../../state/membership/index.js";

/** Sends a peer RPC and resolves with its response. */
export const requestFromPeer = <T extends PeerTopic>(
  network: PeerNetwork,
  peer: Member,
  request: PeerRpcRequest<T>,
): Promise<PeerRpcResponse<T>> => new Promise((resolve) => network.sendRequest(peer, request, resolve));

/**
 * Returns the cluster membership according to the first peer that responds, or null if none does. That peer may be out
 * of date, unless `isLinearizable` is set, which takes a quorum.
 */
export async function fetchClusterMembers(
  network: PeerNetwork,
  peers: readonly Member[],
  { isLinearizable = false } = {},
): Promise<ClusterMembers | null> {
  const responses = peers.map(async (peer) => {
    // etcd too serves this request after a linearizable read.
    if (isLinearizable && (await requestFromPeer(network, peer, { topic: "downgradeEnabled" })) === null)
      throw new Error("no linearizable read");
    const response = await requestFromPeer(network, peer, { topic: "members" });
    if (response === null || "error" in response || response.value.members.length === 0) throw new Error("no response");
    return response.value;
  });
  return Promise.any(responses).catch(() => null);
}
