/** Pure calculations: latency by phase, and the search for the highest rate. */
import { latencyOf, newHistogram, recordMs } from "../statistics.js";
import type { Sample } from "./generator.js";

/** Results by the label of their table row. */
export type Readings = Readonly<Record<string, number>>;

/** Maintenance operations. If several are in progress, an update belongs to the phase of the first. */
export const operations = ["defragmentation", "snapshot", "compaction", "list"] as const;
export type Operation = (typeof operations)[number];

/** A period in Unix time. */
export interface Period {
  readonly startMs: number;
  readonly endMs: number;
}

export interface Span extends Period {
  readonly operation: Operation;
  /** The error message, if the operation failed. */
  readonly error?: string;
}

export const includes = ({ startMs, endMs }: Period, timeMs: number): boolean => startMs <= timeMs && timeMs < endMs;

export const dueIn = (samples: readonly Sample[], period: Period): Sample[] =>
  samples.filter(({ dueMs }) => includes(period, dueMs));

export function phaseOf({ dueMs }: Sample, spans: readonly Span[]): Operation | "steady" {
  return operations.find((name) => spans.some((span) => span.operation === name && includes(span, dueMs))) ?? "steady";
}

/** Returns the percentiles and counts of the updates, or nothing if there are none. */
export function latencyReadings(name: string, samples: readonly Sample[]): Readings {
  if (samples.length === 0) return {};
  const histogram = newHistogram();
  for (const { latencyMs } of samples) recordMs(histogram, latencyMs);
  const { p50, p99, p999 } = latencyOf(histogram);
  return {
    [`${name}: p50, ms`]: p50,
    [`${name}: p99, ms`]: p99,
    [`${name}: p99.9, ms`]: p999,
    [`${name}: updates`]: samples.length,
    [`${name}: failed updates`]: samples.filter(({ hasFailed }) => hasFailed).length,
  };
}

/** Returns the latency in each phase, and the mean duration of its operations. */
export function phaseReadings(samples: readonly Sample[], spans: readonly Span[]): Readings {
  const readings: Record<string, number> = {};
  for (const phase of ["steady", ...[...operations].reverse()]) {
    const inPhase = samples.filter((sample) => phaseOf(sample, spans) === phase);
    Object.assign(readings, latencyReadings(phase, inPhase));
    const own = spans.filter(({ operation }) => operation === phase);
    if (own.length > 0) readings[`${phase}: duration, s`] = totalSeconds(own) / own.length;
  }
  return readings;
}

const totalSeconds = (periods: readonly Period[]): number =>
  periods.reduce((sum, { startMs, endMs }) => sum + endMs - startMs, 0) / 1000;

/** Returns the number of updates per second that succeeded during the periods. */
export function throughput(samples: readonly Sample[], periods: readonly Period[]): number {
  const completed = samples.filter(
    ({ dueMs, latencyMs, hasFailed }) => !hasFailed && periods.some((period) => includes(period, dueMs + latencyMs)),
  );
  return completed.length / totalSeconds(periods);
}

/**
 * Doubles or halves the rate until one rate has passed and one has failed, and then bisects. Returns the highest rate
 * that passed, or 0, and the lowest that failed, or Infinity.
 */
export async function searchRate(
  { rate, steps }: { rate: number; steps: number },
  passes: (rate: number) => Promise<boolean>,
): Promise<{ passed: number; failed: number }> {
  let [passed, failed] = [0, Infinity];
  for (let step = 0; step < steps; step++) {
    if (await passes(rate)) passed = rate;
    else failed = rate;
    rate = Math.ceil(failed === Infinity ? 2 * passed : passed === 0 ? failed / 2 : Math.sqrt(passed * failed));
  }
  return { passed, failed };
}
