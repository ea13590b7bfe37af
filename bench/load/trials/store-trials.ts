/** A compaction of a large history, and a snapshot of a large database, beside puts. */
import { restingMiB } from "../machine.js";
import type { Subject } from "../subject.js";
import { putFigures, putGoal, times, type Arena, type LoadArguments, type Trial } from "./trial.js";

const valueBytes = 256;
/** A snapshot ends with its SHA-256, which is not announced. */
const hashBytes = 32;

/** Of one run of the generator, whose time is bounded. */
const putsMax = 1_000_000;

/** Puts as fast as they go until the revision is reached; returns it. */
export async function fill<S extends Subject>(
  arena: Arena<S>,
  revisions: number,
  keys: number,
  bytes: number,
): Promise<number> {
  for (;;) {
    const revision = await arena.server.revision();
    if (revision >= revisions) return revision;
    await arena.load({
      call: "put",
      total: Math.min(revisions - revision + 1, putsMax),
      keys,
      "value-bytes": bytes,
      "warmup-ms": 0,
      seed: arena.seed + revision,
    });
  }
}

const compaction: Trial = {
  name: "compaction",
  title: "compaction of 1,000,000 revisions of 200,000 keys",
  figures: { ...putFigures, ms: ["compaction time, ms", 0] },
  run: async (arena) => {
    const keys = arena.scaled(200_000);
    const revision = await fill(arena, arena.scaled(1_000_000), keys, valueBytes);
    const calmP99 = await arena.putsP99(arena.scaled(8000), { keys });
    const compact = async (): Promise<number> => {
      const began = performance.now();
      await arena.server.call("KV/Compact", { revision: String(revision), physical: true });
      return performance.now() - began;
    };
    const [putP99, ms] = await arena.putsP99While(compact, { keys });
    return { calmP99, putP99, ms };
  },
  goals: (ours, etcd) => [putGoal(ours, etcd)],
};

const snapshot: Trial = {
  name: "snapshot",
  title: "snapshot of 1 GB",
  figures: {
    ...putFigures,
    bytes: ["size, MB", 0],
    ms: ["duration, ms", 0],
    cpu: ["server CPU for the snapshot and the puts, s", 1],
  },
  run: async (arena) => {
    // Values of 4 KiB, so that the fill is short; each new key is a page of its own, nearly.
    const count = arena.scaled(230_000);
    await fill(arena, count, count * 1000, 4096);
    const calmP99 = await arena.putsP99(arena.scaled(8000));
    const [putP99, got] = await arena.putsP99While(() =>
      arena.load<{ bytes: number; announced: number; ms: number; cpuSeconds: number }>({ call: "snapshot" }),
    );
    if (got.bytes === 0 || got.announced !== got.bytes - hashBytes)
      throw new Error(`received ${got.bytes} snapshot bytes, but ${got.announced} were announced`);
    return { calmP99, putP99, bytes: got.bytes / 1e6, ms: got.ms, cpu: got.cpuSeconds };
  },
  goals: (ours, etcd) => [
    { goal: "time relative to etcd (at most)", value: times("ms", ours, etcd), max: 2 },
    putGoal(ours, etcd),
  ],
};

/** What is asked of the keys, with how many clients, and the goal as a multiple of etcd's rate. */
const lists: Readonly<Record<string, { title: string; clients: number; ask: LoadArguments; min: number }>> = {
  list: { title: "10,000 keys, one client", clients: 1, ask: { call: "list", limit: 10_000 }, min: 3 },
  lists: { title: "10,000 keys, 40 clients", clients: 40, ask: { call: "list", limit: 10_000 }, min: 3 },
  stream: { title: "10,000 keys by RangeStream", clients: 1, ask: { call: "list-stream", limit: 10_000 }, min: 3 },
  keys: { title: "10,000 keys without values", clients: 1, ask: { call: "list-keys", limit: 10_000 }, min: 3 },
  page: { title: "a page of 500 keys, one client", clients: 1, ask: { call: "list", limit: 500 }, min: 30 },
  count: { title: "a count, one client", clients: 1, ask: { call: "count" }, min: 100 },
};

const listing: Trial = {
  name: "list-10000",
  title: "lists of 200,000 keys of 256 bytes",
  figures: Object.fromEntries(
    Object.entries(lists).flatMap(([name, { title }]) => [
      [name, [`${title}, /s`, 0]],
      [`${name}Cpu`, ["server CPU per request, ms", 2]],
    ]),
  ),
  run: async (arena) => {
    const count = arena.scaled(200_000);
    await fill(arena, count, count * 1000, valueBytes);
    const readings: Record<string, number> = {};
    for (const [name, { clients, ask }] of Object.entries(lists)) {
      const { completed, seconds, serverCpuSeconds } = await arena.load<{
        completed: number;
        seconds: number;
        serverCpuSeconds: number;
      }>({ ...ask, connections: clients, streams: 1, "warmup-ms": 1000, "measure-ms": 4000 });
      readings[name] = completed / seconds;
      readings[`${name}Cpu`] = (serverCpuSeconds / completed) * 1000;
    }
    return readings;
  },
  goals: (ours, etcd) =>
    Object.entries(lists).map(([name, { title, min }]) => ({
      goal: `${title}, relative to etcd (at least)`,
      value: times(name, ours, etcd),
      min,
    })),
};

const restart: Trial = {
  name: "restart",
  title: "restart with 1,000,000 keys of 256 bytes",
  figures: {
    puts: ["puts per second while filling", 0],
    loaded: ["anonymous memory after filling, MiB", 0],
    ms: ["restart after a graceful shutdown, ms", 0],
    restarted: ["anonymous memory after the restart, MiB", 0],
  },
  run: async (arena) => {
    const { server } = arena;
    const memory = async (): Promise<number> => (await restingMiB(server.pid)).anonymous;
    const count = arena.scaled(1_000_000);
    const began = performance.now();
    const revision = await fill(arena, count, count * 1000, valueBytes);
    const puts = (1000 * revision) / (performance.now() - began);
    const loaded = await memory();
    const ms = await server.restart();
    if ((await server.revision()) !== revision) throw new Error(`${server.name}: a restart changed the revision`);
    return { puts, loaded, ms, restarted: await memory() };
  },
  goals: (ours, etcd) => [
    { goal: "puts per second relative to etcd (at least)", value: times("puts", ours, etcd), min: 5 },
    { goal: "restart time relative to etcd (at most)", value: times("ms", ours, etcd), max: 0.25 },
    { goal: "memory relative to etcd (at most)", value: times("restarted", ours, etcd), max: 0.4 },
  ],
};

export const storeTrials: readonly Trial[] = [compaction, snapshot, listing, restart];
