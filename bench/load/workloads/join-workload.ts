/** Workload in which an empty member joins a cluster that holds 1 GB, while puts are measured. */
import type { ServerCluster } from "../server-cluster.js";
import { fill } from "./store-workloads.js";
import { putResultRows, putGoal, ratioToEtcd, type Workload } from "./workload.js";

export const joinWorkload: Workload<ServerCluster> = {
  name: "join",
  title: "an empty member joins a cluster with 1 GB",
  resultRows: {
    ms: ["time until it serves, ms", 0],
    ...putResultRows,
  },
  run: async (context) => {
    const { server } = context;
    // 4 KiB values keep the fill short.
    const count = context.scaled(230_000);
    await fill(context, count, count * 1000, 4096);
    const calmP99 = await context.putsP99(context.scaled(8000));
    const join = async (): Promise<number> => {
      const startMs = performance.now();
      await server.cluster.add(server.implementation.command);
      return performance.now() - startMs;
    };
    const [putP99, ms] = await context.putsP99While(join);
    await server.check();
    return { ms, calmP99, putP99 };
  },
  goals: (ours, etcd) => [
    { goal: "time relative to etcd (at most)", value: ratioToEtcd("ms", ours, etcd), max: 0.6 },
    putGoal(ours, etcd),
  ],
};
