/** Checks that the values that a soak test samples every minute do not grow. */
import { median } from "./statistics.js";
import type { GoalResult } from "./summary.js";

/**
 * The sampled values and the factor by which each may grow. Latencies get more slack, because they vary with the disk
 * from minute to minute.
 */
export const soakMetrics = {
  memory: { title: "anonymous memory, MiB", growthMax: 1.1, isTime: false },
  files: { title: "open files", growthMax: 1, isTime: false },
  disk: { title: "data directory, MiB", growthMax: 1.1, isTime: false },
  p50: { title: "write p50, ms", growthMax: 1.5, isTime: true },
  p99: { title: "write p99, ms", growthMax: 1.5, isTime: true },
} as const;
export type SoakReading = Readonly<Record<keyof typeof soakMetrics, number>>;

/**
 * Compares the median of the last sixth of the readings with that of the second sixth. The first sixth is skipped
 * because the data and the WAL are still growing then. Latencies are instead compared with those of a `fresh` server
 * during the same minutes, because the machine's own latency changes within an hour.
 */
export function flatness(readings: readonly SoakReading[], fresh: readonly SoakReading[]): GoalResult[] {
  const sixth = Math.max(1, Math.floor(readings.length / 6));
  const from = Math.min(sixth, readings.length - sixth);
  return Object.entries(soakMetrics).map(([name, { title, growthMax, isTime }]) => {
    const medianOf = (part: readonly SoakReading[]): number =>
      median(part.map((one) => one[name as keyof SoakReading]));
    const value =
      medianOf(readings.slice(-sixth)) / medianOf(isTime ? fresh.slice(-sixth) : readings.slice(from, from + sixth));
    const goal = `${title}: final value relative to ${isTime ? "a fresh server" : "the early value"} (at most)`;
    return { goal, value, limit: growthMax, aim: null, met: value <= growthMax };
  });
}
