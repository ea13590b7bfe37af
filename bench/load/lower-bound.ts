/**
 * Measures the lowest latency that this machine allows in a scenario: the loopback round trips that Raft needs, plus one
 * fdatasync for a put, at the scenario's arrival rate. See native/core/examples/lower_bound.rs.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { BenchOptions } from "./options.js";
import { runForOutput } from "./programs.js";
import type { Scenario } from "./scenarios.js";
import { latencyOf, newHistogram, recordMs, type Latency } from "./statistics.js";

const samplesMax = 2000;
const graceMs = 120_000;

/** Returns whether a scenario has a lower bound. At saturation, latency is the time spent in queues. */
export function hasLowerBound({ rate, connections, streams }: Scenario): boolean {
  return rate > 0 || connections * streams === 1;
}

/**
 * Returns the number of consecutive round trips of a request, for each member that receives requests. The client's own
 * is the first, the leader needs a second to reach a quorum, and a follower needs a third to reach the leader.
 */
export function roundTripsOf({ destination }: Scenario, members: number): number[] {
  if (members === 1) return [1];
  if (destination === "all") return [2, ...Array.from({ length: members - 1 }, () => 3)];
  return [destination === "leader" ? 2 : 3];
}

export async function measureLowerBound(
  program: string,
  scenario: Scenario,
  members: number,
  { folder, measureMs }: BenchOptions,
): Promise<Latency> {
  const { rate, durations, call } = scenario;
  const ms = Math.ceil(measureMs * durations);
  const count = rate === 0 ? samplesMax : Math.min(samplesMax, Math.ceil((rate * ms) / 1000));
  const dir = mkdtempSync(join(folder, "etcd-ts-bench-bound-"));
  try {
    const args = [dir, roundTripsOf(scenario, members).join(), call === "put" ? "1" : "0", `${rate}`, `${count}`];
    const histogram = newHistogram();
    for (const each of JSON.parse(await runForOutput(program, args, ms + graceMs)) as number[])
      recordMs(histogram, each);
    return latencyOf(histogram);
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}
