/** Prints the results for an existing cluster, as text and as one JSON line. */
import type { LoadResult } from "../generators.js";
import { quantile } from "../metrics.js";
import { formatNumber, table } from "../report.js";
import type { Scenario } from "../scenarios.js";
import { latencyOf } from "../statistics.js";
import type { MemberReading } from "./monitor.js";
import type { RunningCluster, RunningMember } from "./running-cluster.js";
import { budgetsOf, latencyBottleneck, throughputBottleneck, type Budget, type Diagnosis } from "./diagnosis.js";

export interface ScenarioMeasurement {
  readonly scenario: Scenario;
  readonly result: LoadResult;
  readonly readings: readonly MemberReading[];
}

export function memberTable(members: readonly RunningMember[]): string {
  const row = ({ name, version, isLeader, dbBytes }: RunningMember): string[] => [
    name,
    version,
    isLeader ? "leader" : "follower",
    formatNumber(dbBytes / 2 ** 20, 0),
  ];
  return table([["member", "version", "role", "database, MiB"], ...members.map(row)]);
}

function resultTable(measured: readonly ScenarioMeasurement[]): string {
  const head = ["scenario", "req/s", "mean ms", "p50 ms", "p99 ms", "failed", "fsync p99 ms", "cores per member"];
  const row = ({ scenario, result, readings }: ScenarioMeasurement): string[] => {
    const { mean, p50, p99 } = latencyOf(result.latency!);
    const fsyncs = readings.map((reading) => quantile(reading.fsyncs, 0.99) * 1000);
    return [
      scenario.title,
      formatNumber(result.requestsPerSecond, 0),
      ...[mean, p50, p99].map((ms) => formatNumber(ms, 2)),
      String(result.failed),
      formatNumber(Math.max(...fsyncs.filter(Number.isFinite)), 1),
      readings.map(({ cpuSeconds, seconds }) => (cpuSeconds / seconds).toFixed(2)).join(" "),
    ];
  };
  return table([head, ...measured.map(row)]);
}

function budgetTable(budgets: readonly Budget[]): string {
  const row = ({ what, value, max, unit, met }: Budget): string[] => [
    what,
    `${formatNumber(value, unit === "" ? 0 : 1)} ${unit}`.trim(),
    `${max} ${unit}`.trim(),
    met ? "met" : "not met",
  ];
  return table([["budget", "measured", "limit", "status"], ...budgets.map(row)]);
}

const partsText = ({ parts }: Diagnosis, format: (value: number) => string): string =>
  Object.entries(parts)
    .map(([name, value]) => `${name} ${format(value)}`)
    .join(", ");

export function reportRun(cluster: RunningCluster, measured: readonly ScenarioMeasurement[]): void {
  const measurementOf = (name: string): ScenarioMeasurement | undefined =>
    measured.find(({ scenario }) => scenario.name === name);
  console.log(`${resultTable(measured)}\n`);
  const offered = measurementOf("put-2k")?.result.latency;
  const budgets = budgetsOf(
    measured.flatMap(({ readings }) => readings),
    offered ? latencyOf(offered).p99 : Number.NaN,
  );
  const failed = measured.reduce((sum, { result }) => sum + result.failed, 0);
  budgets.push({ what: "failed requests", value: failed, max: 0, unit: "", met: failed === 0 });
  console.log(`${budgetTable(budgets)}\n`);
  const single = measurementOf("put-1x1");
  const latency = single && latencyBottleneck(single.readings, latencyOf(single.result.latency!).mean);
  if (latency) {
    const parts = partsText(latency, (ms) => `${ms.toFixed(2)} ms`);
    console.log(`The latency of a single put is dominated by the ${latency.limit}: ${parts}.`);
  }
  const many = measurementOf("put-100x10");
  const rate =
    many &&
    throughputBottleneck(many.readings, {
      generatorShare: (many.result.generatorCpuUs * many.result.requestsPerSecond) / 1e6,
      putMeanMs: latencyOf(many.result.latency!).mean,
    });
  if (rate) {
    const parts = partsText(rate, (share) => `${(100 * share).toFixed(0)} % busy`);
    console.log(`Put throughput is limited by the ${rate.limit}: ${parts}.`);
  }
  const scenarios = measured.map(({ scenario, result, readings }) => ({
    name: scenario.name,
    requestsPerSecond: result.requestsPerSecond,
    failed: result.failed,
    latency: latencyOf(result.latency!),
    members: readings.map(({ member, cpuSeconds, seconds, fsyncs }) => ({
      name: member.name,
      cpuCores: cpuSeconds / seconds,
      fsyncP99Ms: quantile(fsyncs, 0.99) * 1000,
    })),
  }));
  const { members } = cluster;
  console.log(`\n${JSON.stringify({ bench: "endpoints", members, scenarios, budgets, latency, rate })}`);
}
