/** Latency histograms, and medians over runs. */
import { readFileSync } from "node:fs";
import { build, type Histogram } from "hdr-histogram-js";

/** Latencies are recorded in units of 100 ns, as the load generator writes them. */
const unitsPerMs = 10_000;

/** Percentiles and mean in milliseconds. */
export interface Latency {
  readonly mean: number;
  readonly p50: number;
  readonly p90: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
}

export function newHistogram(): Histogram {
  return build({ numberOfSignificantValueDigits: 3, bitBucketSize: 64 });
}

/** Records the latencies in a file of little-endian u32 values, in units of 100 ns. */
export function recordFile(histogram: Histogram, path: string): void {
  const bytes = readFileSync(path);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  for (let at = 0; at + 4 <= bytes.length; at += 4) histogram.recordValue(Math.max(1, view.getUint32(at, true)));
}

export function recordMs(histogram: Histogram, milliseconds: number): void {
  histogram.recordValue(Math.max(1, Math.round(milliseconds * unitsPerMs)));
}

/** Returns the latency at a percentile between 0 and 100. */
export function percentileMs(histogram: Histogram, percentile: number): number {
  return histogram.getValueAtPercentile(percentile) / unitsPerMs;
}

export function latencyOf(histogram: Histogram): Latency {
  const at = (percentile: number): number => percentileMs(histogram, percentile);
  return {
    mean: histogram.mean / unitsPerMs,
    p50: at(50),
    p90: at(90),
    p99: at(99),
    p999: at(99.9),
    max: at(100),
  };
}

/** Returns the median, or NaN for an empty list. For an even count, it is the mean of the two middle values. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  if (sorted.length === 0) return Number.NaN;
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

/** Divides the results of each run. Pairing them cancels out changes in the machine's speed between runs. */
export function ratiosOf(dividends: readonly number[], divisors: readonly number[]): number[] {
  return dividends.map((value, run) => value / (divisors[run] ?? Number.NaN));
}

/** Returns the median of each statistic over the runs. */
export function medianLatency(runs: readonly Latency[]): Latency {
  const medianOf = (name: keyof Latency): number => median(runs.map((run) => run[name]));
  return {
    mean: medianOf("mean"),
    p50: medianOf("p50"),
    p90: medianOf("p90"),
    p99: medianOf("p99"),
    p999: medianOf("p999"),
    max: medianOf("max"),
  };
}
