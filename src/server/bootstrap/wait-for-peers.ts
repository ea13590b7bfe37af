/**
 * Implements --wait-for-peers, for members that are started with the same flags whether or not they have data, as in a
 * StatefulSet.
 *
 * A member without data cannot tell a first start from the loss of its volume. If it bootstrapped again, it could vote
 * twice in a term, and two such members would form a second cluster. It therefore bootstraps only when every other
 * founder confirms that it knows of no election, in which case no vote or entry can have been forgotten. Otherwise it
 * rejoins under a new ID, which takes a quorum. Until either is possible, it waits.
 *
 * Thread: main, at startup.
 */
import type { PeerNetwork } from "../../peer/index.js";
import type { Member } from "../../state/membership/index.js";
import type { JoinPorts } from "../recovery/ports.js";
import { replaceSelf } from "../recovery/rejoin.js";
import { BootstrapError, planFoundingMember, type NewMember } from "./bootstrap.js";
import { fetchClusterMembers, requestFromPeer } from "./peer-requests.js";

const retryMs = 250;
/** Additional delay after a failed request to rejoin, each of which the peers log. */
const rejoinRetryMs = 1000;
/** Interval at which an unchanged reason for waiting is logged again. */
const reminderMs = 30_000;

interface InitialCluster {
  readonly members: readonly Member[];
  readonly self: Member;
  /** False if the cluster is known to exist. */
  readonly mayBootstrap: boolean;
}

/** Returns the identity of this member, which has no data, once its peers have settled it. */
export async function waitForPeers(cluster: InitialCluster, ports: JoinPorts): Promise<NewMember> {
  const founding = planFoundingMember(cluster.members, cluster.self);
  if (cluster.mayBootstrap) ports.network.announceFounder(founding);
  for (let logged = { reason: "", atMs: 0 }; ; await ports.sleep(retryMs)) {
    const outcome = await attempt(cluster, founding, ports);
    if (typeof outcome !== "string") return outcome;
    if (outcome === logged.reason && ports.nowMs() - logged.atMs < reminderMs) continue;
    logged = { reason: outcome, atMs: ports.nowMs() };
    ports.logger.warn("this member has no data and is waiting for its peers", { reason: outcome });
  }
}

/** Returns the member's identity, or the reason why it has to wait. */
async function attempt(
  { members, self, mayBootstrap }: InitialCluster,
  founding: NewMember,
  ports: JoinPorts,
): Promise<NewMember | string> {
  const { network } = ports;
  const peers = members.filter((member) => member !== self);
  const states = await Promise.all(peers.map((peer) => stateOf(peer, founding.clusterId, network)));
  const inState = (state: PeerState): Member[] => peers.filter((_, i) => states[i] === state);

  const running = await fetchClusterMembers(network, inState("history"));
  if (running !== null) {
    // A request to a peer that is down, or has no data either, would only time out.
    const absent = new Set(peers.filter((_, i) => states[i] !== "history").flatMap(({ peerURLs }) => peerURLs));
    try {
      return await replaceSelf(running, self, ports, { absentUrls: absent });
    } catch (error) {
      if (!(error instanceof BootstrapError)) throw error;
      await ports.sleep(rejoinRetryMs);
      return error.message;
    }
  }
  if (!mayBootstrap) return "no peer with data responds, and this member may only join an existing cluster";
  if (states.every((state) => state === "founder")) return founding;
  const names = (list: readonly Member[]): string => list.map(({ name }) => name).join(", ");
  const mismatched = inState("mismatched");
  if (mismatched.length > 0)
    return `${names(mismatched)} would bootstrap a different cluster; compare --initial-cluster`;
  return `no response from ${names([...inState("silent"), ...inState("history")])}`;
}

type PeerState = "founder" | "mismatched" | "history" | "silent";

/** The member ID is compared too, because a stale DNS record may lead to another founder. */
async function stateOf(peer: Member, clusterId: bigint, network: PeerNetwork): Promise<PeerState> {
  const response = await requestFromPeer(network, peer, { topic: "founder" });
  if (response === null || "error" in response) return "silent";
  const { value } = response;
  if (value === null) return "history";
  return value.memberId === peer.id && value.clusterId === clusterId ? "founder" : "mismatched";
}
