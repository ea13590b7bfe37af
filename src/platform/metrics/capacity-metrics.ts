/** Metrics that show how near the process is to the limits of its host: CPU time by thread, cores and memory. */
import { readdirSync } from "node:fs";
import { availableParallelism } from "node:os";
import { cgroupCpuLimit, cgroupMemoryLimit, readIfPresent } from "../base/index.js";
import type { Registry } from "./registry.js";

/** Names of the threads that handle every write. Other threads come and go, and would leave series behind. */
const pipelineThreads = ["main", "edge", "wal", "apply"];
const ticksPerSecond = 100;

/** Returns the value of a line such as "RssAnon: 12 kB" in bytes, or NaN. */
const bytesIn = (path: string, name: string): number =>
  1024 * Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(readIfPresent(path) ?? "")?.[1]);

const anonymousBytes = (): number => bytesIn("/proc/self/status", "RssAnon");

/** Returns no IDs if the process has run out of file descriptors. */
function threadIds(): string[] {
  try {
    return readdirSync("/proc/self/task");
  } catch {
    return [];
  }
}

/** Returns the name and CPU time of each thread, in the order of their IDs. */
function threadTimes(): { name: string; seconds: number }[] {
  return threadIds().map((id) => {
    const [, name = "", rest = ""] = /\((.*)\) (.*)/.exec(readIfPresent(`/proc/self/task/${id}/stat`) ?? "") ?? [];
    const [user, system] = rest.split(" ").slice(11, 13);
    return {
      name: Number(id) === process.pid ? "main" : name,
      seconds: (Number(user) + Number(system)) / ticksPerSecond,
    };
  });
}

/** Registers nothing on a system without Linux's /proc. */
export function addCapacityMetrics(registry: Registry): void {
  if (Number.isNaN(anonymousBytes())) return;
  const threads = registry.counterVector("etcd_ts_thread_cpu_seconds_total");
  const cores = registry.gauge("etcd_ts_cpu_cores");
  const used = registry.gauge("etcd_ts_memory_bytes");
  const max = registry.gauge("etcd_ts_memory_max_bytes");
  registry.onCollect(() => {
    const times = threadTimes();
    for (const thread of pipelineThreads) {
      const named = times.filter(({ name }) => name === thread);
      named.forEach(({ seconds }, i) => threads.with({ thread, number: String(i) }).set(seconds));
    }
    cores.set(Math.min(availableParallelism(), cgroupCpuLimit()));
    used.set(anonymousBytes() || used.value);
    max.set(Math.min(cgroupMemoryLimit(), used.value + bytesIn("/proc/meminfo", "MemAvailable") || Infinity));
  });
}
