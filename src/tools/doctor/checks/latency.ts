/** Checks of latency. Histograms cover the time since each member started. */
import type { Metrics } from "../../../client/index.js";
import { diskVerdictOf, diskVerdictTexts, syncBudgetMs, syncCountsOf, worstDiskVerdict } from "../../tuning/index.js";
import type { MemberState } from "../state.js";
import type { ClusterTiming } from "../timing.js";
import type { Check, Finding, Notes, Severity } from "./check.js";
import { assumptionsOf, timingSteps } from "./timing-advice.js";

const fsyncs = "etcd_disk_wal_fsync_duration_seconds";
const fasterDisk = "Move --wal-dir or --data-dir to a faster or dedicated disk.";

interface Histogram {
  readonly name: string;
  readonly labels?: Readonly<Record<string, string>>;
  /** What it observes, in the plural. */
  readonly noun: string;
  /** The share and the number of slow observations from which there is a finding. Fewer are outliers. */
  readonly shareMin: number;
  readonly countMin: number;
}

interface Slowness {
  readonly severity: Severity;
  readonly text: string;
  /** A heartbeat interval that would be long enough. */
  readonly neededMs: number;
}

/** Compares a histogram with half the election timeout, and then with the heartbeat interval. */
function slownessOf(metrics: Metrics, histogram: Histogram, timing: ClusterTiming): Slowness[] {
  const { heartbeatMs, electionMs } = timing.limits;
  const limits = [
    ["critical", electionMs / 2, "half the election timeout"],
    ["warning", heartbeatMs, "the heartbeat interval"],
  ] as const;
  const countAbove = (limitMs: number) => metrics.countAbove(histogram.name, limitMs / 1000, histogram.labels);
  const isSlow = ({ above, total }: ReturnType<typeof countAbove>): boolean =>
    above >= histogram.countMin && above > histogram.shareMin * total;
  const exceeded = limits.find(([, limitMs]) => isSlow(countAbove(limitMs)));
  if (exceeded === undefined) return [];
  const [severity, limitMs, limit] = exceeded;
  const { above, total } = countAbove(limitMs);
  let neededMs = Math.ceil(heartbeatMs);
  while (isSlow(countAbove(neededMs))) neededMs *= 2;
  return [
    { severity, neededMs, text: `${above} of ${total} ${histogram.noun} took longer than ${limit} (${limitMs} ms)` },
  ];
}

const neededMsOf = (slow: readonly Slowness[]): number => Math.max(0, ...slow.map(({ neededMs }) => neededMs));

function summarize(slow: readonly Slowness[], timing: ClusterTiming): Pick<Finding, "severity" | "evidence"> {
  const severity = slow.some((each) => each.severity === "critical") ? "critical" : "warning";
  return { severity, evidence: slow.length === 0 ? [] : [...slow.map(({ text }) => text), ...assumptionsOf(timing)] };
}

/** Gives the disks the verdict that `etcdutl disk-check` and `etcd-bench` would give for the same syncs. */
function rateDisks(members: readonly (readonly [MemberState, Metrics])[], notes: Notes): void {
  const disks = members.map(([{ name }, metrics]) => {
    const counts = syncCountsOf(metrics.buckets(fsyncs));
    return { name, ...counts, verdict: diskVerdictOf(counts) };
  });
  const worst = worstDiskVerdict(disks.map(({ verdict }) => verdict));
  if (worst === "fast" || worst === "adequate") notes.exceptions.push(`${worst}, because ${diskVerdictTexts[worst]}`);
  notes.reportIfAny({
    id: "disk-over-budget",
    severity: "info",
    summary: `A disk is slow: ${diskVerdictTexts.slow}`,
    evidence: disks
      .filter(({ verdict }) => verdict === "slow")
      .map(
        ({ name, general, samples }) =>
          `${name}: about ${general} of ${samples} took longer than ${syncBudgetMs.general} ms`,
      ),
    fix: `Every write waits for the disk. ${fasterDisk}`,
  });
}

export const diskLatency: Check = (state, notes, timing) => {
  const members = notes.observed(state, (member) => member.metrics);
  const slow = members.flatMap(([member, metrics]) => {
    if (!metrics.get(`${fsyncs}_count`)) notes.unmeasured(state, member, "an fsync");
    return slownessOf(
      metrics,
      { name: fsyncs, noun: `WAL fsyncs of ${member.name}`, shareMin: 0.01, countMin: 5 },
      timing,
    );
  });
  const fix = `${fasterDisk} Otherwise, ${timingSteps({ syncMsP99: neededMsOf(slow) }, timing)}`;
  notes.reportIfAny({
    id: "slow-disk",
    summary: "A disk is too slow for the Raft timing",
    ...summarize(slow, timing),
    fix,
  });
  if (slow.length === 0) rateDisks(members, notes);
};

export const peerLatency: Check = (state, notes, timing) => {
  if (state.members.length === 1 && state.memberListError === null) {
    notes.inapplicable = "the cluster has one member";
    return;
  }
  const name = "etcd_network_peer_round_trip_time_seconds";
  const slow = notes
    .observed(state, (member) => member.metrics)
    .flatMap(([member, metrics]) => {
      if (!metrics.get(`${name}_count`)) notes.unmeasured(state, member, "a round trip");
      return state.members.flatMap((peer) => {
        const labels = { To: peer.id?.toString(16) ?? "" };
        const noun = `round trips from ${member.name} to ${peer.name}`;
        const histogram = { name, labels, noun, shareMin: 0.1, countMin: 2 };
        const outbound = slownessOf(metrics, histogram, timing);
        if (peer.metrics.value === undefined)
          return slownessOf(metrics, { ...histogram, shareMin: 0.5, countMin: 20 }, timing);
        // etcd records a moving average, which one pause of the peer raises for minutes, but only in one direction.
        const inbound = { ...histogram, labels: { To: member.id?.toString(16) ?? "" } };
        return slownessOf(peer.metrics.value, inbound, timing).length > 0 ? outbound : [];
      });
    });
  const fix = `If the latency cannot be reduced, ${timingSteps({ roundTripMs: neededMsOf(slow) }, timing)}`;
  notes.reportIfAny({
    id: "slow-network",
    summary: "The network is too slow for the Raft timing",
    ...summarize(slow, timing),
    fix,
  });
};
