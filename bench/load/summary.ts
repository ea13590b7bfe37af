/** Summarizes the runs as medians and evaluates the performance goals. */
import type { Histogram } from "hdr-histogram-js";
import type { ContentRun } from "./content.js";
import type { LoadResult } from "./generators.js";
import type { ResidentMiB } from "./machine.js";
import type { Scenario, ServerRun } from "./scenarios.js";
import { latencyOf, median, medianLatency, newHistogram, type Latency } from "./statistics.js";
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

export interface ScenarioSummary {
  readonly scenario: Scenario;
  readonly ours: ScenarioResults;
  readonly etcd: ScenarioResults;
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

export function summarize(chosen: readonly Scenario[], runs: RunsByServer): ScenarioSummary[] {
  return chosen.map((scenario) => ({
    scenario,
    ours: medianResults(resultsOf(runs.ours, scenario)),
    etcd: medianResults(resultsOf(runs.etcd, scenario)),
  }));
}

function resultsOf(runs: readonly ServerRun[], { name }: Scenario): LoadResult[] {
  return runs.map(({ results }) => results.get(name)!);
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
export function mergedLatency(runs: readonly ServerRun[], scenario: Scenario): Histogram {
  const merged = newHistogram();
  for (const { latency } of resultsOf(runs, scenario)) if (latency !== null) merged.add(latency);
  return merged;
}

/** Evaluates the goals for which there are measurements. */
export function evaluateGoals(
  summaries: readonly ScenarioSummary[],
  runs: RunsByServer,
  wal: readonly WalRun[],
): GoalResult[] {
  const found: GoalResult[] = [];
  const add = (goal: string, value: number, limit: { min?: number; max?: number; aim?: number }): void => {
    const met = limit.min === undefined ? value <= limit.max! : value >= limit.min;
    found.push({ goal, value, limit: limit.min ?? limit.max!, aim: limit.aim ?? null, met });
  };
  for (const { scenario, ours, etcd } of summaries) {
    const { title, goals } = scenario;
    if (goals.rate !== undefined) {
      add(`${title}: req/s relative to etcd (at least)`, ours.requestsPerSecond / etcd.requestsPerSecond, goals.rate);
    }
    if (goals.cpu !== undefined) {
      add(`${title}: CPU per request relative to etcd (at most)`, ours.cpuUs / etcd.cpuUs, goals.cpu);
    }
    if (goals.mean !== undefined) {
      add(`${title}: mean latency relative to etcd (at most)`, ours.latency!.mean / etcd.latency!.mean, goals.mean);
    }
    if (goals.p99Ms !== undefined) add(`${title}: p99 in ms (NVMe budget, at most)`, ours.latency!.p99, goals.p99Ms);
    if (goals.fastFsyncs !== undefined) {
      const share = median(runs.ours.map(({ fastFsyncShare }) => fastFsyncShare));
      add(`${title}: share of WAL fsyncs within 1 ms (NVMe budget, at least)`, share, goals.fastFsyncs);
    }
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
