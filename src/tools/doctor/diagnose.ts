/** The table of checks, and the rule that turns the notes of each into its result. */
import { namesOf, Notes, type Check, type Finding, type Settings } from "./checks/check.js";
import { leases, watchers } from "./checks/clients.js";
import {
  consistency,
  failureTolerance,
  lag,
  leaderChanges,
  missingSpareVoters,
  quorum,
  versions,
} from "./checks/consensus.js";
import { diskLatency, peerLatency } from "./checks/latency.js";
import { certificates, ports } from "./checks/security.js";
import { backups, compaction, freeSpace, prefixes, quota } from "./checks/storage.js";
import type { ClusterState } from "./state.js";

const checks: Readonly<Record<string, Check>> = {
  quorum,
  "failure-tolerance": failureTolerance,
  lag,
  consistency,
  "leader-changes": leaderChanges,
  "disk-latency": diskLatency,
  "peer-latency": peerLatency,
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
  /** "skipped" means that there are no findings, but that the check could not examine everything. */
  readonly status: "passed" | "findings" | "skipped" | "not-applicable";
  readonly findings: readonly Finding[];
  /** What could not be examined, or why the check does not apply. */
  readonly reasons: readonly string[];
}

/** Advice to interrupt the members "one at a time" is safe only while the quorum can spare one. */
function withQuorumCaution(finding: Finding, state: ClusterState): Finding {
  const missing = missingSpareVoters(state);
  if (missing.length === 0 || !finding.fix.includes("one at a time")) return finding;
  const caution = `Bring back ${namesOf(missing)} first if you can: until then, the cluster is unavailable while another voter restarts or is blocked.`;
  return { ...finding, fix: `${caution} ${finding.fix}` };
}

/** Runs all checks. */
export function diagnose(state: ClusterState, settings: Settings): CheckResult[] {
  return Object.entries(checks).map(([name, check]): CheckResult => {
    const notes = new Notes();
    check(state, notes, settings);
    const { gaps, inapplicable } = notes;
    const findings = notes.findings.map((finding) => withQuorumCaution(finding, state));
    if (findings.length > 0) return { name, status: "findings", findings, reasons: gaps };
    if (gaps.length > 0) return { name, status: "skipped", findings, reasons: gaps };
    if (inapplicable !== null) return { name, status: "not-applicable", findings, reasons: [inapplicable] };
    return { name, status: "passed", findings, reasons: [] };
  });
}
