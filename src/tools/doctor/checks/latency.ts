/** Checks of latency. Histograms cover the time since each member started. */
import type { Metrics } from "../../../client/index.js";
import { recommendTiming } from "../../tuning/index.js";
import { rollingRestart, type Check, type Settings, type Severity } from "./check.js";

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
function slownessOf(metrics: Metrics, histogram: Histogram, { heartbeatMs, electionMs }: Settings): Slowness[] {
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

/** A member that sends rare heartbeats would be deposed by peers that still have the short election timeout. */
function timingFix(delay: "syncMsP99" | "roundTripMs", slow: readonly Slowness[], settings: Settings): string {
  const timing = recommendTiming({ [delay]: Math.max(0, ...slow.map(({ neededMs }) => neededMs)) });
  const heartbeatMs = timing["heartbeat-interval"].value;
  const electionMs = Math.max(settings.electionMs, timing["election-timeout"].value);
  return (
    `${rollingRestart(`--election-timeout=${electionMs}`)}, and then again with \`--heartbeat-interval=${heartbeatMs}\`. ` +
    `Check with \`etcdctl doctor --heartbeat-interval=${heartbeatMs}ms --election-timeout=${electionMs}ms\`.`
  );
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
      if (!metrics.get(`${name}_count`)) notes.unmeasured(state, member, "an fsync");
      return slownessOf(metrics, { name, noun: `WAL fsyncs of ${member.name}`, shareMin: 0.01, countMin: 5 }, settings);
    });
  const fix = `Move --wal-dir or --data-dir to a faster or dedicated disk. Otherwise, ${timingFix("syncMsP99", slow, settings)}`;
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
      if (!metrics.get(`${name}_count`)) notes.unmeasured(state, member, "a round trip");
      return state.members.flatMap((peer) => {
        const labels = { To: peer.id?.toString(16) ?? "" };
        const noun = `round trips from ${member.name} to ${peer.name}`;
        const histogram = { name, labels, noun, shareMin: 0.1, countMin: 2 };
        const outbound = slownessOf(metrics, histogram, settings);
        if (peer.metrics.value === undefined)
          return slownessOf(metrics, { ...histogram, shareMin: 0.5, countMin: 20 }, settings);
        // etcd records a moving average, which one pause of the peer raises for minutes, but only in one direction.
        const inbound = { ...histogram, labels: { To: member.id?.toString(16) ?? "" } };
        return slownessOf(peer.metrics.value, inbound, settings).length > 0 ? outbound : [];
      });
    });
  const fix = `If the latency cannot be reduced, ${timingFix("roundTripMs", slow, settings)}`;
  notes.reportIfAny({
    id: "slow-network",
    summary: "The network is too slow for the Raft timing",
    ...summarize(slow),
    fix,
  });
};
