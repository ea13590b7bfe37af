/**
 * Watch workloads: many watchers on one key, many watches on many keys, watchers that do not read, and a watcher that
 * replays history.
 */
import { processCpuSeconds } from "../machine.js";
import { median } from "../statistics.js";
import { fill } from "./store-workloads.js";
import { putResultRows, putGoal, ratioToEtcd, type Workload } from "./workload.js";
import { withWatchers } from "./watchers.js";

const drainMs = 120_000;
const drainedReadersMax = 10;

/** Uses 100 connections, each with one stream of 100 watches, as clientv3 multiplexes them. */
const fanOut: Workload = {
  name: "watch-fanout",
  title: "10,000 watchers on one key",
  resultRows: {
    p50: ["time until all receive an event, p50, ms", 1],
    p99: ["time until all receive an event, p99, ms", 1],
    cpu: ["server CPU per event, µs", 2],
  },
  run: async (context) => {
    const watches = context.scaled(100);
    return await withWatchers(context, { watched: "one-key", connections: 100, watches }, async (watchers) => {
      await watchers.puts(context.scaled(100));
      const puts = context.scaled(300);
      const { us, cpuSeconds } = await watchers.puts(puts);
      const sorted = [...us].sort((a, b) => a - b);
      const p99 = sorted[Math.ceil(sorted.length * 0.99) - 1]!;
      return { p50: median(us) / 1000, p99: p99 / 1000, cpu: (cpuSeconds * 1e6) / (puts * 100 * watches) };
    });
  },
  goals: (ours, etcd) => [
    { goal: "p99 delivery time relative to etcd (at most)", value: ratioToEtcd("p99", ours, etcd), max: 0.4 },
    { goal: "CPU relative to etcd (at most)", value: ratioToEtcd("cpu", ours, etcd), max: 0.4 },
  ],
};

const manyKeys: Workload = {
  name: "watch-keys",
  title: "100,000 watches on 100,000 keys",
  resultRows: {
    openMs: ["time to create all watches, ms", 0],
    memory: ["resident memory, MiB", 0],
    watchMemory: ["  per watch, bytes", 0],
    rate: ["puts per second", 0],
    cpu: ["server CPU per put, µs", 1],
  },
  run: async (context) => {
    // No warm-up: the faster server would accept more puts and so start with more memory in use.
    const watches = context.scaled(1000);
    const before = await context.settledMemory();
    const settings = { watched: "each-key", connections: 100, watches };
    return await withWatchers(context, settings, async (watchers) => {
      const memory = await context.settledMemory();
      const revision = await context.server.settledRevision();
      const puts = await context.requests({ keys: 100 * watches });
      await watchers.wait((await context.server.settledRevision()) - revision, drainMs);
      return {
        openMs: watchers.openedMs,
        memory,
        watchMemory: ((memory - before) * 2 ** 20) / (100 * watches),
        rate: puts.requestsPerSecond,
        cpu: puts.cpuUs,
      };
    });
  },
  goals: (ours, etcd) => [
    { goal: "memory relative to etcd (at most)", value: ratioToEtcd("memory", ours, etcd), max: 0.5 },
    { goal: "puts per second relative to etcd (at least)", value: ratioToEtcd("rate", ours, etcd), min: 3 },
  ],
};

/**
 * Opens connections with minimal flow-control windows that watch all keys and read nothing. At the end, some of them
 * are drained and must receive every event.
 */
const slowReaders: Workload = {
  name: "watch-slow",
  title: "1,000 watchers that do not read",
  resultRows: {
    ...putResultRows,
    memory: ["resident memory afterwards, MiB", 0],
    growth: ["  increase, MiB", 0],
    drainMs: ["time for ten watchers to catch up, ms", 0],
  },
  run: async (context) => {
    await context.warmUp();
    const calmP99 = await context.putsP99(context.scaled(8000));
    const before = context.memory();
    const connections = context.scaled(1000);
    const drained = Math.min(drainedReadersMax, connections);
    return await withWatchers(context, { watched: "all-keys", connections, drained }, async (watchers) => {
      const revision = await context.server.settledRevision();
      // Skip the warm-up: the watchers cost the most in the first second, until their windows are full.
      const putP99 = await context.putsP99(context.scaled(20_000), { warmupMs: 0 });
      const memory = context.memory();
      const events = (await context.server.settledRevision()) - revision;
      const received = await watchers.wait(events * drained, drainMs);
      return { calmP99, putP99, memory, growth: memory - before, drainMs: received.ms };
    });
  },
  goals: (ours, etcd) => [putGoal(ours, etcd)],
};

const history: Workload = {
  name: "watch-history",
  title: "a watch that replays 100,000 revisions of 256 bytes",
  resultRows: { ms: ["time to receive all events, ms", 0], cpu: ["server CPU per event, µs", 2] },
  run: async (context) => {
    const count = context.scaled(100_000);
    // Revision 1 is the empty store and has no event.
    const events = (await fill(context, count, count * 1000, 256)) - 1;
    const cpuBefore = processCpuSeconds(context.server.pid);
    return await withWatchers(context, { watched: "all-keys", connections: 1, from: 2 }, async (watchers) => {
      const { ms } = await watchers.wait(events, drainMs);
      return { ms: watchers.openedMs + ms, cpu: ((processCpuSeconds(context.server.pid) - cpuBefore) * 1e6) / events };
    });
  },
  goals: (ours, etcd) => [{ goal: "time relative to etcd (at most)", value: ratioToEtcd("ms", ours, etcd), max: 0.5 }],
};

export const watchWorkloads: readonly Workload[] = [fanOut, manyKeys, slowReaders, history];
