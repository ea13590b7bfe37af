/** Whether what a soak reads each minute stays where it is. */
import { median } from "./statistics.js";
import type { Verdict } from "./summary.js";

/** What is read, and by how much it may grow: latencies differ from minute to minute with the disk. */
export const soakFigures = {
  memory: { title: "memory not backed by files, MiB", growthMax: 1.1 },
  files: { title: "open files", growthMax: 1 },
  disk: { title: "data folder, MiB", growthMax: 1.1 },
  p50: { title: "writes' p50, ms", growthMax: 1.5 },
  p99: { title: "writes' p99, ms", growthMax: 1.5 },
} as const;
export type SoakReading = Readonly<Record<keyof typeof soakFigures, number>>;

/** Medians of the last sixth as multiples of those of the second: in the first one the data and the log fill up. */
export function flatness(readings: readonly SoakReading[]): Verdict[] {
  const sixth = Math.max(1, Math.floor(readings.length / 6));
  const from = Math.min(sixth, readings.length - sixth);
  const [early, late] = [readings.slice(from, from + sixth), readings.slice(-sixth)];
  return Object.entries(soakFigures).map(([name, { title, growthMax }]) => {
    const of = (part: readonly SoakReading[]): number => median(part.map((one) => one[name as keyof SoakReading]));
    const value = of(late) / of(early);
    const goal = `${title}: at the end, times what it was early (at most)`;
    return { goal, value, limit: growthMax, aim: null, met: value <= growthMax };
  });
}
