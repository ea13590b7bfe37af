/**
 * Workloads with long lists and large databases: their cost, and their effect on the latency of concurrent gets and
 * puts.
 */
import { setTimeout as delay } from "node:timers/promises";
import { encodeMessage, frame, GrpcClient, rpcTypes } from "../../../test/support/index.js";
import { measureDuring } from "../interference.js";
import { idleResidentMiB } from "../machine.js";
import { median, percentileMs } from "../statistics.js";
import { longestPauseMs, readTimeline } from "../timeline.js";
import { fill } from "./store-workloads.js";
import { putResultRows, ratioToEtcd, type WorkloadContext, type Readings, type Workload } from "./workload.js";

const hashes = 30;

const hash: Workload = {
  name: "hash",
  title: "HashKV after 10,000 puts of 100 bytes",
  resultRows: { first: ["first call, ms", 2], ms: ["median of the next 30, ms", 2] },
  run: async (context) => {
    const count = context.scaled(10_000);
    await context.load({
      call: "put",
      connections: 10,
      total: count,
      keys: count * 1000,
      "value-bytes": 100,
      "warmup-ms": 0,
    });
    const { port, host } = context.server;
    const client = new GrpcClient(port, host);
    const timed = async (method: string): Promise<number> => {
      const body = frame(encodeMessage(rpcTypes("etcdserverpb.Maintenance", method).request, {}));
      const startMs = performance.now();
      const { status, message } = await client.raw({ path: `/etcdserverpb.Maintenance/${method}`, body });
      if (status !== 0) throw new Error(`${context.server.name}: ${method}: ${message}`);
      return performance.now() - startMs;
    };
    try {
      // Warm up the connection and the client's JIT-compiled code.
      for (let i = 0; i < hashes; i++) await timed("Status");
      const first = await timed("HashKV");
      const next: number[] = [];
      while (next.length < hashes) next.push(await timed("HashKV"));
      return { first, ms: median(next) };
    } finally {
      client.close();
    }
  },
  goals: (ours, etcd) => [{ goal: "time relative to etcd (at most)", value: ratioToEtcd("ms", ours, etcd), max: 0.5 }],
};

const putsDuringLists: Workload = {
  name: "beside-lists",
  title: "puts while ten clients continuously list 100,000 keys",
  resultRows: { ...putResultRows, lists: ["lists per second", 1] },
  run: async (context) => {
    const count = context.scaled(200_000);
    await fill(context, count, count * 1000, 256);
    const calmP99 = await context.putsP99(context.scaled(8000));
    const list = { call: "list", limit: context.scaled(100_000), connections: 10, streams: 1 };
    const [putP99, { completed, seconds }] = await context.putsP99While(() =>
      context.load<{ completed: number; seconds: number }>({ ...list, "warmup-ms": 1000, "measure-ms": 8000 }),
    );
    return { calmP99, putP99, lists: completed / seconds };
  },
  goals: (ours, etcd) => {
    const allowed = Math.max(2 * ours["calmP99"]!, 0.3 * (etcd["putP99"] ?? 0) || 0);
    return [{ goal: "put p99 relative to its limit (at most)", value: ours["putP99"]! / allowed, max: 1 }];
  },
};

const baselineMs = 10_000;
const callsMsMax = 3_600_000;
/** Number of puts in each transaction of the generator's `fill` call. */
const fillPuts = 10;
/** Maximum number of transactions per generator invocation, which has a time limit. */
const fillsMax = 100_000;
const largeValueBytes = 1024;

/** Maintenance operations that run on a large database while the server keeps serving. */
const maintenanceOperations: Readonly<
  Record<string, { title: string; run: (context: WorkloadContext) => Promise<unknown> }>
> = {
  calm: { title: "baseline", run: () => delay(baselineMs) },
  compaction: {
    title: "compaction",
    run: async ({ server }) => server.call("KV/Compact", { revision: String(await server.revision()), physical: true }),
  },
  defragmentation: { title: "defragmentation", run: ({ server }) => server.call("Maintenance/Defragment", {}) },
  snapshot: { title: "snapshot", run: (context) => context.load({ call: "snapshot" }) },
};

/** Executes the generator's first `fills` transactions. Using transactions fills etcd in minutes instead of an hour. */
async function fillByTransactions(context: WorkloadContext, fills: number): Promise<void> {
  const shape = { call: "fill", connections: 20, "value-bytes": largeValueBytes, "warmup-ms": 0 };
  for (let first = 0; first < fills; first += fillsMax) {
    const total = Math.min(fills - first, fillsMax);
    const { succeededTotal } = await context.load<{ succeededTotal: number }>({ ...shape, first, total });
    if (succeededTotal < total)
      throw new Error(`${context.server.name}: ${total - succeededTotal} transactions failed`);
  }
}

/**
 * Measures puts, and gets of existing keys, at 1,000 per second each while `run` lasts. Linearizable gets pass through
 * every thread that serves clients and do not wait for an fsync, so their longest pause is an upper bound on any stall
 * of those threads.
 */
async function measureCallsDuring(
  context: WorkloadContext,
  fills: number,
  run: () => Promise<unknown>,
): Promise<Readings> {
  const timed = async (): Promise<number> => {
    const startMs = performance.now();
    await run();
    return performance.now() - startMs;
  };
  const shape = { connections: 10, rate: 1000, measureMs: callsMsMax, keys: fills, valueBytes: largeValueBytes };
  const timelineFile = context.file("timeline");
  const [[puts, gets], ms] = await measureDuring(context.file("disturbed"), timed, (whileFile) =>
    Promise.all([
      context.requests({ ...shape, call: "put", whileFile }),
      context.requests({ ...shape, call: "filled", whileFile, timelineFile }),
    ]),
  );
  return {
    PutP99: percentileMs(puts.latency!, 99),
    GetP99: percentileMs(gets.latency!, 99),
    Pause: longestPauseMs(readTimeline(timelineFile)),
    Failed: puts.failed + gets.failed,
    Ms: ms,
  };
}

function maintenanceResultRows(name: string, title: string): [string, Workload["resultRows"][string]][] {
  const labels = {
    ...(name === "calm" ? {} : { Ms: "duration, ms" }),
    PutP99: "put p99, ms",
    GetP99: "get p99, ms",
    Pause: "longest pause of gets, ms",
    Failed: "failed calls",
  };
  return Object.entries(labels).map(([suffix, text]) => [
    `${name}${suffix}`,
    [`${title}: ${text}`, suffix.endsWith("P99") ? 1 : 0],
  ]);
}

const large: Workload = {
  name: "large",
  title: "10,000,000 keys of 1 KiB",
  isLong: true,
  flags: ["--quota-backend-bytes=64000000000"],
  resultRows: {
    puts: ["keys put per second while filling", 0],
    memory: ["anonymous memory after filling, MiB", 0],
    ...Object.fromEntries(
      Object.entries(maintenanceOperations).flatMap(([name, { title }]) => maintenanceResultRows(name, title)),
    ),
    start: ["restart after a graceful shutdown, ms", 0],
    restarted: ["anonymous memory after the restart, MiB", 0],
  },
  run: async (context) => {
    const { server } = context;
    const memory = async (): Promise<number> => (await idleResidentMiB(server.pid)).anonymous;
    const fills = context.scaled(10_000_000 / fillPuts);
    const startMs = performance.now();
    await fillByTransactions(context, fills);
    const readings: Record<string, number> = { puts: (1000 * fills * fillPuts) / (performance.now() - startMs) };
    readings["memory"] = await memory();
    // Overwrite a tenth of the keys, so that the compaction has revisions to remove.
    await fillByTransactions(context, Math.ceil(fills / 10));
    for (const [name, { title, run }] of Object.entries(maintenanceOperations)) {
      const results = await measureCallsDuring(context, fills, () => run(context));
      console.error(`bench: ${server.name}, ${title}: ${JSON.stringify(results)}`);
      for (const [suffix, value] of Object.entries(results)) readings[`${name}${suffix}`] = value;
    }
    readings["start"] = await server.restart();
    return { ...readings, restarted: await memory() };
  },
  goals: (ours) =>
    Object.entries(maintenanceOperations).map(([name, { title }]) => ({
      goal: `${title}: longest pause of gets, ms (at most)`,
      value: ours[`${name}Pause`]!,
      max: 50,
    })),
};

export const largeWorkloads: readonly Workload[] = [hash, putsDuringLists, large];
