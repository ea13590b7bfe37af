/** The types that checks share, and the record in which a check notes what it finds. */
import type { ClusterState, MemberState, Observed } from "../state.js";
import type { ClusterTiming } from "../timing.js";

/** "critical" needs action now, "warning" soon, and "info" only if it is unintended. */
export type Severity = "critical" | "warning" | "info";

/** Each needs a scenario in test/e2e/doctor/ that follows its advice. */
export const findingIds = [
  "backup-conflict",
  "backup-gap",
  "backup-late",
  "certificate-expiry",
  "client-certificate-expiry",
  "cluster-unreachable",
  "corrupt-alarm",
  "different-clusters",
  "disk-nearly-full",
  "disk-over-budget",
  "downgrade-in-progress",
  "endpoint-unreachable",
  "even-voters",
  "fragmented",
  "frequent-leader-changes",
  "hash-mismatch",
  "key-index-full",
  "large-prefixes",
  "lease-leak",
  "member-diverged",
  "member-isolated",
  "member-lagging",
  "member-not-examined",
  "member-quarantined",
  "member-unreachable",
  "member-withdrawn",
  "member-degraded",
  "missing-compaction",
  "near-quota",
  "no-quorum",
  "no-redundancy",
  "nospace-alarm",
  "open-client-port",
  "open-peer-port",
  "peer-url-unreachable",
  "prefix-contained",
  "quorum-needs-full-member",
  "recent-deletion",
  "replacement-in-progress",
  "revision-mismatch",
  "slow-disk",
  "slow-network",
  "slow-watchers",
  "unencrypted-client-port",
  "version-skew",
  "voter-without-leader",
  "watcher-leak",
] as const;

export interface Finding {
  /** A stable name for the kind of problem. */
  readonly id: (typeof findingIds)[number];
  readonly severity: Severity;
  readonly summary: string;
  readonly evidence: readonly string[];
  /**
   * The steps that resolve it, the least destructive first. Commands and complete flags are between backquotes. A step
   * that discards data must match the table in safeguards.ts, which adds the snapshot and says what is lost.
   */
  readonly fix: string;
}

export type Check = (state: ClusterState, notes: Notes, timing: ClusterTiming) => void;

/** Time after its start, which includes loading a large database, by which a member has measured everything once. */
const warmUpMs = 600_000;

export class Notes {
  readonly findings: Finding[] = [];
  /** What the check could not examine, and why. */
  readonly gaps: string[] = [];
  /** The measurements that a healthy member has yet to take, such as just after a restart or an election. */
  readonly pending: string[] = [];
  /** What the check cannot examine even in a healthy cluster. */
  readonly exceptions: string[] = [];
  /** Why there is nothing to check in this cluster, or null. */
  inapplicable: string | null = null;

  report(finding: Finding): void {
    this.findings.push(finding);
  }

  /** Reports a finding unless it has no evidence. */
  reportIfAny(finding: Finding): void {
    if (finding.evidence.length > 0) this.report(finding);
  }

  skip(reason: string): void {
    if (!this.gaps.includes(reason)) this.gaps.push(reason);
  }

  /** Notes that a member lacks a measurement, which is a gap only if the member has had the time to take it. */
  unmeasured(state: ClusterState, member: MemberState, what: string): void {
    const reason = `${member.name}: it has not measured ${what}`;
    if ((uptimeMsOf(state, member) ?? Infinity) < warmUpMs) this.pending.push(`${reason} yet`);
    else this.skip(reason);
  }

  /** Returns the members for which `select` has a value, and notes a gap for every other one. */
  observed<T>(
    state: ClusterState,
    select: (member: MemberState) => Observed<T>,
    members = state.members,
  ): (readonly [MemberState, T])[] {
    if (state.memberListError !== null) this.skip(`cannot list the members: ${state.memberListError}`);
    return members.flatMap((member) => {
      const { value, error } = select(member);
      if (error === undefined) return [[member, value] as const];
      this.skip(`${member.name}: ${error}`);
      return [];
    });
  }
}

/** Returns the value of a member's metric, summed over its series. */
export function metricOf({ metrics }: MemberState, name: string): Observed<number> {
  const value = metrics.value?.get(name);
  return value === undefined ? { error: metrics.error ?? `it does not report ${name}` } : { value };
}

export function uptimeMsOf({ nowMs }: ClusterState, member: MemberState): number | undefined {
  const seconds = metricOf(member, "process_start_time_seconds").value;
  return seconds === undefined ? undefined : Math.max(0, nowMs - 1000 * seconds);
}

export const namesOf = (members: readonly MemberState[]): string => members.map(({ name }) => name).join(", ");

export const rollingRestart = (flag: string): string => `restart the members one at a time with \`${flag}\``;

export const percent = (share: number): string => `${Math.round(100 * share)}%`;

export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? "" : "s"}`;

/** Formats a duration in its largest fitting unit. */
export function ageText(milliseconds: number): string {
  const minutes = Math.floor(milliseconds / 60_000);
  if (minutes < 120) return counted(minutes, "minute");
  return minutes < 48 * 60 ? counted(Math.floor(minutes / 60), "hour") : counted(Math.floor(minutes / 1440), "day");
}
