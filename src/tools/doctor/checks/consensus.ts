/** Checks of membership and replication. */
import {
  isDiskLow,
  isLeader,
  isOffline,
  isQuarantined,
  isSeenByPeers,
  isUp,
  predecessorOf,
  serverOf,
  serverText,
  withdrawalOf,
  witnessesOf,
  type ClusterState,
  type MemberState,
} from "../state.js";
import { ageText, counted, metricOf, namesOf, uptimeMsOf, type Check, type Notes } from "./check.js";
import { assumptionsOf, timingSteps } from "./timing-advice.js";
import { addVoterSteps, learnerRemoval, lostMemberStep, replacementFinding } from "./membership-advice.js";

const lagEntriesMax = 1000;
const leaderChangesPerHourMax = 3;
const hourMs = 3_600_000;

const quorumSizeOf = (members: readonly MemberState[]): number =>
  Math.floor(members.filter(({ isLearner }) => !isLearner).length / 2) + 1;

/** Returns whether a member gave no response, and its peers do not explain that with a divergence or a full disk. */
const isSilent = (state: ClusterState, member: MemberState): boolean =>
  !isUp(member) && !isOffline(state, member) && divergenceOf(state, member).length === 0;

/** Returns whether a member is the learner of a replacement. */
const isCatchingUp = (state: ClusterState, member: MemberState): boolean =>
  member.isLearner && predecessorOf(state, member) !== undefined;

const hasNoLeader = ({ status, metrics }: MemberState): boolean =>
  status.value === undefined ? metrics.value?.get("etcd_server_has_leader") === 0 : status.value.leader === 0n;

const silenceOf = ({ name, endpoint, status }: MemberState): string =>
  `${name}${endpoint === "" || endpoint === name ? "" : ` (${endpoint})`}: ${status.error}`;

/** Returns the voters that are down, offline, quarantined or without a leader, if the quorum needs all of the others. */
export function missingSpareVoters(state: ClusterState): MemberState[] {
  if (state.memberListError !== null) return [];
  const voters = state.members.filter(({ isLearner }) => !isLearner);
  const missing = voters.filter(
    (member) =>
      isQuarantined(state, member) ||
      isOffline(state, member) ||
      (isUp(member) ? hasNoLeader(member) : !isSeenByPeers(state, member)),
  );
  return voters.length - missing.length === quorumSizeOf(voters) ? missing : [];
}

/** Reports the given endpoints that belong to another cluster, or that lead nowhere. */
function checkEndpoints({ endpoints, members }: ClusterState, notes: Notes): void {
  const clusterIds = [...new Set(endpoints.flatMap(({ clusterId }) => clusterId ?? []))];
  if (clusterIds.length > 1) {
    notes.report({
      id: "different-clusters",
      severity: "critical",
      summary: "The endpoints belong to different clusters; only the first cluster is examined",
      evidence: clusterIds.map((id) => {
        const urls = endpoints.filter(({ clusterId }) => clusterId === id).map(({ url }) => url);
        return `cluster ${id.toString(16)}: ${urls.join(", ")}`;
      }),
      fix: "Correct --endpoints. If these members should be one cluster, compare their --initial-cluster flags.",
    });
  }
  // The endpoint of a member is reported with that member.
  const unknown = endpoints.filter(({ url }) => !members.some(({ endpoint }) => endpoint === url));
  notes.reportIfAny({
    id: "endpoint-unreachable",
    severity: "warning",
    summary: "An endpoint does not respond",
    evidence: unknown.flatMap(({ url, error }) => (error === null ? [] : `${url}: ${error}`)),
    fix: "Compare --endpoints with `etcdctl member list`, and correct or remove the endpoint here and in other clients.",
  });
}

const noQuorumFix =
  "Restart or reconnect the missing members. If a majority is lost permanently, copy the remaining data directories " +
  "and continue from an intact member with `--force-new-cluster`. " +
  "Read docs/recovery.md first, which says how to choose that member. " +
  "Restore a backup only if no member's data survives, or if the backup is newer.";

const fullMembersOf = (state: ClusterState): MemberState[] =>
  state.members.filter((member) => isDiskLow(member) || isOffline(state, member));

/** Returns the remedy if the running voters are a quorum only together with one whose disk is full. */
function fullDiskFix(state: ClusterState): string | null {
  const voters = state.members.filter(({ isLearner }) => !isLearner);
  const down = voters.filter((member) => !isUp(member) && !isSeenByPeers(state, member));
  const full = fullMembersOf(state).filter(({ isLearner }) => !isLearner);
  const spare = voters.length - down.length - quorumSizeOf(voters);
  if (down.length === 0 || spare < 0 || full.length <= spare) return null;
  return `Restart ${namesOf(down)}, or free disk space on ${namesOf(full)}. Deleting keys does not help, because that is a write too.`;
}

export const quorum: Check = (state, notes) => {
  const { members, hasQuorum } = state;
  const up = members.filter(isUp);
  const silent = members.filter((member) => !isUp(member)).map(silenceOf);
  const leaderless = up
    .filter((member) => hasNoLeader(member) && !isQuarantined(state, member))
    .map(({ name }) => `${name} has no leader`);
  checkEndpoints(state, notes);
  const diskFix = fullDiskFix(state);
  if (diskFix !== null)
    notes.report({
      id: "quorum-needs-full-member",
      severity: "critical",
      summary: "Writes fail, or soon will, because the quorum depends on a member whose disk is full",
      evidence: [...fullMembersOf(state).map(({ name }) => `the disk of ${name} is full`), ...silent],
      fix: diskFix,
    });
  if (up.length === 0) {
    const fix =
      "Check that the members are running and have free disk space, and check --endpoints, --cacert, --cert and --key.";
    notes.report({
      id: "cluster-unreachable",
      severity: "critical",
      summary: "No endpoint responds",
      evidence: silent,
      fix,
    });
  } else if (hasQuorum.value === false || (hasQuorum.value === undefined && leaderless.length === up.length)) {
    const mayBeElsewhere =
      members.filter((member) => !isUp(member) && !member.isLearner).length >= quorumSizeOf(members) ||
      state.memberListError !== null;
    const caution = mayBeElsewhere
      ? "Run doctor on the hosts of the other members first, because they may have a quorum of their own. "
      : "";
    notes.report({
      id: "no-quorum",
      severity: "critical",
      summary: mayBeElsewhere
        ? "The members that respond have no quorum"
        : "The cluster has no quorum and cannot serve requests",
      evidence: [...(hasQuorum.value === false ? ["a linearizable read timed out"] : []), ...leaderless, ...silent],
      fix: hasDivergence(state) ? divergenceFix : (fullDiskFix(state) ?? caution + noQuorumFix),
    });
  } else {
    if (hasQuorum.error !== undefined)
      notes.skip(`cannot make a linearizable read: ${up[0]!.status.error ?? hasQuorum.error}`);
    const fix = "Check the network between its peer URL and those of the other members.";
    notes.reportIfAny({
      id: "member-isolated",
      severity: "warning",
      summary: "A member is cut off from the leader",
      evidence: leaderless,
      fix,
    });
  }
};

/** The remedy for each reason for an automatic withdrawal. */
const withdrawalFixes: Readonly<Record<string, string>> = {
  "disk-full": "Free space on its volume, or enlarge it.",
  "cut-off": "Check the network between its peer URL and the leader's.",
  isolated: "Check that the other members are running, and the network between the peer URLs.",
  "wal-stalled": "Check the disk that holds its WAL.",
  "database-stalled": "Check the disk that holds its data directory.",
  "slow-disk": "Check the disk that holds its WAL.",
};

/** Reports the problems that a member works around, so that its clients do not notice them yet. */
function checkDegradation({ name, metrics }: MemberState, notes: Notes): void {
  const labelsOf = (metric: string, label: string): string[] =>
    (metrics.value?.series(metric) ?? []).filter(({ value }) => value === 1).map(({ labels }) => labels[label] ?? "");
  const problems = [
    ...labelsOf("etcd_server_storage_degraded", "reason").map((reason) => [reason, withdrawalFixes[reason]]),
    ...labelsOf("etcd_network_peer_relayed", "To").map((peer) => [
      `reaches member ${peer} only through another member`,
      "Check the network between their peer URLs.",
    ]),
  ];
  for (const [problem, fix = "Check its disk."] of problems) {
    notes.report({
      id: "member-degraded",
      severity: "warning",
      summary: "A member is working around a fault",
      evidence: [`${name}: ${problem}`],
      fix: `${fix} Until then, stop no other member.`,
    });
  }
}

function checkWithdrawal(state: ClusterState, member: MemberState, notes: Notes): void {
  const reason = isOffline(state, member) ? "disk-full" : withdrawalOf(member);
  if (reason === undefined) return checkDegradation(member, notes);
  notes.report({
    id: "member-withdrawn",
    severity: "warning",
    summary: "A member has withdrawn, and sends its clients to the other members",
    evidence: [`${member.name}: ${reason}`],
    fix:
      reason === "drained"
        ? `After its maintenance, run \`etcdctl member undrain ${member.id?.toString(16)}\`.`
        : `${withdrawalFixes[reason] ?? "Check its CPU, disk and network."} It returns by itself; until then, stop no other member.`,
  });
}

function unreachableFix(state: ClusterState, silent: readonly MemberState[], isQuorumLost: boolean): string {
  const { members } = state;
  const lead =
    "If it is running, check its peer URL and network, and add an address that works from here to --endpoints. Otherwise";
  if (hasDivergence(state))
    return `${lead} read its log output before you replace it, because it may hold the only good data.`;
  if (isQuorumLost) return `${lead} restart it. Members cannot be replaced until there is a quorum.`;
  // Only the leader's connections show that a member takes no part in Raft.
  if (!members.some((member) => isLeader(member) && member.metrics.value !== undefined))
    return `${lead} restart it. Whether it reaches the leader is unknown.`;
  return `${lead} restart it. ${silent.map((member) => lostMemberStep(state, member)).join(" ")}`;
}

export const failureTolerance: Check = (state, notes) => {
  const { members, memberListError, hasQuorum } = state;
  for (const member of members) checkWithdrawal(state, member, notes);
  if (memberListError !== null) return notes.skip(`cannot list the members: ${memberListError}`);
  const voters = members.filter(({ isLearner }) => !isLearner);
  const quarantined = members.filter((member) => isQuarantined(state, member));
  // The finding about a replacement covers a new member that has yet to join.
  const isAwaited = (member: MemberState): boolean => member.endpoint === "" && isCatchingUp(state, member);
  const unreached = members.filter((member) => isSilent(state, member) && !isAwaited(member));
  const distant = unreached.filter((member) => isSeenByPeers(state, member));
  notes.reportIfAny({
    id: "member-not-examined",
    severity: "info",
    summary: `${counted(distant.length, "member")} cannot be reached from here, but can by other members`,
    evidence: distant.map(silenceOf),
    fix: "Add an address of each that works from here to --endpoints, such as another forwarded port. If clients cannot reach it either, check its --advertise-client-urls. If it was reachable a moment ago, run doctor again: peers take some seconds to notice a member that hangs.",
  });
  const healthy = voters.filter(
    (member) => distant.includes(member) || (isUp(member) && !hasNoLeader(member) && !quarantined.includes(member)),
  );
  const needed = quorumSizeOf(members);
  const tally = `${healthy.length} of ${counted(voters.length, "voter")} seen healthy; a quorum is ${needed}`;
  const silent = unreached.filter((member) => !distant.includes(member));
  for (const member of members) if (isUp(member) && member.status.error !== undefined) notes.skip(silenceOf(member));
  const isQuorumLost = !(hasQuorum.value ?? healthy.length >= needed);
  const isAtLimit = healthy.length <= needed;
  const consequence = !isQuorumLost && healthy.length === needed ? ", which leaves no voter to spare" : "";
  if (quarantined.length > 0) {
    const includesVoter = quarantined.some(({ isLearner }) => !isLearner);
    notes.report({
      id: "member-quarantined",
      severity: isAtLimit && includesVoter ? "critical" : "warning",
      summary: `${counted(quarantined.length, "member")} ${quarantined.length === 1 ? "is" : "are"} quarantined${includesVoter ? consequence : ""}`,
      evidence: [...quarantined.map(({ name }) => `${name} takes no part in Raft`), tally],
      fix: "Keep its data directory, and do not stop another voter. A restart does not end a quarantine; follow docs/corruption.md.",
    });
  }
  if (silent.length > 0) {
    const includesVoter = silent.some(({ isLearner }) => !isLearner);
    // Without metrics, a quorum is the only evidence about the members that do not respond.
    const isCertain = isQuorumLost || members.some(({ metrics }) => metrics.value !== undefined);
    notes.report({
      id: "member-unreachable",
      severity: isCertain && isAtLimit && includesVoter ? "critical" : "warning",
      summary: `${counted(silent.length, "member")} did not respond${isCertain && includesVoter ? consequence : ""}`,
      evidence: [...silent.map(silenceOf), tally],
      fix: unreachableFix(state, silent, isQuorumLost),
    });
  }
  const leaderless = voters.filter((member) => hasNoLeader(member) && !isQuarantined(state, member));
  if (leaderless.length > 0) {
    notes.report({
      id: "voter-without-leader",
      severity: isAtLimit ? "critical" : "warning",
      summary: `${counted(leaderless.length, "voter")} ${leaderless.length === 1 ? "has" : "have"} no leader${consequence}`,
      evidence: [...leaderless.map(({ name }) => `${name} has no leader`), tally],
      fix: "Check the network between the peer URLs, and do not stop a healthy voter until all voters have a leader.",
    });
  }
  const replaced = members.find(({ replacedBy }) => replacedBy !== undefined);
  // The number of voters is about to change, so advice on it would mislead.
  if (replaced !== undefined) return notes.report(replacementFinding(state, replaced));
  const fix = `Use three or five voters. ${addVoterSteps(state)}`;
  if (voters.length < 3) {
    const severity = voters.length === 1 ? "info" : "warning";
    notes.report({
      id: "no-redundancy",
      severity,
      summary: "The cluster stops if any voter fails",
      evidence: [tally],
      fix,
    });
  } else if (voters.length % 2 === 0) {
    const summary = `${voters.length} voters tolerate no more failures than ${voters.length - 1}`;
    notes.report({ id: "even-voters", severity: "info", summary, evidence: [tally], fix });
  }
};

export const lag: Check = (state, notes) => {
  const behind = notes
    .observed(state, (member) => member.lag)
    .filter(
      ([member, entries]) => entries > lagEntriesMax && !isQuarantined(state, member) && !isCatchingUp(state, member),
    );
  notes.reportIfAny({
    id: "member-lagging",
    severity: "warning",
    summary: "A member is behind and serves stale serializable reads",
    evidence: behind.map(([{ name }, entries]) => `${name} has ${entries} committed entries left to apply`),
    fix: "Check its disk, CPU and network, and follow its progress with `etcdctl top --cluster`.",
  });
};

const divergenceFix =
  "Delete nothing yet: the member that differs may hold the only good data. Start any member that is down, copy each " +
  "data directory, and decide which side to keep, as docs/corruption.md describes. To keep the majority, replace the " +
  "member that differs. To keep that member, stop all members and start it once with --force-new-cluster.";

/** Describes what a member's own comparison with its peers has found or, if it cannot be asked, what theirs has. */
function divergenceOf(state: ClusterState, member: MemberState): string[] {
  const revision = member.status.value?.header?.revision;
  const name = revision === undefined ? member.name : `${member.name} (revision ${revision})`;
  if (isQuarantined(state, member)) return [`${name} is quarantined, because a quorum differs from it`];
  const witnesses = member.metrics.value === undefined ? witnessesOf(state, member, "differs") : [];
  if (witnesses.length > 0) return [`${name} differs from ${namesOf(witnesses)}`];
  if (metricOf(member, "etcd_divergence_detected").value === 1)
    return [`${name} rejects requests, because a peer differs and no quorum confirms its data`];
  const peers = metricOf(member, "etcd_divergence_peers").value ?? 0;
  return peers > 0 ? [`${name} is serving, and reports ${counted(peers, "diverged peer")}`] : [];
}

const hasDivergence = (state: ClusterState): boolean =>
  state.members.some((member) => divergenceOf(state, member).length > 0);

export const consistency: Check = (state, notes) => {
  const fix = divergenceFix;
  const diverged = state.members.flatMap((member) => divergenceOf(state, member));
  notes.reportIfAny({
    id: "member-diverged",
    severity: "critical",
    summary: "The members have diverged",
    evidence: diverged,
    fix,
  });
  const nameOf = (id: bigint): string => state.members.find((member) => member.id === id)?.name ?? id.toString(16);
  const corrupt = state.alarms.filter(({ type }) => type === "CORRUPT");
  const evidence = corrupt.map(
    ({ memberId }) => `raised for ${memberId === 0n ? "the whole cluster" : nameOf(memberId)}`,
  );
  notes.reportIfAny({
    id: "corrupt-alarm",
    severity: "critical",
    summary: "The CORRUPT alarm is active",
    evidence,
    fix: `${fix} Then run \`etcdctl alarm disarm\`.`,
  });
  if (diverged.length > 0) return;
  notes.reportIfAny({
    id: "revision-mismatch",
    severity: "critical",
    summary: "The members are at different revisions after the same Raft entries",
    evidence: state.members.flatMap(({ name, revisionGap: gap }) =>
      gap === undefined ? [] : `${name} is at revision ${gap.revision}, and a peer at ${gap.expected}`,
    ),
    fix,
  });
  compareHashes(state, notes);
};

function compareHashes(state: ClusterState, notes: Notes): void {
  const compared = state.members.filter(({ isLearner, isReplica }) => !isLearner || isReplica);
  if (compared.length <= 1 && state.memberListError === null) {
    notes.inapplicable = "a single voter has no peer to compare with";
    return;
  }
  for (const member of state.members)
    if (!compared.includes(member)) notes.exceptions.push(`without the learner ${member.name}, which reports no hash`);
  const hashes = notes.observed(state, (member) => member.hash, compared);
  // A hash covers the revisions since the last compaction, so only members that agree on that are comparable.
  const differing = hashes
    .filter(([, a]) =>
      hashes.some(([{ isLearner }, b]) => !isLearner && a.compactRevision === b.compactRevision && a.hash !== b.hash),
    )
    .map(([member]) => member);
  if (new Set(hashes.map(([, { compactRevision }]) => compactRevision)).size > 1)
    notes.skip("the members are at different compactions; try again");
  if (differing.length === 0) return;
  const removals = differing.map((member) => learnerRemoval(state, member));
  const fix = differing.every(({ isLearner }) => isLearner)
    ? `No voter differs from another, so move the clients of ${namesOf(differing)} to the voters. Copy its data directory, to find out which side is wrong, and then run ${removals.join(" and ")}.`
    : divergenceFix;
  notes.report({
    id: "hash-mismatch",
    severity: "critical",
    summary: "The members hold different data",
    evidence: hashes.map(([{ name }, { hash }]) => `${name} has hash ${hash} at revision ${state.hashRevision}`),
    fix,
  });
}

export const leaderChanges: Check = (state, notes, timing) => {
  const evidence = notes
    .observed(state, (member) => metricOf(member, "etcd_server_leader_changes_seen_total"))
    .flatMap(([member, seen]) => {
      const uptimeMs = uptimeMsOf(state, member) ?? 0;
      // The first leader that a member sees is not a change.
      const changes = seen - 1;
      const isFrequent = changes / Math.max(1, uptimeMs / hourMs) > leaderChangesPerHourMax;
      return isFrequent ? [`${member.name} has seen ${changes} changes in ${ageText(Math.max(60_000, uptimeMs))}`] : [];
    });
  if (evidence.length > 0) evidence.push(...assumptionsOf(timing));
  const steps = timingSteps({ unstableElectionMs: timing.highest.electionMs }, timing);
  const fix = `Look for slow disks, packet loss and CPU starvation. Otherwise, ${steps}`;
  notes.reportIfAny({
    id: "frequent-leader-changes",
    severity: "warning",
    summary: "The leader changes often",
    evidence,
    fix,
  });
};

function reportDowngrade({ members }: ClusterState, targetVersion: string, notes: Notes): void {
  const target = targetVersion.split(".", 2).join(".");
  const remaining = members.filter(({ status }) => status.value?.version.startsWith(`${target}.`) !== true);
  notes.report({
    id: "downgrade-in-progress",
    severity: "warning",
    summary: `A downgrade to ${target} has not finished`,
    evidence: remaining.map((member) => `${member.name} runs ${serverText(member)}`),
    fix: `Switch these members to etcd ${target} one at a time, learners included, as docs/migrate.md describes. To keep the newer version instead, run \`etcdctl downgrade cancel\`, and upgrade any member that you have switched.`,
  });
}

export const versions: Check = (state, notes) => {
  const statuses = notes.observed(state, (member) => member.status);
  const downgrade = statuses.map(([, { downgradeInfo }]) => downgradeInfo).find((info) => info?.enabled);
  if (downgrade !== undefined) return reportDowngrade(state, downgrade.targetVersion, notes);
  // A trial of etcd-ts next to etcd voters is not an upgrade.
  const isTrial = statuses.every(([member]) => member.isReplica || serverOf(member)?.name === "etcd");
  const found = statuses
    .filter(([{ isReplica }]) => !(isTrial && isReplica))
    .map(([member, { version }]) => ({ member, version, server: serverOf(member) }));
  const ours = found.filter(({ server }) => server?.name === "etcd-ts");
  const differ = (values: readonly unknown[]): boolean => new Set(values).size > 1;
  if (!differ(found.map(({ version }) => version)) && !differ(ours.map(({ server }) => server!.release))) return;
  notes.report({
    id: "version-skew",
    severity: differ(found.map(({ version }) => version.split(".", 2).join("."))) ? "warning" : "info",
    summary: "The members run different versions",
    evidence: found.map((each) => {
      const { member, version } = each;
      return `${member.name} runs ${ours.includes(each) ? `${serverText(member)}, which reports ` : ""}${version}`;
    }),
    fix: "Finish the rolling upgrade, and confirm it with `etcdctl endpoint status --cluster` or, for the release of etcd-ts, with doctor.",
  });
};
