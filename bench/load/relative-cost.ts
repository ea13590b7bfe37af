/**
 * Compares the cost of puts on servers that differ in one feature. Such differences are smaller than the variation of
 * the machine's speed within seconds, so the load alternates between the servers in many short rounds.
 */
import type { LoadResult, LoadSettings } from "./generators.js";

/** Loads one server or cluster for the given time. */
export type Load = (duration: Pick<LoadSettings, "warmupMs" | "measureMs">) => Promise<LoadResult>;

/** Results of one server, divided by those of the baseline. */
export interface RelativeCost {
  readonly throughput: number;
  readonly cpuPerPut: number;
}

const warmUpMs = 1500;
const roundMs = 250;

/** Returns the cost of each of `others` relative to `baseline`. Each round starts with a different server. */
export async function relativeCosts(baseline: Load, others: readonly Load[], rounds: number): Promise<RelativeCost[]> {
  const sums = [baseline, ...others].map((load) => ({ load, puts: 0, cpuNs: 0, rate: 0 }));
  for (const { load } of sums) await load({ warmupMs: 0, measureMs: warmUpMs });
  for (let step = 0; step < rounds * sums.length; step++) {
    const sum = sums[(step + Math.floor(step / sums.length)) % sums.length]!;
    const { threads, completed, requestsPerSecond } = await sum.load({ warmupMs: 50, measureMs: roundMs });
    sum.puts += completed;
    sum.cpuNs += threads.reduce((all, { cpuNs }) => all + cpuNs, 0);
    sum.rate += requestsPerSecond;
  }
  const base = sums[0]!;
  return sums.slice(1).map(({ puts, cpuNs, rate }) => ({
    throughput: rate / base.rate,
    cpuPerPut: cpuNs / puts / (base.cpuNs / base.puts),
  }));
}
