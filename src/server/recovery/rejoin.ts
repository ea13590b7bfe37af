/**
 * Implements --rejoin-after-loss. A member that has lost all or part of its WAL may have acknowledged entries that it
 * no longer has, so it must not vote again. It rejoins under a new ID: the old member is removed and a learner with the
 * same URLs is added, which requests its promotion once it has caught up. Thread: main, at startup.
 */
import type { Config } from "../../platform/config/index.js";
import { ErrTooManyLearners, ErrUnhealthy, ErrUserEmpty } from "../../proto/errors/index.js";
import { hasStarted, memberIdText, type Member } from "../../state/membership/index.js";
import type { ClusterMembers, PeerNetwork } from "../../peer/index.js";
import { clusterRpc } from "../../proto/index.js";
import { BootstrapError, type NewMember } from "../bootstrap/bootstrap.js";
import { fetchClusterMembers, requestFromPeer } from "../bootstrap/peer-requests.js";
import type { ApiClient, JoinPorts } from "./ports.js";

/** How long to retry on "unhealthy cluster". Members reject changes until they have been connected for five seconds. */
const unhealthyMsMax = 30_000;
const retryMs = 1000;

/** Returns the peer URLs in a form that can be compared. */
export const urlsOf = ({ peerURLs }: Pick<Member, "peerURLs">): string => peerURLs.toSorted().join();

const notAMember = ({ name, peerURLs }: Member): string =>
  `the cluster does not list this member; to add it, run "etcdctl member add ${name} --learner --peer-urls ${peerURLs.join()}"`;

interface Removal {
  /** Whether this process has asked for its old ID to be removed. */
  isRequested: boolean;
  /**
   * Whether to join as an unstarted member that an operator or an earlier attempt has added. A process that would do so
   * after a restart must not ask for that member's removal, which could take effect once it has joined.
   */
  readonly keepsUnstarted: boolean;
}

/**
 * Determines the identity under which `self`, whose data directory is empty, joins an existing cluster. Returns null if
 * it should instead take part in the cluster's initial bootstrap.
 */
export async function rejoin(cluster: ClusterMembers, self: Member, ports: JoinPorts): Promise<NewMember | null> {
  const { clusterId, members } = cluster;
  const peers = members.filter((member) => urlsOf(member) !== urlsOf(self) && hasStarted(member));
  if (peers.length === 0) return null;
  const previous = members.find((member) => urlsOf(member) === urlsOf(self));
  // An initial member that starts late, or a member that was added but has never started.
  if (previous !== undefined && !hasStarted(previous) && (await isStillUnstarted(previous, members, ports.network)))
    return previous.id === self.id ? null : { founders: [], joined: peers, memberId: previous.id, clusterId };
  return replaceSelf(cluster, self, ports, { keepsUnstarted: true });
}

/**
 * Checks one peer's statement that `entry` has never started, because that peer may be out of date. For a learner, only
 * peers that have completed a linearizable read count. A quorum may need a voter, so there every peer that responds does.
 */
async function isStillUnstarted(entry: Member, members: readonly Member[], network: PeerNetwork): Promise<boolean> {
  const membersAt = async (peer: Member): Promise<readonly Member[]> =>
    (await fetchClusterMembers(network, [peer], { isLinearizable: entry.isLearner }))?.members ?? [];
  const lists = await Promise.all(members.filter((member) => member !== entry).map(membersAt));
  const listed = lists.flat().filter((member) => urlsOf(member) === urlsOf(entry));
  if (listed.length === 0)
    throw new BootstrapError(
      `cannot join as member ${memberIdText(entry.id)}: the cluster may have no quorum, or has removed it`,
    );
  // Without a linearizable read, another ID may be that of the member's predecessor.
  return listed.every((member) => (member.id === entry.id ? !hasStarted(member) : !entry.isLearner));
}

/**
 * Asks the cluster to replace the member that has the URLs of `self` with a new learner, and returns that identity.
 * Throws `BootstrapError` if no voter can do so. Voters with a peer URL in `absentUrls` are not asked.
 */
export async function replaceSelf(
  { clusterId, members }: ClusterMembers,
  self: Member,
  ports: JoinPorts,
  { absentUrls = new Set<string>(), keepsUnstarted = false } = {},
): Promise<NewMember> {
  const { config, logger, network } = ports;
  const peers = members.filter((member) => urlsOf(member) !== urlsOf(self) && hasStarted(member));
  const previous = members.find((member) => urlsOf(member) === urlsOf(self));
  const failures: string[] = [];
  const removal: Removal = { isRequested: false, keepsUnstarted };
  const voters = peers.filter(({ isLearner, peerURLs }) => !isLearner && !peerURLs.some((url) => absentUrls.has(url)));
  for (const { other, url } of voters.flatMap((each) => each.clientURLs.map((one) => ({ other: each, url: one })))) {
    const client = ports.connect({ member: other, url });
    try {
      const memberId = await retryWhileUnhealthy(ports, async () => {
        const kept = keepsUnstarted ? await unstartedLearnerId(network, other, self) : null;
        const id = kept ?? (await replaceAsMember(network, other, self, removal));
        if (id !== null) return id;
        // With authentication, the client API could not tell this.
        if (previous === undefined && config.waitForPeers) throw new Error(notAMember(self));
        return replaceAsClient(client, self, config, removal);
      });
      const ids = {
        "former-member-id": previous && memberIdText(previous.id),
        "local-member-id": memberIdText(memberId),
      };
      logger.warn("rejoining the cluster as a learner with a new member ID", ids);
      return { founders: [], joined: peers, memberId, clusterId };
    } catch (error) {
      failures.push(describeFailure(url, error as Error));
    } finally {
      client.close();
    }
  }
  const reasons = failures.join("; ") || "no started voter responds";
  const hint = previous === undefined && failures.length > 0 ? "" : "the cluster may have no quorum: ";
  const isAdded = previous?.name === "" && !config.waitForPeers;
  const advice = isAdded ? ". If you have added this member again, move its old data away, and start it" : "";
  throw new BootstrapError(`cannot rejoin as a new member: ${hint}${reasons}${advice}`);
}

/** Returns the ID of the learner that `peer` lists with the URLs of `self`, if there is one and it has never started. */
async function unstartedLearnerId(network: PeerNetwork, peer: Member, self: Member): Promise<bigint | null> {
  const members = (await fetchClusterMembers(network, [peer]))?.members ?? [];
  const entry = members.find((member) => urlsOf(member) === urlsOf(self) && member.isLearner && !hasStarted(member));
  return entry !== undefined && (await isStillUnstarted(entry, members, network)) ? entry.id : null;
}

function describeFailure(url: string, error: Error): string {
  // A voter without a quorum does not respond over the peer protocol, so the request falls back to the client API.
  if (error instanceof ErrUserEmpty)
    return `${url}: no response over the peer protocol, and the client API requires authentication`;
  return error.message.startsWith(`${url}: `) ? error.message : `${url}: ${error.message}`;
}

/**
 * Retries `change` while the cluster reports that it is unhealthy, as it does for a while after a member has exited.
 */
async function retryWhileUnhealthy<T>({ nowMs, sleep }: JoinPorts, change: () => Promise<T>): Promise<T> {
  const untilMs = nowMs() + unhealthyMsMax;
  for (;;) {
    try {
      return await change();
    } catch (error) {
      if (!(error instanceof ErrUnhealthy) || nowMs() > untilMs) throw error;
      await sleep(retryMs);
    }
  }
}

/**
 * Requests the replacement over the peer protocol and returns the new member ID. Returns null if `peer` runs etcd,
 * which accepts membership changes only from clients.
 */
async function replaceAsMember(
  network: PeerNetwork,
  peer: Member,
  { peerURLs }: Member,
  { keepsUnstarted }: Removal,
): Promise<bigint | null> {
  const response = await requestFromPeer(network, peer, { topic: "replaceMember", peerURLs, keepsUnstarted });
  if (response === null) return null;
  if ("error" in response) throw response.error;
  return response.value;
}

/**
 * Replaces the member through the client API and returns the new ID. With authentication enabled, this is rejected
 * unless the client certificate names an administrator.
 */
async function replaceAsClient(client: ApiClient, self: Member, config: Config, removal: Removal): Promise<bigint> {
  // The peer that first listed the members may have been out of date.
  const { members } = await client.invoke(clusterRpc.MemberList, { linearizable: true });
  const previous = members.find((each) => urlsOf(each) === urlsOf(self));
  if (removal.keepsUnstarted && previous !== undefined && !hasStarted(previous)) {
    if (previous.isLearner) return previous.ID;
    throw new Error(`this member has just been added as ${memberIdText(previous.ID)}; start it again`);
  }
  // An unattended member must not undo its removal by an operator.
  if (previous === undefined && config.waitForPeers && !removal.isRequested) throw new Error(notAMember(self));
  // etcd would accept the removal, and then reject the addition.
  if (members.filter((each) => each.isLearner && each !== previous).length >= config.maxLearners)
    throw new ErrTooManyLearners();
  if (previous !== undefined) {
    removal.isRequested = true;
    await client.invoke(clusterRpc.MemberRemove, { ID: previous.ID });
  }
  const { member } = await client.invoke(clusterRpc.MemberAdd, { peerURLs: self.peerURLs, isLearner: true });
  if (member === undefined) throw new Error("MemberAdd response has no member");
  return member.ID;
}
