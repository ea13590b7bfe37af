/** Measures put latency at increasing offered loads, with Poisson arrivals at all members, until the cluster saturates. */
import type { ServerCluster } from "../server-cluster.js";
import { percentileMs } from "../statistics.js";
import type { Workload } from "./workload.js";

const rates = [200, 500, 1000, 2000, 5000, 10_000, 20_000, 40_000, 80_000, 160_000];
const samplesMin = 1100;
const measureMsMin = 1500;
/** A cluster whose median latency exceeds this is building up a queue, so latency depends on the duration of the load. */
const saturatedP50Ms = 100;

export const offeredLoadWorkload: Workload<ServerCluster> = {
  name: "offered-load",
  title: "put latency by offered load",
  resultRows: { rate: [`highest step with no failures and a p50 below ${saturatedP50Ms} ms, puts/s`, 0] },
  run: async (context) => {
    const target = await context.server.target("all");
    await context.warmUp();
    await context.requests({ connections: 3, streams: 1, warmupMs: 0, measureMs: context.scaled(5500) }, target);
    const steps: { rate: number; p50: number; p99: number }[] = [];
    let sustained = 0;
    for (const rate of rates) {
      const measureMs = context.scaled(Math.max(measureMsMin, (1000 * samplesMin) / rate));
      const settings = { rate, isPoisson: true, connections: 30, warmupMs: context.scaled(300), measureMs };
      const { latency, failed } = await context.requests(settings, target);
      if (failed > 0) break;
      const [p50, p99] = [percentileMs(latency!, 50), percentileMs(latency!, 99)];
      steps.push({ rate, p50, p99 });
      if (p50 > saturatedP50Ms) break;
      sustained = rate;
    }
    for (const name of ["p50", "p99"] as const) {
      const points = steps.map((step) => [step.rate, step[name]] as const);
      context.addCurve("offered-load", `put ${name}, ${target.pids.length} members`, points);
    }
    return { rate: sustained };
  },
  goals: () => [],
};
