/** Measures the CPU usage of servers that receive no requests. */
import { setTimeout as delay } from "node:timers/promises";
import { ForeignCpuMeter, type LoadResult, type LoadSettings } from "./generators.js";
import { cpuSecondsOf, preciseCpuSeconds, threadCpuNs } from "./machine.js";
import type { Target } from "./system-under-test.js";

/** Waits for `warmupMs`, then measures. The result's `cpuUs` is the CPU time per second instead of per request. */
export async function measureIdle(
  target: Target,
  { warmupMs, measureMs }: Pick<LoadSettings, "warmupMs" | "measureMs">,
): Promise<LoadResult> {
  const { pids } = target;
  const sample = (): { threads: Map<number, number>; seconds: number; atMs: number } => ({
    threads: new Map(pids.flatMap((pid) => [...threadCpuNs(pid)])),
    seconds: cpuSecondsOf(pids),
    atMs: performance.now(),
  });
  await delay(warmupMs);
  const meter = new ForeignCpuMeter(target);
  const before = sample();
  await delay(measureMs);
  const after = sample();
  const threads = [...after.threads].map(([id, ns]) => ({ cpuNs: ns - (before.threads.get(id) ?? 0) }));
  const cpuSeconds = preciseCpuSeconds(threads, after.seconds - before.seconds, pids.length);
  return {
    requestsPerSecond: 0,
    completed: 0,
    succeededMin: 0,
    succeededMax: 0,
    failed: 0,
    cpuUs: (cpuSeconds * 1e9) / (after.atMs - before.atMs),
    generatorCpuUs: Number.NaN,
    foreignCpu: meter.foreignCores(),
    threads: [],
    latency: null,
  };
}
