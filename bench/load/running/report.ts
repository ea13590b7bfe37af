/** What was found of a running cluster, as text and as one JSON line. */
import type { LoadResult } from "../generators.js";
import { quantile } from "../metrics.js";
import { number, table } from "../report.js";
import type { Scenario } from "../scenarios.js";
import { latencyOf } from "../statistics.js";
import type { MemberReading } from "./monitor.js";
import type { RunningCluster, RunningMember } from "./running-cluster.js";
import { budgetsOf, latencyLimit, rateLimit, type Budget, type Finding } from "./verdict.js";

export interface Measured {
  readonly scenario: Scenario;
  readonly result: LoadResult;
  readonly readings: readonly MemberReading[];
}

export function memberTable(members: readonly RunningMember[]): string {
  const row = ({ name, version, isLeader, dbBytes }: RunningMember): string[] => [
    name,
    version,
    isLeader ? "leader" : "follower",
    number(dbBytes / 2 ** 20, 0),
  ];
  return table([["member", "version", "role", "database, MiB"], ...members.map(row)]);
}

function resultTable(measured: readonly Measured[]): string {
  const head = ["scenario", "req/s", "mean ms", "p50 ms", "p99 ms", "failed", "fsync p99 ms", "cores per member"];
  const row = ({ scenario, result, readings }: Measured): string[] => {
    const { mean, p50, p99 } = latencyOf(result.latency!);
    const fsyncs = readings.map((reading) => quantile(reading.fsyncs, 0.99) * 1000);
    return [
      scenario.title,
      number(result.requestsPerSecond, 0),
      ...[mean, p50, p99].map((ms) => number(ms, 2)),
      String(result.failed),
      number(Math.max(...fsyncs.filter(Number.isFinite)), 1),
      readings.map(({ cpuSeconds, seconds }) => (cpuSeconds / seconds).toFixed(2)).join(" "),
    ];
  };
  return table([head, ...measured.map(row)]);
}

function budgetTable(budgets: readonly Budget[]): string {
  const row = ({ what, value, max, unit, met }: Budget): string[] => [
    what,
    `${number(value, unit === "" ? 0 : 1)} ${unit}`.trim(),
    `${max} ${unit}`.trim(),
    met ? "met" : "not met",
  ];
  return table([["budget", "measured", "limit", "status"], ...budgets.map(row)]);
}

const partsText = ({ parts }: Finding, say: (value: number) => string): string =>
  Object.entries(parts)
    .map(([name, value]) => `${name} ${say(value)}`)
    .join(", ");

export function reportRun(cluster: RunningCluster, measured: readonly Measured[]): void {
  const of = (name: string): Measured | undefined => measured.find(({ scenario }) => scenario.name === name);
  console.log(`${resultTable(measured)}\n`);
  const offered = of("put-2k")?.result.latency;
  const budgets = budgetsOf(
    measured.flatMap(({ readings }) => readings),
    offered ? latencyOf(offered).p99 : Number.NaN,
  );
  console.log(`${budgetTable(budgets)}\n`);
  const single = of("put-1x1");
  const latency = single && latencyLimit(single.readings, latencyOf(single.result.latency!).mean);
  if (latency) {
    const parts = partsText(latency, (ms) => `${ms.toFixed(2)} ms`);
    console.log(`The latency of a single put is dominated by the ${latency.limit}: ${parts}.`);
  }
  const many = of("put-100x10");
  const rate =
    many &&
    rateLimit(many.readings, {
      generatorShare: (many.result.ownCpuUs * many.result.requestsPerSecond) / 1e6,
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
