/** The types that checks share, and the record in which a check notes what it finds. */
import type { ClusterState, MemberState, Observed } from "../state.js";

/** "critical" needs action now, "warning" soon, and "info" only if it is unintended. */
export type Severity = "critical" | "warning" | "info";

export interface Finding {
  /** A stable name for the kind of problem. */
  readonly id: string;
  readonly severity: Severity;
  readonly summary: string;
  readonly evidence: readonly string[];
  /** The command or flag that resolves it. */
  readonly fix: string;
}

/** The cluster's timing flags, which members do not report. */
export interface Settings {
  readonly heartbeatMs: number;
  readonly electionMs: number;
}

export type Check = (state: ClusterState, notes: Notes, settings: Settings) => void;

export class Notes {
  readonly findings: Finding[] = [];
  /** What the check could not examine, and why. */
  readonly gaps: string[] = [];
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

export const percent = (share: number): string => `${Math.round(100 * share)}%`;

export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? "" : "s"}`;

/** Formats a duration in its largest fitting unit. */
export function ageText(milliseconds: number): string {
  const minutes = Math.floor(milliseconds / 60_000);
  if (minutes < 120) return counted(minutes, "minute");
  return minutes < 48 * 60 ? counted(Math.floor(minutes / 60), "hour") : counted(Math.floor(minutes / 1440), "day");
}
