/**
 * Decides who a process is: whether it founds a cluster, resumes, joins, rejoins, waits or refuses to start.
 * docs/member-start.md has the same decision as a table. Pure.
 *
 * A member ID stands for its votes and its Raft log, so a process that has lost either must not act under that ID. Silence
 * permits only what can be taken back: a founder may run while a peer is silent, but does not listen to that peer.
 */
import { shellWord } from "../../platform/base/index.js";
import {
  compareMajorMinor,
  hasStarted,
  memberIdText,
  parseVersion,
  quorumOf,
  serverVersionText,
  urlsOf,
  type Member,
} from "../../state/membership/index.js";
import { planFoundingMember, type NewMember } from "./bootstrap.js";
import {
  advertisedBy,
  configuredIdOf,
  entryIn,
  hasData,
  hasExpectedHistory,
  isSameCluster,
  mayBeReplaced,
  mayFound,
  peersToAsk,
  strangersOf,
  viewsOf,
  type MemberData,
  type PeerView,
  type StartFacts,
} from "./start-facts.js";

export type Verdict =
  /** Become this member. Any data in the directory is replaced. */
  | { readonly kind: "found" | "join"; readonly member: NewMember }
  /** Run on the data in the directory. With "force", as the only member. */
  | { readonly kind: "resume" | "force" }
  /** Ask `peer` to replace `former` with a new member. */
  | { readonly kind: "rejoin"; readonly former: Member; readonly peer: Member }
  /** The reason is empty while responses are outstanding. */
  | { readonly kind: "wait" | "refuse"; readonly reason: string };

/** A request takes a round trip each for TCP, TLS and HTTP. Operators set the heartbeat interval to cover one. */
const graceHeartbeats = 3;
/** Time that a cluster gets to elect a leader, to notice that this member is down, and to replace it. */
const rejoinMsMax = 20_000;

const outstanding: Verdict = { kind: "wait", reason: "" };
const resume: Verdict = { kind: "resume" };
const refuse = (reason: string): Verdict => ({ kind: "refuse", reason });
const keep = (reason: string): Verdict => refuse(`${reason}. The data was kept; see docs/member-start.md`);

export function decideStart(facts: StartFacts): Verdict {
  const { config, directory, phase } = facts;
  if (!hasData(directory)) return withoutData(facts, directory.kind === "lost" ? directory.memberId : null);
  const misfit = config.checkMembership && phase === "starting" ? misfitOf(facts, directory) : null;
  if (misfit !== null) return keep(misfit);
  const forced = config.forceNewCluster && phase === "starting" ? force(facts, directory) : null;
  if (forced !== null) return forced;
  if (directory.kind !== "blank" && mayBeReplaced(facts, directory)) return withoutData(facts, directory.memberId);
  const objection = objectionTo(facts, directory);
  if (objection !== null) return keep(objection);
  if (directory.kind !== "intact" && phase !== "led") return withNewData(facts, directory);
  if (phase !== "starting") return resume;
  const strangers = strangersOf(facts, directory).map((peer) => facts.responses.get(urlsOf(peer)));
  if (strangers.some((view) => view && yieldsTo(facts, view))) return outstanding;
  // The cluster may need this member for its quorum. A peer that objects later stops it.
  const isPatient = isInGrace(facts) || (config.checkMembership && strangers.length > 0);
  return isPatient && !hasHeardAll(facts) ? outstanding : resume;
}

/** Returns whether to accept Raft messages from member `id`, given the verdict "resume". */
export function mayListenTo(facts: StartFacts, id: bigint): boolean {
  const { directory, phase, responses } = facts;
  if (phase === "led" || !hasData(directory) || directory.kind === "intact") return true;
  const views = viewsOf(facts).filter(({ clusterId }) => clusterId === directory.clusterId);
  const known = [...directory.members, ...views.flatMap(({ members }) => members)];
  // A member that has joined but received nothing may know no peer to ask.
  if ((known.length === 0 && facts.configured.length === 1) || views.some(({ memberId }) => memberId === id))
    return true;
  // A follower speaks for a leader that this member cannot reach.
  const isSilent = known.some((member) => member.id === id && responses.get(urlsOf(member)) === null);
  return isSilent && views.some(({ leaderId }) => leaderId === id);
}

const isInGrace = ({ config, elapsedMs }: StartFacts): boolean =>
  elapsedMs < graceHeartbeats * config.heartbeatInterval;

/**
 * Returns whether to wait for a peer that is about to serve another cluster, in order to find it serving. A peer that
 * runs Raft goes first, and otherwise the lower URL does. That one waits briefly too, because the peer may have asked
 * before this process listened.
 */
function yieldsTo(facts: StartFacts, { peer, members, clusterId, configuredId, hasQuorum }: PeerView): boolean {
  // `objectionTo` can check a peer that serves only if it knows who responds at the URLs of this process.
  const isChecked = hasQuorum === true && facts.responses.has(urlsOf(facts.self));
  if (configuredId !== configuredIdOf(facts) || clusterId === configuredId || isChecked) return false;
  const goesFirst = members.length > 0 || urlsOf(peer) < urlsOf(facts.self);
  return goesFirst ? facts.elapsedMs < facts.config.electionTimeout : isInGrace(facts);
}

/** Returns whether every peer has responded or has timed out, including in its attempt to reach a quorum. */
const hasHeardAll = (facts: StartFacts): boolean =>
  peersToAsk(facts).every((peer) => {
    const response = facts.responses.get(urlsOf(peer));
    return response !== undefined && response?.hasQuorum !== null;
  });

/** Returns whether the peers have had their chance to object to a new member. */
const hasHeardEnough = (facts: StartFacts): boolean =>
  peersToAsk(facts).every((peer) => facts.responses.has(urlsOf(peer))) ||
  (viewsOf(facts).length > 0 && !isInGrace(facts));

/** Returns the verdict for a process that cannot start now. A peer's word may be out of date until a quorum confirms it. */
function blocked(facts: StartFacts, reason: string): Verdict {
  const { config, elapsedMs } = facts;
  const [newest] = viewsOf(facts);
  if (newest?.hasQuorum !== true && !hasHeardAll(facts)) return outstanding;
  const isPatient = config.waitForPeers || (config.rejoinAfterLoss && newest !== undefined && elapsedMs < rejoinMsMax);
  return { kind: isPatient ? "wait" : "refuse", reason };
}

/** Decides for a process that must obtain an ID. It has lost the data of member `formerId`, if that is not null. */
function withoutData(facts: StartFacts, formerId: bigint | null): Verdict {
  const { config, directory } = facts;
  if (!hasHeardEnough(facts)) return outstanding;
  const views = viewsOf(facts).filter(({ isFounding }) => !(config.waitForPeers && isFounding));
  const isFounder = mayFound(facts) && formerId === null;
  const isOurs = (view: PeerView): boolean => !isFounder || view.clusterId === configuredIdOf(facts);
  const chosen = views.find((view) => entryIn(view, facts) !== undefined) ?? views.find(isOurs);
  const cluster = chosen === undefined ? [] : views.filter((view) => isSameCluster(chosen, view));
  const hasLost = directory.kind === "empty" ? directory.isRejoining : directory.kind !== "blank";
  if (config.rejoinAfterLoss || hasLost) {
    if (cluster.length > 0) return joinOrRejoin(facts, cluster, formerId);
    if (config.waitForPeers) return foundTogether(facts, isFounder);
    if (hasLost || formerId !== null) return blocked(facts, cannotReach);
  }
  if (isFounder) return found(facts);
  if (cluster.length === 0) return blocked(facts, cannotFetch);
  const [view] = cluster as [PeerView];
  const entry = entryIn(view, facts);
  const mismatch =
    mismatchOf(facts, view) ?? (entry ? null : `no member of the cluster has the PeerURLs of ${config.name}`);
  const members = view.members.map(({ id, peerURLs }) => `${memberIdText(id)}=${peerURLs.join()}`).join(" ");
  if (mismatch !== null) return blocked(facts, `error validating peerURLs {${members}}: ${mismatch}`);
  return hasRun(cluster, entry!.id)
    ? blocked(facts, alreadyBootstrapped(facts, entry!.id, view))
    : join(cluster, entry!);
}

const hasRun = (views: readonly PeerView[], id: bigint): boolean => views.some(({ usedIds }) => usedIds.includes(id));

/** As in etcd, a member that joins must be configured with exactly the members of the cluster. */
function mismatchOf({ configured }: StartFacts, { members, aliases }: PeerView): string | null {
  if (configured.length !== members.length) return "member count is unequal";
  const unknown = members.find((member) => !aliases.has(urlsOf(member)));
  if (unknown === undefined) return null;
  return `PeerURLs: no match found for existing member (${memberIdText(unknown.id)}, [${unknown.peerURLs.join(" ")}])`;
}

function join(cluster: readonly PeerView[], { id }: Member): Verdict {
  const isNewer = ({ clusterVersion }: PeerView): boolean => {
    const version = parseVersion(clusterVersion);
    return version !== undefined && compareMajorMinor(version, parseVersion(serverVersionText)!) > 0;
  };
  if (cluster.some(isNewer)) return refuse("incompatible with current running cluster");
  const { clusterId, members } = cluster[0]!;
  return { kind: "join", member: { founders: [], joined: members, memberId: id, clusterId } };
}

function found(facts: StartFacts): Verdict {
  const { configured, self } = facts;
  const member = planFoundingMember(configured, self);
  const isOurs = (view: PeerView) =>
    view.clusterId === member.clusterId || view.members.some(({ id }) => id === self.id);
  const witness = viewsOf(facts).find((view) => isOurs(view) && hasRun([view], self.id));
  if (witness !== undefined) return blocked(facts, alreadyBootstrapped(facts, self.id, witness));
  return waitForRival(facts, member.clusterId) ?? { kind: "found", member };
}

/** Keeps a founder from creating a cluster next to one that serves the same clients. */
function waitForRival(facts: StartFacts, clusterId: bigint): Verdict | null {
  for (const view of viewsOf(facts).filter((each) => each.clusterId !== clusterId)) {
    const { peer, members, configuredId, hasQuorum } = view;
    const isListing = entryIn(view, facts) !== undefined;
    const isNamesake = members.some(({ id, name }) => id === peer.id && name === peer.name);
    if (configuredId === clusterId || (isListing ? hasQuorum === true : isNamesake)) {
      const remedy = "add this member to it and set --initial-cluster-state=existing, or stop that peer";
      return { kind: "wait", reason: `${urlsOf(peer)} already belongs to another cluster: ${remedy}` };
    }
    if (isListing && hasQuorum === null) return outstanding;
  }
  return null;
}

/** Implements --wait-for-peers: if no founder has seen an election, no vote or entry can have been forgotten. */
function foundTogether(facts: StartFacts, isFounder: boolean): Verdict {
  const { configured, self, responses } = facts;
  if (!isFounder)
    return blocked(facts, "no peer with data responds, and this member may only join an existing cluster");
  const names = (peers: readonly Member[]): string => peers.map(({ name }) => name).join(", ");
  const peers = configured.filter((peer) => peer !== self);
  const silent = peers.filter((peer) => responses.get(urlsOf(peer))?.isFounding !== true);
  // The member ID is compared too, because a stale DNS record may lead to another founder.
  const differs = ({ peer, memberId, clusterId }: PeerView) =>
    memberId !== peer.id || clusterId !== configuredIdOf(facts);
  const mismatched = peers.filter((peer) => !silent.includes(peer) && differs(responses.get(urlsOf(peer))!));
  if (mismatched.length > 0)
    return blocked(facts, `${names(mismatched)} would bootstrap a different cluster; compare --initial-cluster`);
  if (silent.length === 0) return found(facts);
  return waitForRival(facts, configuredIdOf(facts)) ?? blocked(facts, `no response from ${names(silent)}`);
}

/** Any two quorums of an even number of voters share two, so one may have forgotten what it did. */
const isEvenVoter = (entry: Member, { members }: PeerView): boolean =>
  !entry.isLearner && members.filter(({ isLearner }) => !isLearner).length % 2 === 0;

/** Implements --rejoin-after-loss. The process takes only a place that the cluster has at its URLs. */
function joinOrRejoin(facts: StartFacts, cluster: readonly PeerView[], formerId: bigint | null): Verdict {
  const { config, self, directory, rejoin } = facts;
  const view = cluster[0]!;
  const entry = entryIn(view, facts);
  if (entry === undefined) return blocked(facts, notAMember(self));
  const hasOldData = directory.kind !== "empty" && directory.kind !== "blank";
  // Only a founder has a name before it starts. It may have voted in an election that left no record at these peers.
  const mayHaveRun = entry.name !== "" && (config.waitForPeers || hasOldData);
  if (entry.id !== formerId && !mayHaveRun && !hasRun(cluster, entry.id)) {
    if (entry.id === self.id && mayFound(facts) && view.clusterId === configuredIdOf(facts)) return found(facts);
    // Old data may be the last copy until a quorum has confirmed its successor.
    const needsQuorum = hasOldData || (config.waitForPeers && !isEvenVoter(entry, view));
    return needsQuorum && view.hasQuorum !== true ? blocked(facts, noQuorum) : join(cluster, entry);
  }
  const occupant = viewsOf(facts).find(({ peer }) => urlsOf(peer) === urlsOf(self));
  if (occupant !== undefined)
    return blocked(facts, `member ${memberIdText(occupant.memberId)} is running at the peer URL of this process`);
  const voterOf = ({ memberId }: PeerView) => view.members.find(({ id, isLearner }) => id === memberId && !isLearner);
  const voters = cluster.filter((each) => each.hasQuorum === true && voterOf(each) !== undefined);
  // The leader is the most likely to know whether the former member still runs.
  const asked = voters.find(({ memberId, leaderId }) => memberId === leaderId) ?? voters[0];
  if (asked === undefined) return blocked(facts, noQuorum);
  if (rejoin?.formerId === entry.id) {
    if (rejoin.error === null) return outstanding;
    const verdict = blocked(facts, `cannot rejoin as a new member: ${rejoin.error}`);
    if (verdict.kind === "refuse") return verdict;
  }
  return facts.responses.has(urlsOf(self)) ? { kind: "rejoin", former: entry, peer: voterOf(asked)! } : outstanding;
}

/** Decides for data that an earlier process with the same ID may have had too, and has continued. */
function withNewData(facts: StartFacts, data: MemberData): Verdict {
  const { kind, memberId, clusterId } = data;
  const witness = viewsOf(facts).find((view) => view.clusterId === clusterId && hasRun([view], memberId));
  if (mayBeReplaced(facts, data)) {
    const verdict = withoutData(facts, witness === undefined ? null : memberId);
    if (verdict.kind === "join" && verdict.member.memberId !== memberId) return verdict;
    if (witness !== undefined)
      return facts.config.rejoinAfterLoss ? verdict : blocked(facts, alreadyBootstrapped(facts, memberId, witness));
    if (!hasHeardEnough(facts)) return outstanding;
  }
  if (witness !== undefined)
    return refuse(
      kind === "blank" ? alreadyBootstrapped(facts, memberId, witness) : restoredTooEarly(memberId, witness),
    );
  const isFounder = kind === "blank" && data.members.some(({ id }) => id === memberId);
  return (isFounder ? waitForRival(facts, clusterId) : null) ?? resume;
}

/**
 * Refuses to evict a majority that is running. The peers never see a copy, so that may always be forced. Returns null if
 * the flag is left over from an earlier start.
 */
function force(facts: StartFacts, data: MemberData): Verdict | null {
  const urls = urlsOf(data.members.find(({ id }) => id === data.memberId) ?? facts.self);
  const response = facts.responses.get(urls);
  if (response === undefined && peersToAsk(facts).some((peer) => urlsOf(peer) === urls)) return outstanding;
  // This process responds without a member list.
  if (response && response.members.length > 0) return { kind: "force" };
  if (data.wasForced) return null;
  if (!response && advertisedBy(facts.config) !== urls) return { kind: "force" };
  const views = viewsOf(facts).filter((view) => isSameCluster(data, view) && !data.removed.has(view.memberId));
  const voters = views[0]?.members.filter(({ isLearner }) => !isLearner) ?? [];
  // The majority may be electing a successor to this member.
  const running = voters.filter(({ id }) => views.some(({ memberId }) => memberId === id));
  if (views[0]?.hasQuorum === true || running.length >= quorumOf(voters.length))
    return keep(
      "--force-new-cluster is set, but a majority of the cluster is running. Remove the flag, or stop those members",
    );
  return hasHeardAll(facts) ? { kind: "force" } : outstanding;
}

/** Returns why a member with data must not run, given what its peers have said, or null. */
function objectionTo(facts: StartFacts, data: MemberData): string | null {
  const { config, self, phase, responses } = facts;
  const own = data.members.find(({ id }) => id === data.memberId);
  const strangers = new Set(strangersOf(facts, data).map(urlsOf));
  const isChecked = config.checkMembership && phase !== "led" && !hasExpectedHistory(facts, data);
  for (const view of own === undefined ? [] : viewsOf(facts)) {
    const { peer, clusterId, configuredId, hasQuorum } = view;
    const entry = entryIn(view, facts);
    const isAwaited = entry !== undefined && entry.id !== own!.id && !hasStarted(entry) && !data.removed.has(entry.id);
    if (isChecked && isAwaited)
      return `the data belongs to an earlier member: the cluster of ${peer.name} expects a new one at ${urlsOf(self)}`;
    const isRival = entry !== undefined || [clusterId, configuredId].includes(configuredIdOf(facts));
    if (!strangers.has(urlsOf(peer)) || hasQuorum !== true || !isRival || !isForeign(data, view)) continue;
    // This process is a copy if its URLs lead to a member of that cluster, or it has moved to other URLs.
    const response = responses.get(urlsOf(self));
    const isCopy = response
      ? response.members.some(({ id }) => id === view.memberId)
      : advertisedBy(config) !== urlsOf(self);
    if (response !== undefined && !isCopy)
      return `the data belongs to an earlier member: ${urlsOf(peer)} serves another cluster under the same --initial-cluster`;
  }
  return null;
}

/** Returns whether a peer that has a quorum, and that the data does not list, is certain to be of another cluster. */
function isForeign(data: MemberData, view: PeerView): boolean {
  if (!isSameCluster(data, view)) return true;
  if (!view.members.some(({ id }) => id === view.memberId)) return false;
  const isUnknown = ({ id }: Member): boolean => !data.members.some((member) => member.id === id);
  // Any other member may just have missed the additions while it was down.
  const isSoleVoter = data.members.every(({ id, isLearner }) => isLearner !== (id === data.memberId));
  return data.removed.has(view.memberId) || (isSoleVoter && view.members.some((m) => !m.isLearner && isUnknown(m)));
}

/** Implements the part of --check-membership and --expected-history that needs no peer. */
function misfitOf(facts: StartFacts, data: MemberData): string | null {
  const { config, configured, self } = facts;
  const { members, history, vacancies = 0 } = data;
  const own = members.find(({ id }) => id === data.memberId);
  // A learner that is still catching up, and a removed member, know only their peers.
  const [stored, allowed] = own === undefined ? [members, configured] : [[own], [self]];
  if (stored.length > 0 && !stored.some((member) => allowed.map(urlsOf).includes(urlsOf(member))))
    return `the data belongs to the cluster at ${stored.map(urlsOf).join()}, but this member's peer URL is ${urlsOf(self)}`;
  if (config.forceNewCluster || config.expectedHistory === "any" || hasExpectedHistory(facts, data)) return null;
  if (config.expectedHistory !== "") {
    if (history.identity.length === 0) return null;
    return `the data belongs to another installation, or predates a recovery: its history is ${history.identity.join()}, not ${config.expectedHistory}`;
  }
  // A replacement in progress adds or removes a member without changing the size.
  const sizeMin = members.filter(({ replacedBy }) => replacedBy === undefined).length;
  const sizeMax = members.length + vacancies;
  if (own?.isLearner !== false || (sizeMin <= configured.length && configured.length <= sizeMax)) return null;
  return `the data belongs to a cluster of size ${sizeMin + vacancies}, but this installation has size ${configured.length}`;
}

const cannotFetch =
  "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs";
const cannotReach =
  "this member has lost its data and cannot reach a cluster to rejoin: start it again when its peers are running. " +
  "If it is the last member, see docs/recovery.md";
const noQuorum = "cannot rejoin as a new member: the cluster may have no quorum";

const notAMember = ({ name, peerURLs }: Member): string =>
  `the cluster does not list this member; to add it, run "etcdctl member add ${shellWord(name)} --learner --peer-urls ${shellWord(peerURLs.join())}"`;

/** The message begins with etcd's text. */
function alreadyBootstrapped(facts: StartFacts, id: bigint, view: PeerView): string {
  const start = `member ${memberIdText(id)} has already been bootstrapped`;
  const entry = entryIn(view, facts);
  if (entry !== undefined && entry.id !== id && !hasStarted(entry))
    return `${start}, and the cluster expects a new member in its place. Start with the settings that "etcdctl member add" or "replace" has printed, including --initial-cluster-state=existing`;
  const addition = '"etcdctl member add", and start with --initial-cluster-state=existing (docs/operation.md)';
  if (!view.members.some((member) => member.id === id))
    return `${start}, and the member has been permanently removed from the cluster. To add it again, run ${addition}`;
  return (
    `${start}, but its data directory is empty. If --data-dir is wrong or its volume is not mounted, correct that. ` +
    `If the data is lost, start with --rejoin-after-loss, or run "etcdctl member remove ${memberIdText(id)}" and ${addition}`
  );
}

const restoredTooEarly = (id: bigint, { peer, members }: PeerView): string =>
  `member ${memberIdText(id)} has already been bootstrapped in the cluster that is running at ${urlsOf(peer)}` +
  (members.some((member) => member.id === id) ? ". " : ", and has been permanently removed from it. ") +
  "Stop every old member before you start a restored one. To repair a single member, replace it (docs/operation.md)";
