/**
 * Communication with peers. `PeerNetwork` and `PeerHandler` are the only interface between a member and its network.
 * `HttpNetwork` implements it with etcd's rafthttp protocol.
 *
 * Thread: main.
 *
 * Invariants: messages are sent in the order in which Raft produced them, and the data queued for each peer is bounded.
 *
 *   const network: PeerNetwork = …;           // created first: a joining member queries peers for its identity
 *   network.sendRequest(seed, { topic: "members" }, (response) => …);
 *   const core = new MemberCore({ …, network }, state);
 *   network.attach(new PeerService(core, …)); // start handling messages from peers
 *   …
 *   await network.close();
 */
export { HttpNetwork } from "./http-network.js";
export { listenToPeers, PeerListenError } from "./listen.js";
export type { MaintenanceReport, StorageSize } from "./maintenance-report.js";
export { NoNetwork } from "./no-network.js";
export type { PeerGuard, PeerHandler, PeerNetwork, PeerReport, SnapshotBytes } from "./network.js";
export type {
  BidVerdict,
  LeaseStatus,
  MemberView,
  PeerRpcResponse,
  PeerRpcCallback,
  PeerHash,
  PeerHealth,
  PeerRpcRequest,
  ReadinessReport,
  PeerTopic,
} from "./peer-rpc.js";
export { ProposalFilter, ProposalSender } from "./numbered-proposals.js";
export { Route, type Path } from "./route.js";
export { TransferTimeouts } from "./transfer-timeouts.js";
