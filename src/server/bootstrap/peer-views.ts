/** Asks a peer what it knows about its cluster. Thread: main. */
import type { MemberView, PeerNetwork, PeerRpcRequest, PeerRpcResponse, PeerTopic } from "../../peer/index.js";
import { none } from "../../raft/index.js";
import { hasStarted, urlsOf, type Member } from "../../state/membership/index.js";
import { decodeClaim } from "../divergence/claim.js";
import type { PeerView } from "./start-facts.js";

/** Sends a peer RPC and resolves with its response. */
export const requestFromPeer = <T extends PeerTopic>(
  network: PeerNetwork,
  peer: Member,
  request: PeerRpcRequest<T>,
): Promise<PeerRpcResponse<T>> => new Promise((resolve) => network.sendRequest(peer, request, resolve));

/** Returns null if the peer does not respond. */
async function fetchView(network: PeerNetwork, peer: Member): Promise<MemberView | null> {
  const view = await requestFromPeer(network, peer, { topic: "view" });
  if (view === null || "error" in view) return null;
  if (view.value !== null) return view.value;
  // An etcd member reports only its member list.
  const list = await requestFromPeer(network, peer, { topic: "members" });
  if (list === null || "error" in list) return null;
  const { members } = list.value;
  const memberId = (members.find((member) => urlsOf(member) === urlsOf(peer)) ?? peer).id;
  const usedIds = members.filter(hasStarted).map(({ id }) => id);
  return { ...list.value, memberId, usedIds, configuredId: 0n, isFounding: false, leaderId: none, appliedIndex: 0 };
}

/**
 * Yields a peer's view as soon as it arrives and, if the peer may have a quorum, again after a linearizable read. Yields
 * null if the peer does not respond.
 */
export async function* surveyPeer(
  network: PeerNetwork,
  peer: Member,
): AsyncGenerator<Omit<PeerView, "aliases"> | null, void, void> {
  const view = await fetchView(network, peer);
  if (view === null) return yield null;
  // A process without data responds to no other request.
  const version = view.members.length === 0 ? null : await requestFromPeer(network, peer, { topic: "version" });
  const { cluster = "", claim = "" } = version !== null && "value" in version ? version.value : {};
  const details = { peer, clusterVersion: cluster, history: decodeClaim(claim) };
  const runsEtcd = view.configuredId === 0n;
  if (view.members.length === 0 || (view.leaderId === none && !runsEtcd))
    return yield { ...view, ...details, hasQuorum: false };
  yield { ...view, ...details, hasQuorum: null };
  // etcd too serves this request after a linearizable read.
  const hasQuorum = (await requestFromPeer(network, peer, { topic: "downgradeEnabled" })) !== null;
  const current = await fetchView(network, peer);
  yield current && { ...current, ...details, hasQuorum: hasQuorum && current.memberId === view.memberId };
}
