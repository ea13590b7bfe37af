/** Summarizes latency samples as percentiles, and omits those for which there are too few samples. */
import { syncBudgetMs } from "../../tuning/index.js";

/** The budget for the p99 of a WAL write with its fdatasync, which an NVMe disk meets. */
export const budgetMs = syncBudgetMs.nvme;
/** Number of samples that must lie above a percentile, so that a single outlier does not determine it. */
export const tailSamplesMin = 10;
export const p99SamplesMin = 100 * tailSamplesMin;
export const p999SamplesMin = 1000 * tailSamplesMin;

/** Times are in milliseconds. A percentile is null if there are too few samples for it. */
export interface Latency {
  readonly samples: number;
  /** Number of samples that took `budgetMs` or longer. */
  readonly samplesOverBudget: number;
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
  return {
    samples,
    samplesOverBudget: sorted.filter((ms) => ms >= budgetMs).length,
    p50Ms: at(500),
    p99Ms: samples >= p99SamplesMin ? at(990) : null,
    p999Ms: samples >= p999SamplesMin ? at(999) : null,
    maxMs: at(1000),
  };
}

export const msText = (ms: number): string => `${ms.toFixed(ms < 10 ? 3 : 1)} ms`;
