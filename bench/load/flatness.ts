/** Whether what a soak reads each minute stays where it is. */
import { median } from "./statistics.js";
import type { GoalResult } from "./summary.js";

/** What is read, and by how much it may grow: latencies differ from minute to minute with the disk. */
export const soakMetrics = {
  memory: { title: "anonymous memory, MiB", growthMax: 1.1, isTime: false },
  files: { title: "open files", growthMax: 1, isTime: false },
  disk: { title: "data directory, MiB", growthMax: 1.1, isTime: false },
  p50: { title: "write p50, ms", growthMax: 1.5, isTime: true },
  p99: { title: "write p99, ms", growthMax: 1.5, isTime: true },
} as const;
export type SoakReading = Readonly<Record<keyof typeof soakMetrics, number>>;

/**
 * Medians of the last sixth as multiples of those of the second: in the first one the data and the log fill up. Times are
 * held against those of a `young` server in the same minutes, since the machine's own change within an hour.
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
