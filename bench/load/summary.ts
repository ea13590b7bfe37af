/** Summarizes the runs as medians and evaluates the performance goals. */
import type { Histogram } from "hdr-histogram-js";
import type { ContentRun } from "./content.js";
import type { LoadResult } from "./generators.js";
import type { ResidentMiB } from "./machine.js";
import type { ServerRun, Suite } from "./scenario-runs.js";
import type { Limit, Scenario } from "./scenarios.js";
import { latencyOf, median, medianLatency, newHistogram, ratiosOf, type Latency } from "./statistics.js";
import { medianWal, walRatios, type DiskLatency, type WalRun } from "./wal.js";

/** Results of one server in one scenario, as medians over the runs. */
export interface ScenarioResults {
  readonly requestsPerSecond: number;
  readonly cpuUs: number;
  readonly generatorCpuUs: number;
  readonly failed: number;
  readonly foreignCpu: number;
  /** Latency in milliseconds. */
  readonly latency: Latency | null;
}

/** A result of a scenario. `rate` is in requests per second, `cpu` in µs, and the latencies in ms. */
export type Quantity = "rate" | "cpu" | keyof Latency;

export interface ScenarioSummary {
  readonly scenario: Scenario;
  readonly members: number;
  readonly ours: ScenarioResults;
  readonly etcd: ScenarioResults;
  readonly runs: Readonly<Record<ServerKind, readonly LoadResult[]>>;
}

/** A performance goal of the project and whether the results meet it. */
export interface GoalResult {
  readonly goal: string;
  readonly value: number;
  readonly limit: number;
  /** The stretch target, if there is one. */
  readonly aim: number | null;
  readonly met: boolean;
}

export type ServerKind = "ours" | "etcd";
export type RunsByServer = Readonly<Record<ServerKind, readonly ServerRun[]>>;

export function summarize({ members, scenarios }: Suite, serverRuns: RunsByServer): ScenarioSummary[] {
  return scenarios.map((scenario) => {
    const resultsOf = (kind: ServerKind): LoadResult[] =>
      serverRuns[kind].map(({ results }) => results.get(scenario.name)!);
    const runs = { ours: resultsOf("ours"), etcd: resultsOf("etcd") };
    const [ours, etcd] = [medianResults(runs.ours), medianResults(runs.etcd)];
    return { scenario, members, ours, etcd, runs };
  });
}

/** Returns the scenario's title, preceded by the size of the cluster. */
export function titleOf({ scenario, members }: ScenarioSummary): string {
  return `${members === 1 ? "1 member" : `${members} members`}: ${scenario.title}`;
}

export function quantitiesOf(result: LoadResult): Readonly<Record<Quantity, number>> {
  return { rate: result.requestsPerSecond, cpu: result.cpuUs, ...latencyOfResult(result) };
}

/** Returns a quantity's value in each run. */
export function valuesOf({ runs }: ScenarioSummary, serverKind: ServerKind, quantity: Quantity): number[] {
  return runs[serverKind].map((result) => quantitiesOf(result)[quantity]);
}

/** Returns etcd-ts's value divided by etcd's, for each run. */
export function ratiosToEtcd(summary: ScenarioSummary, quantity: Quantity): number[] {
  return ratiosOf(valuesOf(summary, "ours", quantity), valuesOf(summary, "etcd", quantity));
}

/** Returns each run's p99 relative to the p99 at 200 puts per second. Empty if that scenario is not among `all`. */
export function p99Growth(summary: ScenarioSummary, all: readonly ScenarioSummary[], serverKind: ServerKind): number[] {
  const base = all.find(({ scenario, members }) => scenario.name === "put-200" && members === summary.members);
  return base === undefined ? [] : ratiosOf(valuesOf(summary, serverKind, "p99"), valuesOf(base, serverKind, "p99"));
}

function medianResults(results: readonly LoadResult[]): ScenarioResults {
  const medianOf = (pick: (result: LoadResult) => number): number => median(results.map(pick));
  return {
    requestsPerSecond: medianOf((result) => result.requestsPerSecond),
    cpuUs: medianOf((result) => result.cpuUs),
    generatorCpuUs: medianOf((result) => result.generatorCpuUs),
    failed: results.reduce((sum, { failed }) => sum + failed, 0),
    foreignCpu: medianOf((result) => result.foreignCpu),
    latency: medianLatency(results.map(latencyOfResult)),
  };
}

function latencyOfResult({ latency, latencyMs }: LoadResult): Latency {
  if (latency !== null) return latencyOf(latency);
  const { mean, p50, p99 } = latencyMs ?? { mean: Number.NaN, p50: Number.NaN, p99: Number.NaN };
  return { mean, p50, p99, p90: Number.NaN, p999: Number.NaN, max: Number.NaN };
}

/** Merges one scenario's latency histograms from all runs. */
export function mergedLatency(results: readonly LoadResult[]): Histogram {
  const merged = newHistogram();
  for (const { latency } of results) if (latency !== null) merged.add(latency);
  return merged;
}

const ratioGoals = [
  ["rate", "req/s"],
  ["mean", "mean latency"],
  ["p50", "p50"],
  ["p99", "p99"],
  ["cpu", "CPU per request"],
] as const;

/** Evaluates the goals for which there are measurements. A ratio is the median of the ratios of the runs. */
export function evaluateGoals(
  summaries: readonly ScenarioSummary[],
  { fastFsyncShare }: ServerSummary,
  wal: readonly WalRun[],
): GoalResult[] {
  const found: GoalResult[] = [];
  const add = (goal: string, value: number, limit: Limit | undefined): void => {
    if (limit === undefined) return;
    const met = limit.min === undefined ? value <= limit.max! : value >= limit.min;
    found.push({ goal, value, limit: limit.min ?? limit.max!, aim: limit.aim ?? null, met });
  };
  for (const summary of summaries) {
    const [title, { goals, generator }] = [titleOf(summary), summary.scenario];
    for (const [quantity, name] of ratioGoals) {
      const goal = `${generator === "none" ? "CPU" : name} relative to etcd (at ${quantity === "rate" ? "least" : "most"})`;
      add(`${title}: ${goal}`, median(ratiosToEtcd(summary, quantity)), goals[quantity]);
    }
    add(`${title}: p99 in ms (NVMe budget, at most)`, summary.ours.latency!.p99, goals.p99Ms);
    const growth = p99Growth(summary, summaries, "ours");
    if (growth.length > 0) add(`${title}: p99 relative to 200/s (at most)`, median(growth), goals.p99Growth);
    add(`${title}: share of WAL fsyncs within 1 ms (NVMe budget, at least)`, fastFsyncShare, goals.fastFsyncs);
  }
  for (const { of, limit } of walLimits) {
    for (const baseline of ["fio", "loop"] as const) {
      const ratios = wal.length === 0 ? null : walRatios(wal, of, baseline);
      if (ratios === null) continue;
      add(`WAL from ${of}: p50 relative to the ${baseline} baseline (at most)`, ratios.p50, { max: limit });
      add(`WAL from ${of}: p99 relative to the ${baseline} baseline (at most)`, ratios.p99, { max: limit });
    }
  }
  return found;
}

const walLimits = [
  { of: "rust", limit: 1.25 },
  { of: "js", limit: 1.75 },
] as const;

/** Medians of the values that are measured once per run. */
export interface ServerSummary {
  readonly fastFsyncShare: number;
}

export function summarizeServer(runs: readonly ServerRun[]): ServerSummary {
  return { fastFsyncShare: median(runs.map(({ fastFsyncShare }) => fastFsyncShare)) };
}

/** Returns the medians of startup time and memory. */
export function summarizeContent(runs: readonly ContentRun[]): ContentRun {
  const medianOf = (pick: (run: ContentRun) => number): number => median(runs.map(pick));
  const memoryOf = (pick: (run: ContentRun) => ResidentMiB): ResidentMiB => ({
    total: medianOf((run) => pick(run).total),
    anonymous: medianOf((run) => pick(run).anonymous),
  });
  return {
    startMs: medianOf((run) => run.startMs),
    fresh: memoryOf((run) => run.fresh),
    revision: medianOf((run) => run.revision),
    loaded: memoryOf((run) => run.loaded),
    restartMs: medianOf((run) => run.restartMs),
    restarted: memoryOf((run) => run.restarted),
  };
}

export type WalSummary = Readonly<Record<keyof WalRun, DiskLatency | null>>;

export function summarizeWal(runs: readonly WalRun[]): WalSummary {
  return {
    fio: medianWal(runs, "fio"),
    loop: medianWal(runs, "loop"),
    rust: medianWal(runs, "rust"),
    js: medianWal(runs, "js"),
  };
}
