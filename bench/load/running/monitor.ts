/**
 * Scrapes every member's /metrics before and after a scenario, and stops the load before the database reaches its
 * quota.
 */
import { rmSync, writeFileSync } from "node:fs";
import { cpus } from "node:os";
import type { LoadResult } from "../generators.js";
import { histogramDelta, peerRoundTrips, walFsync, type Histogram, type Metrics } from "../metrics.js";
import type { Scenario } from "../scenarios.js";
import type { RunningCluster, RunningMember } from "./running-cluster.js";
import { roomOf } from "./space.js";

/** One member's metrics over the duration of a scenario. */
export interface MemberReading {
  readonly member: RunningMember;
  readonly seconds: number;
  readonly fsyncs: Histogram;
  readonly walWrites: Histogram;
  readonly commits: Histogram;
  /** Covers the member's whole lifetime, because members measure round trips only occasionally. */
  readonly roundTrips: Histogram;
  readonly cpuSeconds: number;
  /** Number of cores of the member's machine, if it reports them; otherwise of this machine. */
  readonly cores: number;
  readonly leaderChanges: number;
}

export interface ScenarioMeasurement {
  readonly scenario: Scenario;
  readonly result: LoadResult;
  readonly readings: readonly MemberReading[];
  /** Whether the scenario used up its share of the quota. */
  readonly isShortened: boolean;
}

const walWrites = "etcd_disk_wal_write_duration_seconds";
const commits = "etcd_disk_backend_commit_duration_seconds";
const leaderChanges = "etcd_server_leader_changes_seen_total";
const processCpu = "process_cpu_seconds_total";

const pollMs = 250;

/** Returns the highest number of leader changes that one member has seen in all of its readings. */
export function leaderChangesOf(readings: readonly MemberReading[]): number {
  const totals = new Map<string, number>();
  for (const each of readings) totals.set(each.member.id, (totals.get(each.member.id) ?? 0) + each.leaderChanges);
  return Math.max(0, ...totals.values());
}

function readingOf(member: RunningMember, seconds: number, before: Metrics, after: Metrics): MemberReading {
  const increase = (name: string): number => after.value(name) - before.value(name);
  const during = (name: string): Histogram => histogramDelta(before.histogram(name), after.histogram(name));
  return {
    member,
    seconds,
    fsyncs: during(walFsync),
    walWrites: during(walWrites),
    commits: during(commits),
    roundTrips: after.histogram(peerRoundTrips),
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
        if (cluster.members.some((member) => roomOf(member) === 0)) rmSync(whileFile, { force: true });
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
