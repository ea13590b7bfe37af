/**
 * Scrapes every member's /metrics before and after a scenario, and stops the load before the database reaches its
 * quota.
 */
import { rmSync, writeFileSync } from "node:fs";
import { cpus } from "node:os";
import { histogramDelta, walFsync, type Histogram, type Metrics } from "../metrics.js";
import type { RunningCluster, RunningMember } from "./running-cluster.js";

/** One member's metrics over the duration of a scenario. */
export interface MemberReading {
  readonly member: RunningMember;
  readonly seconds: number;
  readonly fsyncs: Histogram;
  readonly commits: Histogram;
  /** Covers the member's whole lifetime, because members measure round trips only occasionally. */
  readonly roundTrips: Histogram;
  readonly cpuSeconds: number;
  /** Number of cores of the member's machine, if it reports them; otherwise of this machine. */
  readonly cores: number;
  readonly leaderChanges: number;
}

const commits = "etcd_disk_backend_commit_duration_seconds";
const roundTrips = "etcd_network_peer_round_trip_time_seconds";
const leaderChanges = "etcd_server_leader_changes_seen_total";
const processCpu = "process_cpu_seconds_total";

const pollMs = 250;
/** Maximum fraction of the quota to use. Beyond it, the cluster would soon reject its other clients' writes. */
const quotaShareMax = 0.6;
/** etcd's quota when --quota-backend-bytes is 0. */
const quotaDefault = 2 * 2 ** 30;

export const isNearlyFull = ({ dbBytes, quotaBytes }: Pick<RunningMember, "dbBytes" | "quotaBytes">): boolean =>
  dbBytes > quotaShareMax * (quotaBytes || quotaDefault);

function readingOf(member: RunningMember, seconds: number, before: Metrics, after: Metrics): MemberReading {
  const increase = (name: string): number => after.value(name) - before.value(name);
  const during = (name: string): Histogram => histogramDelta(before.histogram(name), after.histogram(name));
  return {
    member,
    seconds,
    fsyncs: during(walFsync),
    commits: during(commits),
    roundTrips: after.histogram(roundTrips),
    cpuSeconds: increase(processCpu),
    cores: after.value("go_sched_gomaxprocs_threads") || cpus().length,
    leaderChanges: increase(leaderChanges),
  };
}

/** Runs `load`, which must stop when `whileFile` is removed. Returns its result and each member's metrics. */
export async function runMonitored<T>(
  cluster: RunningCluster,
  whileFile: string,
  load: () => Promise<T>,
): Promise<{ result: T; readings: readonly MemberReading[] }> {
  const before = await cluster.readMetrics();
  const startMs = performance.now();
  writeFileSync(whileFile, "");
  let polling: Promise<void> = Promise.resolve();
  const timer = setInterval(() => {
    polling = cluster.refresh().then(
      () => {
        if (cluster.members.some(isNearlyFull)) rmSync(whileFile, { force: true });
      },
      // Ignore polling errors. An unresponsive member shows up in the load's own results.
      () => {},
    );
  }, pollMs);
  try {
    const result = await load();
    const after = await cluster.readMetrics();
    const seconds = (performance.now() - startMs) / 1000;
    const readings = cluster.members.map((member, i) => readingOf(member, seconds, before[i]!, after[i]!));
    return { result, readings };
  } finally {
    clearInterval(timer);
    await polling;
    rmSync(whileFile, { force: true });
  }
}
