/** Long lists and large databases: what they cost, and what gets and puts beside them wait. */
import { setTimeout as delay } from "node:timers/promises";
import { encodeMessage, frame, GrpcClient, rpcTypes } from "../../../test/support/index.js";
import { beside } from "../disturbance.js";
import { restingMiB } from "../machine.js";
import { median, percentileMs } from "../statistics.js";
import { longestPauseMs, readAnswers } from "../timeline.js";
import { fill } from "./store-trials.js";
import { putFigures, times, type Arena, type Readings, type Trial } from "./trial.js";

const hashes = 30;

const hash: Trial = {
  name: "hash",
  title: "HashKV after 10,000 puts of 100 bytes",
  figures: { first: ["first call, ms", 2], ms: ["median of the next 30, ms", 2] },
  run: async (arena) => {
    const count = arena.scaled(10_000);
    await arena.load({
      call: "put",
      connections: 10,
      total: count,
      keys: count * 1000,
      "value-bytes": 100,
      "warmup-ms": 0,
    });
    const { port, host } = arena.server;
    const client = new GrpcClient(port, host);
    const timed = async (method: string): Promise<number> => {
      const body = frame(encodeMessage(rpcTypes("etcdserverpb.Maintenance", method).request, {}));
      const began = performance.now();
      const { status, message } = await client.raw({ path: `/etcdserverpb.Maintenance/${method}`, body });
      if (status !== 0) throw new Error(`${arena.server.name}: ${method}: ${message}`);
      return performance.now() - began;
    };
    try {
      // The connection is there, and the client compiled, by then.
      for (let i = 0; i < hashes; i++) await timed("Status");
      const first = await timed("HashKV");
      const next: number[] = [];
      while (next.length < hashes) next.push(await timed("HashKV"));
      return { first, ms: median(next) };
    } finally {
      client.close();
    }
  },
  goals: (ours, etcd) => [{ goal: "time relative to etcd (at most)", value: times("ms", ours, etcd), max: 0.5 }],
};

const besideLists: Trial = {
  name: "beside-lists",
  title: "puts while ten clients continuously list 100,000 keys",
  figures: { ...putFigures, lists: ["lists per second", 1] },
  run: async (arena) => {
    const count = arena.scaled(200_000);
    await fill(arena, count, count * 1000, 256);
    const calmP99 = await arena.putsP99(arena.scaled(8000));
    const list = { call: "list", limit: arena.scaled(100_000), connections: 10, streams: 1 };
    const [putP99, { completed, seconds }] = await arena.putsP99While(() =>
      arena.load<{ completed: number; seconds: number }>({ ...list, "warmup-ms": 1000, "measure-ms": 8000 }),
    );
    return { calmP99, putP99, lists: completed / seconds };
  },
  goals: (ours, etcd) => {
    const allowed = Math.max(2 * ours["calmP99"]!, 0.3 * (etcd["putP99"] ?? 0) || 0);
    return [{ goal: "put p99 relative to its limit (at most)", value: ours["putP99"]! / allowed, max: 1 }];
  },
};

const calmMs = 10_000;
const callsMsMax = 3_600_000;
/** Of each transaction of the generator's `fill`. */
const fillPuts = 10;
/** Of one run of the generator, whose time is bounded. */
const fillsMax = 100_000;
const largeValueBytes = 1024;

/** What a server does with a large database while it goes on serving. */
const upkeep: Readonly<Record<string, { title: string; run: (arena: Arena) => Promise<unknown> }>> = {
  calm: { title: "baseline", run: () => delay(calmMs) },
  compaction: {
    title: "compaction",
    run: async ({ server }) => server.call("KV/Compact", { revision: String(await server.revision()), physical: true }),
  },
  defragmentation: { title: "defragmentation", run: ({ server }) => server.call("Maintenance/Defragment", {}) },
  snapshot: { title: "snapshot", run: (arena) => arena.load({ call: "snapshot" }) },
};

/** The first so many transactions of the generator's, by which a real etcd is filled in minutes instead of an hour. */
async function fillByTransactions(arena: Arena, fills: number): Promise<void> {
  const shape = { call: "fill", connections: 20, "value-bytes": largeValueBytes, "warmup-ms": 0 };
  for (let first = 0; first < fills; first += fillsMax) {
    const total = Math.min(fills - first, fillsMax);
    const { succeededTotal } = await arena.load<{ succeededTotal: number }>({ ...shape, first, total });
    if (succeededTotal < total) throw new Error(`${arena.server.name}: ${total - succeededTotal} transactions failed`);
  }
}

/**
 * Puts, and gets of keys that are there, 1,000 a second each, while `run` lasts. Linearizable gets pass through every
 * thread that serves clients, and wait for no flush: none of these has paused for longer than they have.
 */
async function callsBeside(arena: Arena, fills: number, run: () => Promise<unknown>): Promise<Readings> {
  const timed = async (): Promise<number> => {
    const began = performance.now();
    await run();
    return performance.now() - began;
  };
  const shape = { connections: 10, rate: 1000, measureMs: callsMsMax, keys: fills, valueBytes: largeValueBytes };
  const timelineFile = arena.file("timeline");
  const [[puts, gets], ms] = await beside(arena.file("disturbed"), timed, (whileFile) =>
    Promise.all([
      arena.requests({ ...shape, call: "put", whileFile }),
      arena.requests({ ...shape, call: "filled", whileFile, timelineFile }),
    ]),
  );
  return {
    PutP99: percentileMs(puts.latency!, 99),
    GetP99: percentileMs(gets.latency!, 99),
    Pause: longestPauseMs(readAnswers(timelineFile)),
    Failed: puts.failed + gets.failed,
    Ms: ms,
  };
}

function upkeepFigures(name: string, title: string): [string, Trial["figures"][string]][] {
  const figures = {
    ...(name === "calm" ? {} : { Ms: "duration, ms" }),
    PutP99: "put p99, ms",
    GetP99: "get p99, ms",
    Pause: "longest pause of gets, ms",
    Failed: "failed calls",
  };
  return Object.entries(figures).map(([figure, text]) => [
    `${name}${figure}`,
    [`${title}: ${text}`, figure.endsWith("P99") ? 1 : 0],
  ]);
}

const large: Trial = {
  name: "large",
  title: "10,000,000 keys of 1 KiB",
  isLong: true,
  flags: ["--quota-backend-bytes=64000000000"],
  figures: {
    puts: ["keys put per second while filling", 0],
    memory: ["anonymous memory after filling, MiB", 0],
    ...Object.fromEntries(Object.entries(upkeep).flatMap(([name, { title }]) => upkeepFigures(name, title))),
    start: ["restart after a graceful shutdown, ms", 0],
    restarted: ["anonymous memory after the restart, MiB", 0],
  },
  run: async (arena) => {
    const { server } = arena;
    const memory = async (): Promise<number> => (await restingMiB(server.pid)).anonymous;
    const fills = arena.scaled(10_000_000 / fillPuts);
    const began = performance.now();
    await fillByTransactions(arena, fills);
    const readings: Record<string, number> = { puts: (1000 * fills * fillPuts) / (performance.now() - began) };
    readings["memory"] = await memory();
    // What the compaction removes.
    await fillByTransactions(arena, Math.ceil(fills / 10));
    for (const [name, { title, run }] of Object.entries(upkeep)) {
      const figures = await callsBeside(arena, fills, () => run(arena));
      console.error(`bench: ${server.name}, ${title}: ${JSON.stringify(figures)}`);
      for (const [figure, value] of Object.entries(figures)) readings[`${name}${figure}`] = value;
    }
    readings["start"] = await server.restart();
    return { ...readings, restarted: await memory() };
  },
  goals: (ours) =>
    Object.entries(upkeep).map(([name, { title }]) => ({
      goal: `${title}: longest pause of gets, ms (at most)`,
      value: ours[`${name}Pause`]!,
      max: 50,
    })),
};

export const largeTrials: readonly Trial[] = [hash, besideLists, large];
