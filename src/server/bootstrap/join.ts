/**
 * Which member a process without data is to be. That of a new cluster follows from the options alone; one that joins is
 * told by the cluster, which must have been told of it before (`member add`).
 */
import type { Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import {
  parseVersion,
  compareMajorMinor,
  memberIdText,
  serverVersionText,
  type Member,
} from "../../state/membership/index.js";
import type { ClusterMembers, PeerAnswer, PeerNetwork, PeerQuestion, PeerTopic } from "../../peer/index.js";
import {
  BootstrapError,
  checkAdvertised,
  foundCluster,
  initialMembers,
  type NamedCluster,
  type NewMember,
} from "./bootstrap.js";
import { discoverCluster } from "./discovery.js";
import { StartupNames } from "./peer-url-match.js";
import { hasStarted, rejoin } from "../recovery/rejoin.js";
import { clusterFromDns } from "./srv.js";

interface Joining {
  readonly config: Config;
  readonly network: PeerNetwork;
  readonly logger: Logger;
  /** This member had data, and lost it. */
  readonly isRejoining?: boolean;
}

/** Throws BootstrapError when the options, or the cluster that is there, have no place for this member. */
export async function planMember({ config, network, logger, isRejoining = false }: Joining): Promise<NewMember> {
  const names = new StartupNames(logger);
  const named = await namedCluster(config, logger, names);
  const { members, self } = initialMembers(config, named);
  const others = members.filter((member) => member !== self);
  if (config.rejoinAfterLoss || isRejoining) {
    const cluster = await clusterOf(network, others);
    const again = cluster === null ? null : await rejoin(cluster, self, { config, logger, network });
    if (again !== null) return again;
    if (isRejoining) {
      throw new BootstrapError(
        "this member has lost its data and cannot reach a cluster to rejoin: start it again when its peers are running",
      );
    }
  }
  if (config.initialClusterState === "existing")
    return joinCluster(members, self, await running(network, others), names);
  await checkAdvertised(config, self, names);
  const there = others.length === 0 ? null : await clusterOf(network, others);
  const former = there?.members.find(({ id }) => id === self.id);
  if (former !== undefined && former.clientURLs.length > 0) throw new BootstrapError(alreadyBootstrapped(former));
  if (config.discoveryToken === "") return foundCluster(members, self);
  const discovered = await discoverCluster(config, { memberId: self.id, self: named.members, logger });
  const cluster = initialMembers(config, { members: discovered, token: named.token });
  return foundCluster(cluster.members, cluster.self);
}

/** Without its WAL the member could vote twice in one term. The message starts with etcd's. */
const alreadyBootstrapped = ({ id }: Member): string =>
  `member ${memberIdText(id)} has already been bootstrapped, but its data directory is empty. If --data-dir is wrong or ` +
  "its volume is not mounted, correct that. If the data is lost, start with --rejoin-after-loss, or run " +
  `"etcdctl member remove ${memberIdText(id)}" and "etcdctl member add", and start with ` +
  "--initial-cluster-state=existing (docs/recovery.md)";

/** With a discovery service, this member alone is known at first. */
async function namedCluster(config: Config, logger: Logger, names: StartupNames): Promise<NamedCluster> {
  const { discoverySrv, discoveryToken, initialAdvertisePeerUrls, initialCluster, initialClusterToken, name } = config;
  if (discoveryToken !== "") {
    if (config.initialClusterState === "existing")
      throw new BootstrapError("discovery URL should not be set when joining existing initial cluster");
    return { members: initialAdvertisePeerUrls.map(({ text }) => `${name}=${text}`).join(), token: discoveryToken };
  }
  const members = discoverySrv === "" ? initialCluster : await clusterFromDns({ config, logger, names });
  return { members, token: initialClusterToken };
}

export const ask = <T extends PeerTopic>(
  network: PeerNetwork,
  of: Member,
  question: PeerQuestion<T>,
): Promise<PeerAnswer<T>> => new Promise((resolve) => network.ask(of, question, resolve));

/** What the first of `others` that answers says of the cluster; null: nobody does. */
export async function clusterOf(network: PeerNetwork, others: readonly Member[]): Promise<ClusterMembers | null> {
  const answers = others.map(async (other) => {
    const answer = await ask(network, other, { topic: "members" });
    if (answer === null || "error" in answer || answer.value.members.length === 0) throw new Error("no response");
    return answer.value;
  });
  return Promise.any(answers).catch(() => null);
}

async function running(network: PeerNetwork, others: readonly Member[]): Promise<ClusterMembers> {
  const cluster = await clusterOf(network, others);
  if (cluster === null)
    throw new BootstrapError(
      "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs",
    );
  const versions = await Promise.all(others.map((other) => ask(network, other, { topic: "version" })));
  const own = parseVersion(serverVersionText)!;
  for (const answer of versions) {
    const version = answer !== null && "value" in answer ? parseVersion(answer.value.cluster) : undefined;
    if (version !== undefined && compareMajorMinor(version, own) > 0)
      throw new BootstrapError("incompatible with current running cluster");
  }
  return cluster;
}

/** The options must name the members that the cluster has, by their peer URLs; the cluster knows their IDs. */
async function joinCluster(
  named: readonly Member[],
  self: Member,
  { clusterId, members }: ClusterMembers,
  names: StartupNames,
): Promise<NewMember> {
  const there = members.map(({ id, peerURLs }) => `${memberIdText(id)}=${peerURLs.join(",")}`).join(" ");
  const refuse = (why: string): never => {
    throw new BootstrapError(`error validating peerURLs {${there}}: ${why}`);
  };
  if (named.length !== members.length) refuse("member count is unequal");
  let found: Member | null = null;
  for (const member of members) {
    const match = await names.find(named, member.peerURLs);
    if (match === self) found = member;
    else if (match === undefined) {
      const { id, peerURLs } = member;
      refuse(`PeerURLs: no match found for existing member (${memberIdText(id)}, [${peerURLs.join(" ")}])`);
    }
  }
  if (found === null) return refuse(`no member of the cluster has the PeerURLs of ${self.name}`);
  if (hasStarted(found)) throw new BootstrapError(alreadyBootstrapped(found));
  return { founders: [], joined: members, memberId: found.id, clusterId };
}
