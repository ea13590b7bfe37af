/**
 * What --backend-compression costs and saves: the objects of a kube-apiserver are written and listed, without and with it.
 *
 *   node dist/bench/load/compression.js --turns=3 --nodes=4000 [--puts]
 *
 * With --puts, puts of pods that nobody watches are all. Each turn starts both servers from empty folders. Prints one
 * JSON line with the medians of each and all readings.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { writeThrough } from "../../src/native/index.js";
import { ourCommand, packageRoot } from "../../test/support/index.js";
import { Server } from "./server.js";
import { median } from "./statistics.js";
import { Commanded } from "./trials/commanded.js";
import { Arena, type Readings } from "./trials/trial.js";

const { values } = parseArgs({
  options: {
    turns: { type: "string", default: "3" },
    nodes: { type: "string", default: "4000" },
    puts: { type: "boolean", default: false },
    load: { type: "string", default: join(packageRoot, "native", "target", "release", "examples", "load") },
    folder: { type: "string", default: tmpdir() },
  },
});
const servers = { plain: [], compressed: ["--backend-compression"] } as const;
const pods = { call: "list", prefix: "/registry/pods/", connections: 1, streams: 1, "warmup-ms": 1000 } as const;

/** The next list comes from the disk, as from a database that does not fit into memory. Nobody may have read the file yet. */
async function leaveCache({ dataDir }: Server): Promise<void> {
  const file = await open(join(dataDir, "member", "db", "data.mdb"));
  await writeThrough(file.fd, (await file.stat()).size);
  await file.close();
}

async function measure(arena: Arena): Promise<Readings> {
  const { server } = arena;
  const cluster = new Commanded(arena, { call: "kubernetes" });
  /** Writes a second while the cluster grows to so many nodes. */
  const grow = async (nodes: number): Promise<number> => {
    const before = await server.revision();
    const { growSeconds } = await cluster.ask<{ growSeconds: number }>(`step ${nodes} 0 0`);
    return ((await server.revision()) - before) / growSeconds;
  };
  // The first dictionaries are made during the first quarter.
  const [first, later] = [await grow(Math.ceil(Number(values.nodes) / 4)), await grow(Number(values.nodes))];
  cluster.close();
  const list = async (limit: number): Promise<{ rate: number; cpuMs: number }> => {
    const measured = { completed: 0, seconds: 0, serverCpuSeconds: 0 };
    const { completed, seconds, serverCpuSeconds } = await arena.load<typeof measured>({
      ...pods,
      limit,
      "measure-ms": 4000,
    });
    return { rate: completed / seconds, cpuMs: (1000 * serverCpuSeconds) / completed };
  };
  const [all, page] = [await list(10_000), await list(500)];
  // All is in the file then, compressed with a dictionary, and nothing else.
  await server.call("Maintenance/Defragment", {});
  const { dbSizeInUse } = await server.call("Maintenance/Status", {});
  await leaveCache(server);
  const cold = await arena.load<{ seconds: number }>({ ...pods, limit: 10_000, total: 1, "warmup-ms": 0 });
  return {
    "disk, MB": Number(dbSizeInUse) / 1e6,
    "first writes, /s": first,
    "later writes, /s": later,
    "10,000 pods, /s": all.rate,
    "CPU of them, ms": all.cpuMs,
    "from the disk, ms": 1000 * cold.seconds,
    "500 pods, /s": page.rate,
    "CPU of these, ms": page.cpuMs,
  };
}

/** Puts alone, on a server of their own; the first dictionaries are made during the warm-up. */
async function measurePuts(arena: Arena): Promise<Readings> {
  const measureMs = 3000;
  const { completed, cpuUs, failed } = await arena.requests({
    call: "put-pod",
    connections: 20,
    warmupMs: 1500,
    measureMs,
  });
  if (failed > 0) throw new Error(`${failed} puts failed`);
  const { dbSizeInUse } = await arena.server.call("Maintenance/Status", {});
  const disk = Number(dbSizeInUse) / (await arena.server.revision());
  return { "puts, /s": (1000 * completed) / measureMs, "CPU of one, µs": cpuUs, "disk of one, bytes": disk };
}

const readings: Record<string, Readings[]> = {};
const folder = mkdtempSync(join(values.folder, "etcd-ts-load-"));
try {
  for (let turn = 1; turn <= Number(values.turns); turn++) {
    for (const [name, flags] of Object.entries(servers)) {
      const server = await Server.start({ name: "ours", command: ourCommand() }, values.folder, { flags });
      const options = { program: values.load, folder, seed: turn, scale: 1, curves: [] };
      const found = await Arena.run({ run: values.puts ? measurePuts : measure }, server, options);
      (readings[name] ??= []).push(found);
      process.stderr.write(`${name}: ${JSON.stringify(found)}\n`);
    }
  }
} finally {
  rmSync(folder, { recursive: true, force: true });
}
const medians = Object.entries(readings).map(([name, all]) => {
  const figures = Object.keys(all[0]!).map((figure) => [figure, median(all.map((one) => one[figure]!))] as const);
  return [name, Object.fromEntries(figures)] as const;
});
process.stdout.write(`${JSON.stringify({ ...values, medians: Object.fromEntries(medians), readings })}\n`);
