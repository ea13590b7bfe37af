/** Summarizes the measurements of an existing cluster as plain data, from which all forms of the report are made. */
import { diskVerdictOf, syncCountsOf, worstDiskVerdict } from "../../../src/tools/tuning/index.js";
import { histogramSum, meanMs, quantile, upperBound } from "../metrics.js";
import type { BenchOptions } from "../options.js";
import { percentilePoints } from "../plot.js";
import { latencyOf } from "../statistics.js";
import { budgetsOf, latencyBottleneck, throughputBottleneck } from "./diagnosis.js";
import type { MemberReading, ScenarioMeasurement } from "./monitor.js";
import type { RunningMember } from "./running-cluster.js";
import type { Survey } from "./survey.js";
import { evidenceOf, tuningOf } from "./tuning.js";

/** A value that could not be measured is NaN. */
export type Run = ReturnType<typeof summarizeRun>;

export function summarizeRun(
  members: readonly (RunningMember & { readonly server: string })[],
  survey: Survey,
  measured: readonly ScenarioMeasurement[],
  options: BenchOptions,
) {
  const [single, offered, many] = ["put-1x1", "put-2k", "put-100x10"].map((name) =>
    measured.find(({ scenario, result }) => scenario.name === name && result.latency!.totalCount > 0),
  );
  const readings = measured.flatMap((each) => each.readings);
  const syncs = members.map(({ name }) => summarizeSyncs(name, readings));
  const slowDisks = syncs.filter(({ verdict }) => verdict === "slow").length;
  const budgets = budgetsOf(readings, offered ? latencyOf(offered.result.latency!).p99 : Number.NaN, survey.settings);
  const failed = measured.reduce((sum, { result }) => sum + result.failed, 0);
  if (worstDiskVerdict(syncs.map(({ verdict }) => verdict)) !== "inconclusive")
    budgets.unshift({ what: "members with a slow disk", value: slowDisks, max: 0, unit: "", met: slowDisks === 0 });
  budgets.push({ what: "failed requests", value: failed, max: 0, unit: "", met: failed === 0 });
  const evidence = evidenceOf(survey, measured, options);
  return {
    bench: "endpoints",
    time: new Date().toISOString(),
    valueBytes: options.valueBytes,
    settings: survey.settings ?? undefined,
    members,
    scenarios: measured.map(summarizeScenario),
    syncs,
    budgets,
    latency:
      single &&
      latencyBottleneck(single.readings, {
        putMeanMs: latencyOf(single.result.latency!).mean,
        roundTripMs: survey.quorumRoundTripMs,
      }),
    rate:
      many &&
      throughputBottleneck(many.readings, {
        generatorShare: (many.result.generatorCpuUs * many.result.requestsPerSecond) / 1e6,
        putMeanMs: latencyOf(many.result.latency!).mean,
        roundTripMs: survey.quorumRoundTripMs,
      }),
    // Failed requests distort the rates and pauses on which the advice rests.
    tuning: evidence && failed === 0 ? tuningOf(evidence) : undefined,
    isTuningWithheld: evidence !== undefined && failed > 0,
  };
}

/** An overloaded cluster may still be working on the requests of the warm-up when the measurement ends. */
const unknownLatency = { mean: NaN, p50: NaN, p90: NaN, p99: NaN, p999: NaN, max: NaN };

function summarizeScenario({ scenario, result, readings, isShortened }: ScenarioMeasurement) {
  const histogram = result.latency!;
  const hasSamples = histogram.totalCount > 0;
  return {
    name: scenario.name,
    title: scenario.title,
    offeredPutsPerSecond: scenario.call === "put" ? scenario.rate : 0,
    requestsPerSecond: result.requestsPerSecond,
    failed: result.failed,
    errors: (result.errors ?? []).map(([error, count]) => ({ error, count })),
    isShortened,
    latency: hasSamples ? latencyOf(histogram) : unknownLatency,
    percentiles: hasSamples ? percentilePoints(histogram) : [],
    members: readings.map(({ member, cpuSeconds, seconds, fsyncs }) => ({
      name: member.name,
      cpuCores: cpuSeconds / seconds,
      fsyncP99Ms: quantile(fsyncs, 0.99) * 1000,
    })),
  };
}

/** Summarizes one member's WAL syncs in all scenarios. */
function summarizeSyncs(name: string, readings: readonly MemberReading[]) {
  const syncs = readings
    .filter(({ member }) => member.name === name)
    .map(({ fsyncs }) => fsyncs)
    .reduce(histogramSum);
  const counts = syncCountsOf(syncs.buckets);
  return {
    name,
    verdict: diskVerdictOf(counts),
    p99Ms: 1000 * quantile(syncs, 0.99),
    count: syncs.count,
    meanMs: meanMs(syncs),
    maxMs: 1000 * upperBound(syncs),
    percentOverBudget: (100 * counts.nvme) / counts.samples,
  };
}
