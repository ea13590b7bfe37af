/** Checks of latency. Histograms cover the time since each member started. */
import type { Metrics } from "../metrics.js";
import { counted, type Check, type Settings, type Severity } from "./check.js";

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
}

/** Compares a histogram with half the election timeout, and then with the heartbeat interval. */
function slownessOf(metrics: Metrics, histogram: Histogram, { heartbeatMs, electionMs }: Settings): Slowness[] {
  const limits = [
    ["critical", electionMs / 2, "half the election timeout"],
    ["warning", heartbeatMs, "the heartbeat interval"],
  ] as const;
  for (const [severity, limitMs, limit] of limits) {
    const { above, total } = metrics.countAbove(histogram.name, limitMs / 1000, histogram.labels);
    if (above >= histogram.countMin && above > histogram.shareMin * total)
      return [{ severity, text: `${above} of ${total} ${histogram.noun} took longer than ${limit} (${limitMs} ms)` }];
  }
  return [];
}

function summarize(slow: readonly Slowness[]): { severity: Severity; evidence: string[] } {
  const severity = slow.some((each) => each.severity === "critical") ? "critical" : "warning";
  return { severity, evidence: slow.map(({ text }) => text) };
}

export const diskLatency: Check = (state, notes, settings) => {
  const name = "etcd_disk_wal_fsync_duration_seconds";
  const slow = notes
    .observed(state, (member) => member.metrics)
    .flatMap(([member, metrics]) => {
      if (!metrics.get(`${name}_count`)) notes.skip(`${member.name}: it has not measured an fsync`);
      return slownessOf(metrics, { name, noun: `WAL fsyncs of ${member.name}`, shareMin: 0.01, countMin: 5 }, settings);
    });
  const fix =
    "Move --wal-dir or --data-dir to a faster or dedicated disk, or raise --heartbeat-interval and --election-timeout.";
  notes.reportIfAny({ id: "slow-disk", summary: "A disk is too slow for the Raft timing", ...summarize(slow), fix });
};

export const peerLatency: Check = (state, notes, settings) => {
  if (state.members.length === 1 && state.memberListError === null) {
    notes.inapplicable = "the cluster has one member";
    return;
  }
  const name = "etcd_network_peer_round_trip_time_seconds";
  const slow = notes
    .observed(state, (member) => member.metrics)
    .flatMap(([member, metrics]) => {
      if (!metrics.get(`${name}_count`)) notes.skip(`${member.name}: it has not measured a round trip yet`);
      return state.members.flatMap((peer) => {
        const labels = { To: peer.id?.toString(16) ?? "" };
        const noun = `round trips from ${member.name} to ${peer.name}`;
        return slownessOf(metrics, { name, labels, noun, shareMin: 0.1, countMin: 2 }, settings);
      });
    });
  const fix =
    "Set --heartbeat-interval to at least the round-trip time, and --election-timeout to ten times that, on every member.";
  notes.reportIfAny({
    id: "slow-network",
    summary: "The network is too slow for the Raft timing",
    ...summarize(slow),
    fix,
  });
};

export const watchers: Check = (state, notes) => {
  const slow = notes.observed(state, (member) => member.slowWatchers).filter(([, count]) => count > 0);
  notes.reportIfAny({
    id: "slow-watchers",
    severity: "warning",
    summary: "Watchers are not keeping up, and the next compaction may cancel them",
    evidence: slow.map(([{ name }, count]) => `${name} has ${counted(count, "slow watcher")}`),
    fix: "Find the client that is not reading: its connection has a large Send-Q in `ss -tn` on the member's host.",
  });
};
