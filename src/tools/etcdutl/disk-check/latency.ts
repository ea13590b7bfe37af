/** Summarizes latency samples as percentiles, and omits those for which there are too few samples. */
import { p99SamplesMin, syncBudgetMs, tailSamplesMin, type SyncCounts } from "../../tuning/index.js";

export const p999SamplesMin = 1000 * tailSamplesMin;

/** Times are in milliseconds. A percentile is null if there are too few samples for it. */
export interface Latency {
  readonly samples: number;
  /** Number of samples that took longer than each budget. */
  readonly samplesOver: Omit<SyncCounts, "samples">;
  readonly p50Ms: number;
  readonly p99Ms: number | null;
  readonly p999Ms: number | null;
  readonly maxMs: number;
}

/** Computes percentiles by the nearest-rank method, to the microsecond. There must be at least one sample. */
export function latencyOf(samplesMs: readonly number[]): Latency {
  const sorted = Float64Array.from(samplesMs, (ms) => Math.round(ms * 1000) / 1000).sort();
  const samples = sorted.length;
  const at = (perMille: number): number => sorted[Math.ceil((samples * perMille) / 1000) - 1]!;
  const countOver = (limitMs: number): number => sorted.filter((ms) => ms > limitMs).length;
  return {
    samples,
    samplesOver: { nvme: countOver(syncBudgetMs.nvme), general: countOver(syncBudgetMs.general) },
    p50Ms: at(500),
    p99Ms: samples >= p99SamplesMin ? at(990) : null,
    p999Ms: samples >= p999SamplesMin ? at(999) : null,
    maxMs: at(1000),
  };
}

export const msText = (ms: number): string => `${ms.toFixed(ms < 10 ? 3 : 1)} ms`;
