/** Converts doctor's state and results to what the overview shows. */
import {
  backupMsOf,
  certificatesOf,
  isQuarantined,
  isSeenByPeers,
  predecessorOf,
  quotaOf,
  serverOf,
  serverText,
  withdrawalOf,
  type CheckResult,
  type ClusterState,
} from "../../doctor/index.js";
import { syncBudgetMs } from "../../tuning/index.js";
import type { MemberRow, Overview, Sample } from "../protocol.js";

const severities = ["critical", "warning", "info"];

export function overviewOf(
  state: ClusterState,
  checks: readonly CheckResult[],
  samples: readonly Sample[],
  heartbeatMs: number,
): Overview {
  const { nowMs, members } = state;
  const headers = members.flatMap(({ status }) => status.value?.header ?? []);
  const nameOf = (memberId: bigint): string => members.find(({ id }) => id === memberId)?.name ?? "the cluster";
  return {
    nowMs,
    clusterId: headers[0]?.clusterId.toString(16) ?? null,
    quorum: quorumOf(state),
    revision: Math.max(0, ...headers.map(({ revision }) => revision)),
    members: members.map((member) => rowOf(state, member)).sort((a, b) => a.name.localeCompare(b.name)),
    alarms: state.alarms.map(({ type, memberId }) => ({ type, member: nameOf(memberId) })),
    certificate: certificatesOf(state).sort((a, b) => a.expiresMs - b.expiresMs)[0] ?? null,
    backupMs: backupMsOf(state),
    findings: checks
      .flatMap(({ findings }) => findings)
      .sort((a, b) => severities.indexOf(a.severity) - severities.indexOf(b.severity)),
    passed: checks.filter(({ status }) => status === "passed").map(({ name }) => name),
    skipped: checks
      .filter(({ status }) => status === "skipped" || status === "pending")
      .map(({ name, reasons }) => ({ name, reason: reasons[0]! })),
    samples,
    budgets: { latencyMs: heartbeatMs, fsyncMs: syncBudgetMs.general },
  };
}

function quorumOf({ members, hasQuorum }: ClusterState): Overview["quorum"] {
  if (hasQuorum.value !== undefined) return hasQuorum.value ? "held" : "lost";
  return members.some(({ status, metrics }) => status.value ?? metrics.value) ? "unknown" : "unreachable";
}

function rowOf(state: ClusterState, member: ClusterState["members"][number]): MemberRow {
  const { id, name, endpoint, isLearner, lag } = member;
  const { value, error = null } = member.status;
  const quota = quotaOf(member) ?? Infinity;
  const status = value && {
    isLeader: value.leader === id,
    version: value.version,
    term: value.raftTerm,
    lag: lag.value ?? null,
    dbBytes: value.dbSize,
    dbBytesInUse: value.dbSizeInUse,
    quotaBytes: quota === Infinity ? null : quota,
  };
  return {
    id: id?.toString(16) ?? null,
    name,
    endpoint,
    isLearner,
    error,
    server: serverOf(member) && serverText(member),
    replacedBy: state.members.find((other) => other.id === member.replacedBy)?.name ?? null,
    replaces: predecessorOf(state, member)?.name ?? null,
    isQuarantined: isQuarantined(state, member),
    isSeenByPeers: isSeenByPeers(state, member),
    withdrawal: withdrawalOf(member) ?? null,
    status: status ?? null,
  };
}
