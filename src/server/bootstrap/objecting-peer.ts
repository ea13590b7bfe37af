/**
 * Asks the peers whether they expect a new member in place of the one whose data is here. Thread: main, at startup.
 */
import type { ClusterMembers } from "../../peer/index.js";
import { hasStarted, type Member } from "../../state/membership/index.js";
import type { JoinPorts } from "../recovery/ports.js";
import { urlsOf } from "../recovery/rejoin.js";
import { fetchClusterMembers } from "./peer-requests.js";

/** A request takes a round trip each for TCP, TLS and HTTP. Operators set the heartbeat interval to cover one. */
const roundTripsPerRequest = 3;

interface KnownMembership {
  readonly clusterId: bigint;
  /** This member, as its data describes it. */
  readonly own: Member;
  readonly members: readonly Member[];
  readonly removed: ReadonlySet<bigint>;
}

/**
 * Returns one of `peers` that objects to this member, or null. A peer objects if it lists another member, which has
 * never started, at this member's URL. A peer that the data does not list also objects if it belongs to another cluster
 * that includes that URL and has a quorum.
 *
 * The cluster may need this member for its quorum. Once the peers that know it can form a quorum with it, the others
 * therefore get only the time that a reachable peer needs. If one objects after that, it is passed to `onLateObjection`.
 */
export async function findObjectingPeer(
  { config, network, sleep }: Pick<JoinPorts, "config" | "network" | "sleep">,
  peers: readonly Member[],
  { clusterId, own, members, removed }: KnownMembership,
  onLateObjection: (peer: Member) => void,
): Promise<Member | null> {
  const voters = members.filter(({ isLearner }) => !isLearner).map(urlsOf);
  const knownUrls = new Set(members.map(urlsOf));
  const isKnown = (peer: Member): boolean => knownUrls.has(urlsOf(peer));
  // Data that lacks a configured peer may be of an earlier, smaller cluster, whose quorum proves nothing.
  const knowsAllPeers = peers.every(isKnown);
  const listedBy = (cluster: ClusterMembers | null): Member | undefined =>
    cluster?.members.find((member) => urlsOf(member) === urlsOf(own));
  const agreeing = new Set<string>();
  return new Promise((resolve, reject) => {
    let onObjection: (peer: Member) => void = resolve;
    const stopWaiting = (): void => {
      onObjection = onLateObjection;
      resolve(null);
    };
    const agree = (member: Member): void => {
      agreeing.add(urlsOf(member));
      if (knowsAllPeers && voters.filter((urls) => agreeing.has(urls)).length > voters.length / 2)
        void sleep(roundTripsPerRequest * config.heartbeatInterval).then(stopWaiting);
    };
    const ask = async (peer: Member): Promise<void> => {
      const cluster = await fetchClusterMembers(network, [peer]);
      const listed = listedBy(cluster);
      if (listed === undefined) return;
      if (listed.id !== own.id && !hasStarted(listed) && !removed.has(listed.id)) onObjection(peer);
      else if (!isKnown(peer) && cluster?.clusterId !== clusterId) {
        // Member IDs derive from URLs, so they can match by chance. Without a quorum, the peer may be the leftover.
        const current = await fetchClusterMembers(network, [peer], { isLinearizable: true });
        if (listedBy(current) !== undefined) onObjection(peer);
      } else if (listed.id === own.id) agree(peer);
    };
    agree(own);
    Promise.all(peers.map(ask)).then(stopWaiting, reject);
  });
}
