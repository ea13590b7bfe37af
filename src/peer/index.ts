/**
 * Other members: the one door between a member and its network, and what passes through it.
 * Thread: main. Invariants: messages keep the order in which Raft made them; what waits for one peer is bounded.
 *
 *   const network: PeerNetwork = …;          // stands first: who joins asks others who it is
 *   network.ask(seed, { topic: "members" }, (answer) => …);
 *   const core = new MemberCore({ …, network }, state);
 *   network.attach(new PeerService(core, …)); // from now on others are heard
 *   core.begin();
 *   await network.close();                   // and no longer
 */
export { listenToPeers, PeerListenError } from "./listen.js";
export { NoNetwork } from "./no-network.js";
export type { PeerHandler, PeerNetwork, SnapshotBytes } from "./network.js";
export type {
  ClusterMembers,
  LeaseStatus,
  PeerRpcResponse,
  PeerRpcCallback,
  PeerHash,
  PeerRpcRequest,
  PeerTopic,
} from "./peer-rpc.js";
