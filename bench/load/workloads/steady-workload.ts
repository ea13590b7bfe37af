/**
 * Runs puts for several minutes with the default --snapshot-count and periodic compactions, as in a production cluster.
 * Memory must level off after the initial phase, and the WAL and the database must not grow without bound.
 */
import type { ServerCluster } from "../server-cluster.js";
import { median, percentileMs } from "../statistics.js";
import type { Workload } from "./workload.js";

const minutes = 10;
const rate = 5000;
/**
 * Number of intervals that the time is divided into. After each, memory and WAL size are sampled and the store is
 * compacted.
 */
const parts = 10;
/** Allowed memory growth factor. Usage varies with where a member is in its cycle. */
const growthMax = 1.25;
/** Five segments of 64 MB, which is what etcd retains (--max-wals). */
const walMiBMax = 5 * 64;

export const steadyWorkload: Workload<ServerCluster> = {
  name: "steady",
  title: `${minutes} minutes of 5,000 puts per second`,
  resultRows: {
    early: ["resident memory of all members after a third of the time, MiB", 0],
    late: ["  at the end, MiB", 0],
    logEarly: ["leader's WAL after a third of the time, MiB", 0],
    logLate: ["  at the end, MiB", 0],
    p99: ["put p99, ms", 1],
    failed: ["failed puts", 0],
  },
  run: async (context) => {
    const { server } = context;
    const measureMs = context.scaled((minutes * 60_000) / parts);
    const memory: number[] = [];
    const walSizes: number[] = [];
    const p99: number[] = [];
    let failed = 0;
    for (let part = 0; part < parts; part++) {
      const puts = await context.requests({ connections: 10, rate, measureMs, keys: 10_000 });
      p99.push(percentileMs(puts.latency!, 99));
      failed += puts.failed;
      memory.push(context.memory());
      walSizes.push(server.walMiB());
      await server.call("KV/Compact", { revision: String(await server.revision()), physical: true });
    }
    const third = Math.round(parts / 3) - 1;
    return {
      early: memory[third]!,
      late: memory.at(-1)!,
      logEarly: walSizes[third]!,
      logLate: walSizes.at(-1)!,
      p99: median(p99),
      failed,
    };
  },
  goals: (ours) => [
    {
      goal: "final memory relative to that after a third of the time (at most)",
      value: ours["late"]! / ours["early"]!,
      max: growthMax,
    },
    { goal: "final WAL size, MiB (at most)", value: ours["logLate"]!, max: walMiBMax },
  ],
};
