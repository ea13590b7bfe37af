/** Workloads on a filled store: compaction and snapshot with concurrent puts, lists, and restart. */
import { idleResidentMiB } from "../machine.js";
import type { SystemUnderTest } from "../system-under-test.js";
import {
  putResultRows,
  putGoal,
  ratioToEtcd,
  type WorkloadContext,
  type LoadArguments,
  type Workload,
} from "./workload.js";

const valueBytes = 256;
/** A snapshot ends with its SHA-256 digest, which the announced size does not include. */
const hashBytes = 32;

/** Maximum number of puts per generator invocation, which has a time limit. */
const putsMax = 1_000_000;

/** Puts at full speed until the store reaches `revisions`. Returns the revision. */
export async function fill<S extends SystemUnderTest>(
  context: WorkloadContext<S>,
  revisions: number,
  keys: number,
  bytes: number,
): Promise<number> {
  for (;;) {
    const revision = await context.server.revision();
    if (revision >= revisions) return revision;
    await context.load({
      call: "put",
      total: Math.min(revisions - revision + 1, putsMax),
      keys,
      "value-bytes": bytes,
      "warmup-ms": 0,
      seed: context.seed + revision,
    });
  }
}

const compaction: Workload = {
  name: "compaction",
  title: "compaction of 1,000,000 revisions of 200,000 keys",
  resultRows: { ...putResultRows, ms: ["compaction time, ms", 0] },
  run: async (context) => {
    const keys = context.scaled(200_000);
    const revision = await fill(context, context.scaled(1_000_000), keys, valueBytes);
    const calmP99 = await context.putsP99(context.scaled(8000), { keys });
    const compact = async (): Promise<number> => {
      const startMs = performance.now();
      await context.server.call("KV/Compact", { revision: String(revision), physical: true });
      return performance.now() - startMs;
    };
    const [putP99, ms] = await context.putsP99While(compact, { keys });
    return { calmP99, putP99, ms };
  },
  goals: (ours, etcd) => [putGoal(ours, etcd)],
};

const snapshot: Workload = {
  name: "snapshot",
  title: "snapshot of 1 GB",
  resultRows: {
    ...putResultRows,
    bytes: ["size, MB", 0],
    ms: ["duration, ms", 0],
    cpu: ["server CPU for the snapshot and the puts, s", 1],
  },
  run: async (context) => {
    // 4 KiB values keep the fill short. Each new key takes roughly one page.
    const count = context.scaled(230_000);
    await fill(context, count, count * 1000, 4096);
    const calmP99 = await context.putsP99(context.scaled(8000));
    const [putP99, got] = await context.putsP99While(() =>
      context.load<{ bytes: number; announced: number; ms: number; cpuSeconds: number }>({ call: "snapshot" }),
    );
    if (got.bytes === 0 || got.announced !== got.bytes - hashBytes)
      throw new Error(`received ${got.bytes} snapshot bytes, but ${got.announced} were announced`);
    return { calmP99, putP99, bytes: got.bytes / 1e6, ms: got.ms, cpu: got.cpuSeconds };
  },
  goals: (ours, etcd) => [
    { goal: "time relative to etcd (at most)", value: ratioToEtcd("ms", ours, etcd), max: 2 },
    putGoal(ours, etcd),
  ],
};

/** The list variants: the request, the number of clients, and the minimum throughput relative to etcd. */
const lists: Readonly<Record<string, { title: string; clients: number; request: LoadArguments; min: number }>> = {
  list: { title: "10,000 keys, one client", clients: 1, request: { call: "list", limit: 10_000 }, min: 3 },
  lists: { title: "10,000 keys, 40 clients", clients: 40, request: { call: "list", limit: 10_000 }, min: 3 },
  stream: { title: "10,000 keys by RangeStream", clients: 1, request: { call: "list-stream", limit: 10_000 }, min: 3 },
  keys: { title: "10,000 keys without values", clients: 1, request: { call: "list-keys", limit: 10_000 }, min: 3 },
  page: { title: "a page of 500 keys, one client", clients: 1, request: { call: "list", limit: 500 }, min: 30 },
  count: { title: "a count, one client", clients: 1, request: { call: "count" }, min: 100 },
};

const listing: Workload = {
  name: "list-10000",
  title: "lists of 200,000 keys of 256 bytes",
  resultRows: Object.fromEntries(
    Object.entries(lists).flatMap(([name, { title }]) => [
      [name, [`${title}, /s`, 0]],
      [`${name}Cpu`, ["server CPU per request, ms", 2]],
    ]),
  ),
  run: async (context) => {
    const count = context.scaled(200_000);
    await fill(context, count, count * 1000, valueBytes);
    const readings: Record<string, number> = {};
    for (const [name, { clients, request }] of Object.entries(lists)) {
      const { completed, seconds, serverCpuSeconds } = await context.load<{
        completed: number;
        seconds: number;
        serverCpuSeconds: number;
      }>({ ...request, connections: clients, streams: 1, "warmup-ms": 1000, "measure-ms": 4000 });
      readings[name] = completed / seconds;
      readings[`${name}Cpu`] = (serverCpuSeconds / completed) * 1000;
    }
    return readings;
  },
  goals: (ours, etcd) =>
    Object.entries(lists).map(([name, { title, min }]) => ({
      goal: `${title}, relative to etcd (at least)`,
      value: ratioToEtcd(name, ours, etcd),
      min,
    })),
};

const restart: Workload = {
  name: "restart",
  title: "restart with 1,000,000 keys of 256 bytes",
  resultRows: {
    puts: ["puts per second while filling", 0],
    loaded: ["anonymous memory after filling, MiB", 0],
    ms: ["restart after a graceful shutdown, ms", 0],
    restarted: ["anonymous memory after the restart, MiB", 0],
  },
  run: async (context) => {
    const { server } = context;
    const memory = async (): Promise<number> => (await idleResidentMiB(server.pid)).anonymous;
    const count = context.scaled(1_000_000);
    const startMs = performance.now();
    const revision = await fill(context, count, count * 1000, valueBytes);
    const puts = (1000 * revision) / (performance.now() - startMs);
    const loaded = await memory();
    const ms = await server.restart();
    if ((await server.revision()) !== revision) throw new Error(`${server.name}: a restart changed the revision`);
    return { puts, loaded, ms, restarted: await memory() };
  },
  goals: (ours, etcd) => [
    { goal: "puts per second relative to etcd (at least)", value: ratioToEtcd("puts", ours, etcd), min: 5 },
    { goal: "restart time relative to etcd (at most)", value: ratioToEtcd("ms", ours, etcd), max: 0.25 },
    { goal: "memory relative to etcd (at most)", value: ratioToEtcd("restarted", ours, etcd), max: 0.4 },
  ],
};

export const storeWorkloads: readonly Workload[] = [compaction, snapshot, listing, restart];
