/**
 * Determines the identity of a member that starts without data. In a new cluster the identity follows from the
 * configuration alone. A member that joins an existing cluster gets it from that cluster, to which it must have been
 * added first (`member add`).
 */
import { isDeepStrictEqual } from "node:util";
import type { Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import {
  parseVersion,
  compareMajorMinor,
  hasStarted,
  memberIdText,
  serverVersionText,
  type Member,
} from "../../state/membership/index.js";
import type { ClusterMembers, PeerNetwork } from "../../peer/index.js";
import {
  BootstrapError,
  checkAdvertised,
  planFoundingMember,
  initialMembers,
  type ClusterSpec,
  type NewMember,
} from "./bootstrap.js";
import { discoverCluster } from "./discovery.js";
import { fetchClusterMembers, refreshClusterMembers, requestFromPeer, type ListedMembers } from "./peer-requests.js";
import { StartupResolver } from "./peer-url-match.js";
import type { JoinPorts } from "../recovery/ports.js";
import { rejoin, replaceSelf, urlsOf } from "../recovery/rejoin.js";
import { clusterFromDns } from "./srv.js";
import { waitForPeers } from "./wait-for-peers.js";

/**
 * Decides which member of which cluster this process becomes. Throws `BootstrapError` if the configuration or the
 * running cluster does not include this member. `isRejoining` says that the member has had data, and lost it.
 */
export async function planMember(
  ports: JoinPorts,
  { isRejoining }: { readonly isRejoining: boolean },
): Promise<NewMember> {
  const { config, network, logger } = ports;
  const names = new StartupResolver(logger, ports.resolveHost);
  const spec = await resolveClusterSpec(config, logger, names);
  const { members, self } = initialMembers(config, spec);
  const peers = members.filter((member) => member !== self);
  if (config.waitForPeers) {
    const mayBootstrap = config.initialClusterState === "new" && config.expectedHistory === "" && !isRejoining;
    // A mistake in the URLs would otherwise show only once every peer is running.
    if (mayBootstrap) await checkAdvertised(config, self, names);
    return waitForPeers({ members, self, mayBootstrap }, ports);
  }
  if (config.rejoinAfterLoss || isRejoining) {
    const cluster = await fetchClusterMembers(network, peers);
    // A member can vote and acknowledge entries before the cluster lists it as started, so no listed ID is safe then.
    if (cluster !== null && isRejoining) return replaceSelf(cluster, self, ports);
    const rejoined =
      cluster === null ? null : await rejoin(await refreshIfUnlisted(cluster, self, network), self, ports);
    if (rejoined !== null) return rejoined;
    if (isRejoining) {
      throw new BootstrapError(
        "this member has lost its data and cannot reach a cluster to rejoin: start it again when its peers are running. " +
          "If it is the last member, see docs/recovery.md",
      );
    }
  }
  if (config.initialClusterState === "existing") return joinCluster(members, self, network, names);
  await checkAdvertised(config, self, names);
  const runningCluster = peers.length === 0 ? null : await fetchClusterMembers(network, peers);
  const existing = runningCluster?.members.find(({ id }) => id === self.id);
  if (existing !== undefined && existing.clientURLs.length > 0) throw new BootstrapError(alreadyBootstrapped(existing));
  if (config.discoveryToken === "") return planFoundingMember(members, self);
  const discovered = await discoverCluster(config, { memberId: self.id, self: spec.members, logger });
  const cluster = initialMembers(config, { members: discovered, token: spec.token });
  return planFoundingMember(cluster.members, cluster.self);
}

/** Returns `cluster` if it lists `self`, and otherwise a later list. A member that was just added keeps its ID. */
async function refreshIfUnlisted(cluster: ListedMembers, self: Member, network: PeerNetwork): Promise<ClusterMembers> {
  if (cluster.members.some((member) => urlsOf(member) === urlsOf(self))) return cluster;
  return refreshClusterMembers(network, cluster.members, cluster);
}

/**
 * Returns the error message for a member that has started before but has no data. Without its WAL, the member could
 * vote twice in one term. The message begins with etcd's text.
 */
const alreadyBootstrapped = ({ id }: Member): string =>
  `member ${memberIdText(id)} has already been bootstrapped, but its data directory is empty. If --data-dir is wrong or ` +
  "its volume is not mounted, correct that. If the data is lost, start with --rejoin-after-loss, or run " +
  `"etcdctl member remove ${memberIdText(id)}" and "etcdctl member add", and start with ` +
  "--initial-cluster-state=existing (docs/operation.md)";

/**
 * Returns the initial cluster according to flags or DNS. With a discovery service, it contains only this member at
 * first.
 */
async function resolveClusterSpec(config: Config, logger: Logger, names: StartupResolver): Promise<ClusterSpec> {
  const { discoverySrv, discoveryToken, initialAdvertisePeerUrls, initialCluster, initialClusterToken, name } = config;
  if (discoveryToken !== "") {
    if (config.initialClusterState === "existing")
      throw new BootstrapError("discovery URL should not be set when joining existing initial cluster");
    return { members: initialAdvertisePeerUrls.map(({ text }) => `${name}=${text}`).join(), token: discoveryToken };
  }
  const members = discoverySrv === "" ? initialCluster : await clusterFromDns({ config, logger, names });
  return { members, token: initialClusterToken };
}

async function fetchCompatibleCluster(network: PeerNetwork, peers: readonly Member[]): Promise<ListedMembers> {
  const cluster = await fetchClusterMembers(network, peers);
  if (cluster === null)
    throw new BootstrapError(
      "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs",
    );
  const versions = await Promise.all(peers.map((peer) => requestFromPeer(network, peer, { topic: "version" })));
  const own = parseVersion(serverVersionText)!;
  for (const response of versions) {
    const version = response !== null && "value" in response ? parseVersion(response.value.cluster) : undefined;
    if (version !== undefined && compareMajorMinor(version, own) > 0)
      throw new BootstrapError("incompatible with current running cluster");
  }
  return cluster;
}

/**
 * Joins an existing cluster. The first peer to respond may not have applied this member's addition yet, so a mismatch
 * is checked against a second list.
 */
async function joinCluster(
  configured: readonly Member[],
  self: Member,
  network: PeerNetwork,
  names: StartupResolver,
): Promise<NewMember> {
  const peers = configured.filter((member) => member !== self);
  const cluster = await fetchCompatibleCluster(network, peers);
  try {
    return await matchMembers(configured, self, cluster, names);
  } catch (error) {
    if (!(error instanceof BootstrapError)) throw error;
    const current = await refreshClusterMembers(network, peers, cluster);
    if (isDeepStrictEqual(current.members, cluster.members)) throw error;
    const joining = await matchMembers(configured, self, current, names);
    // A peer that has just restarted may list an earlier state.
    if (cluster.members.some((member) => member.id === joining.memberId && hasStarted(member))) throw error;
    return joining;
  }
}

/** Returns the identity of `self`. The configuration must list exactly the cluster's members, matched by peer URLs. */
async function matchMembers(
  configured: readonly Member[],
  self: Member,
  { clusterId, members }: ClusterMembers,
  names: StartupResolver,
): Promise<NewMember> {
  const membersText = members.map(({ id, peerURLs }) => `${memberIdText(id)}=${peerURLs.join(",")}`).join(" ");
  const reject = (reason: string): never => {
    throw new BootstrapError(`error validating peerURLs {${membersText}}: ${reason}`);
  };
  if (configured.length !== members.length) reject("member count is unequal");
  let found: Member | null = null;
  for (const member of members) {
    const match = await names.find(configured, member.peerURLs);
    if (match === self) found = member;
    else if (match === undefined) {
      const { id, peerURLs } = member;
      reject(`PeerURLs: no match found for existing member (${memberIdText(id)}, [${peerURLs.join(" ")}])`);
    }
  }
  if (found === null) return reject(`no member of the cluster has the PeerURLs of ${self.name}`);
  if (hasStarted(found)) throw new BootstrapError(alreadyBootstrapped(found));
  return { founders: [], joined: members, memberId: found.id, clusterId };
}
