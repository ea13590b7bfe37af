/** Derives a point of the charts from the members' metrics at two times. */
import type { Metrics } from "../../../client/index.js";
import type { ClusterState } from "../../doctor/index.js";
import type { Sample } from "../protocol.js";

const readMethods = ["Range"];
const writeMethods = ["Put", "DeleteRange", "Txn"];

interface Interval {
  readonly before: Metrics;
  readonly after: Metrics;
}

export function sampleOf(earlier: ClusterState | undefined, state: ClusterState): Sample {
  const intervals = state.members.map(({ name, metrics: { value: after } }) => {
    const before = earlier?.members.find((member) => member.name === name)?.metrics.value;
    return before && after && { before, after };
  });
  const seconds = (state.nowMs - (earlier?.nowMs ?? state.nowMs)) / 1000;
  const rateOf = (methods: readonly string[]): number | null => {
    const counts = intervals.flatMap((interval) => (interval ? [callsIn(interval, methods)] : []));
    return counts.length === 0 || seconds <= 0 ? null : counts.reduce((sum, count) => sum + count) / seconds;
  };
  const members = state.members.map(({ name, status }, i) => {
    const p99 = (metric: string): number | null => (intervals[i] ? p99Ms(intervals[i], metric) : null);
    const latencyMs = p99("etcd_server_request_duration_seconds") ?? p99("grpc_server_handling_seconds");
    const fsyncMs = p99("etcd_disk_wal_fsync_duration_seconds");
    return [name, { latencyMs, fsyncMs, dbBytes: status.value?.dbSize ?? null }] as const;
  });
  return {
    timeMs: state.nowMs,
    readsPerSecond: rateOf(readMethods),
    writesPerSecond: rateOf(writeMethods),
    members: Object.fromEntries(members),
  };
}

function callsIn({ before, after }: Interval, methods: readonly string[]): number {
  const total = (metrics: Metrics): number =>
    metrics
      .series("grpc_server_handled_total")
      .filter(({ labels }) => methods.includes(labels["grpc_method"] ?? ""))
      .reduce((sum, { value }) => sum + value, 0);
  // A restart resets the counters.
  return Math.max(0, total(after) - total(before));
}

/** Interpolates within a bucket, as Prometheus does. Returns null if nothing was observed in the interval. */
function p99Ms({ before, after }: Interval, name: string): number | null {
  const counts = new Map<number, number>();
  for (const [metrics, sign] of [
    [after, 1],
    [before, -1],
  ] as const) {
    for (const { labels, value } of metrics.series(`${name}_bucket`)) {
      if (labels["grpc_type"]?.endsWith("stream")) continue;
      const bound = labels["le"] === "+Inf" ? Infinity : Number(labels["le"]);
      counts.set(bound, (counts.get(bound) ?? 0) + sign * value);
    }
  }
  const rank = 0.99 * (counts.get(Infinity) ?? 0);
  if (rank <= 0) return null;
  let [lower, below] = [0, 0];
  for (const [bound, count] of [...counts].sort(([a], [b]) => a - b)) {
    if (count >= rank && bound !== Infinity)
      return 1000 * (lower + ((bound - lower) * (rank - below)) / (count - below));
    if (bound !== Infinity) [lower, below] = [bound, count];
  }
  return 1000 * lower;
}
