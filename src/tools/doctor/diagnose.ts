/** The table of checks, and the rule that turns the notes of each into its result. */
import { Notes, type Check, type Finding } from "./checks/check.js";
import { leases, watchers } from "./checks/clients.js";
import { consistency, failureTolerance, lag, leaderChanges, quorum, versions } from "./checks/consensus.js";
import { diskLatency, peerLatency } from "./checks/latency.js";
import { certificates, ports } from "./checks/security.js";
import { backups, compaction, deletions, freeSpace, prefixes, quota } from "./checks/storage.js";
import { withSafeguards } from "./safeguards.js";
import type { ClusterState } from "./state.js";
import { timingOf, type GivenTiming } from "./timing.js";

const checks: Readonly<Record<string, Check>> = {
  quorum,
  "failure-tolerance": failureTolerance,
  lag,
  consistency,
  "leader-changes": leaderChanges,
  "disk-latency": diskLatency,
  "peer-latency": peerLatency,
  deletions,
  quota,
  fragmentation: freeSpace,
  compaction,
  prefixes,
  watchers,
  leases,
  certificates,
  backups,
  versions,
  ports,
};

export const checkNames: readonly string[] = Object.keys(checks);

export interface CheckResult {
  readonly name: string;
  /**
   * "skipped" means that there are no findings, but that the check could not examine everything. "pending" means that
   * it examined everything, but that a member has yet to take its first measurement.
   */
  readonly status: "passed" | "findings" | "skipped" | "pending" | "not-applicable";
  readonly findings: readonly Finding[];
  /** What could not be examined, what is pending, or why the check does not apply. */
  readonly reasons: readonly string[];
}

/** Runs all checks. */
export function diagnose(state: ClusterState, given: GivenTiming): CheckResult[] {
  const timing = timingOf(state, given);
  return Object.entries(checks).map(([name, check]): CheckResult => {
    const notes = new Notes();
    check(state, notes, timing);
    const { gaps, pending, inapplicable } = notes;
    const findings = notes.findings.map((finding) => withSafeguards(finding, state));
    if (findings.length > 0) return { name, status: "findings", findings, reasons: gaps };
    if (gaps.length > 0) return { name, status: "skipped", findings, reasons: gaps };
    if (pending.length > 0) return { name, status: "pending", findings, reasons: pending };
    if (inapplicable !== null) return { name, status: "not-applicable", findings, reasons: [inapplicable] };
    return { name, status: "passed", findings, reasons: notes.exceptions };
  });
}
