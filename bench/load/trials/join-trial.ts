/** A member without data joins a cluster that holds 1 GB, beside puts. */
import type { ServerCluster } from "../server-cluster.js";
import { fill } from "./store-trials.js";
import { putFigures, putGoal, times, type Trial } from "./trial.js";

export const joinTrial: Trial<ServerCluster> = {
  name: "join",
  title: "an empty member joins a cluster with 1 GB",
  figures: {
    ms: ["time until it serves, ms", 0],
    ...putFigures,
  },
  run: async (arena) => {
    const { server } = arena;
    // Values of 4 KiB, so that the fill is short; each new key is a page of its own, nearly.
    const count = arena.scaled(230_000);
    await fill(arena, count, count * 1000, 4096);
    const calmP99 = await arena.putsP99(arena.scaled(8000));
    const join = async (): Promise<number> => {
      const began = performance.now();
      await server.cluster.add(server.contestant.command);
      return performance.now() - began;
    };
    const [putP99, ms] = await arena.putsP99While(join);
    await server.check();
    return { ms, calmP99, putP99 };
  },
  goals: (ours, etcd) => [
    { goal: "time relative to etcd (at most)", value: times("ms", ours, etcd), max: 0.7 },
    putGoal(ours, etcd),
  ],
};
