/**
 * Measures the cost and benefit of --backend-compression by writing and listing a kube-apiserver's objects with and
 * without it.
 *
 *   node dist/bench/load/compression.js --turns=6 --nodes=4000 [--puts]
 *
 * With --puts, it measures only pod writes, without watchers. Each run starts both servers with empty data directories
 * and takes each measurement on one right after the other, because a machine's speed drifts. Prints one JSON line with
 * the medians for each server, the medians of their ratios, and all readings.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { writeThrough } from "../../src/platform/native/index.js";
import { ourCommand, packageRoot } from "../../test/support/index.js";
import { Server } from "./server.js";
import { median } from "./statistics.js";
import { InteractiveGenerator } from "./workloads/interactive-generator.js";
import { WorkloadContext, type Readings } from "./workloads/workload.js";

const { values } = parseArgs({
  options: {
    turns: { type: "string", default: "6" },
    nodes: { type: "string", default: "4000" },
    puts: { type: "boolean", default: false },
    load: { type: "string", default: join(packageRoot, "native", "target", "release", "load") },
    folder: { type: "string", default: tmpdir() },
  },
});
const pods = { call: "list", prefix: "/registry/pods/", connections: 1, streams: 1, "warmup-ms": 0 } as const;
const namespaces = 100;
const largeQuotaFlag = "--quota-backend-bytes=64000000000";

interface ListOutput {
  readonly completed: number;
  readonly seconds: number;
  readonly serverCpuSeconds: number;
}

/**
 * Evicts the database from the page cache, so that the next list reads from disk as if the database did not fit in
 * memory. The server must not have read the file yet.
 */
async function evictFromPageCache({ dataDir }: Server): Promise<void> {
  const file = await open(join(dataDir, "member", "snap", "db"));
  await writeThrough(file.fd, (await file.stat()).size);
  await file.close();
}

type Measurement = (context: WorkloadContext) => Promise<Readings>;

async function writes(context: WorkloadContext): Promise<Readings> {
  const { server } = context;
  const cluster = new InteractiveGenerator(context, { call: "kubernetes" });
  /** Grows the simulated Kubernetes cluster to `nodes` nodes and returns the writes per second. */
  const grow = async (nodes: number): Promise<number> => {
    const before = await server.revision();
    const { growSeconds } = await cluster.sendCommand<{ growSeconds: number }>(`step ${nodes} 0 0`);
    return ((await server.revision()) - before) / growSeconds;
  };
  // The first dictionaries are trained during the first quarter.
  const [first, later] = [await grow(Math.ceil(Number(values.nodes) / 4)), await grow(Number(values.nodes))];
  cluster.close();
  return { "first writes, /s": first, "later writes, /s": later };
}

/** Lists the same first `limit` pods repeatedly. */
function lists(limit: number): Measurement {
  return async (context) => {
    const { completed, seconds, serverCpuSeconds } = await context.load<ListOutput>({
      ...pods,
      limit,
      total: 1e5 / limit,
    });
    return {
      [`${limit} pods, /s`]: completed / seconds,
      [`CPU of ${limit}, ms`]: (1000 * serverCpuSeconds) / completed,
    };
  };
}

/** Lists every pod once, one namespace at a time. */
async function allPods(context: WorkloadContext): Promise<Readings> {
  let seconds = 0;
  for (let number = 0; number < namespaces; number++) {
    const prefix = `${pods.prefix}team-${String(number).padStart(2, "0")}/`;
    seconds += (await context.load<ListOutput>({ ...pods, prefix, limit: 0, total: 1 })).seconds;
  }
  return { "all pods, ms": 1000 * seconds };
}

async function disk(context: WorkloadContext): Promise<Readings> {
  const { server } = context;
  // After defragmentation the file holds only live data, all of it compressed with a dictionary.
  await server.call("Maintenance/Defragment", {});
  const { dbSizeInUse } = await server.call("Maintenance/Status", {});
  await evictFromPageCache(server);
  const { seconds } = await context.load<ListOutput>({ ...pods, limit: 10_000, total: 1 });
  return { "disk, MB": Number(dbSizeInUse) / 1e6, "from the disk, ms": 1000 * seconds };
}

/** Measures pod puts. The first dictionaries are trained during the warm-up. */
async function puts(context: WorkloadContext): Promise<Readings> {
  const measureMs = 3000;
  const { completed, cpuUs, failed } = await context.requests({
    call: "put-pod",
    connections: 20,
    warmupMs: 1500,
    measureMs,
  });
  if (failed > 0) throw new Error(`${failed} puts failed`);
  const { dbSizeInUse } = await context.server.call("Maintenance/Status", {});
  const disk = Number(dbSizeInUse) / (await context.server.revision());
  return { "puts, /s": (1000 * completed) / measureMs, "CPU of one, µs": cpuUs, "disk of one, bytes": disk };
}

const listRounds = Array.from({ length: 4 }, () => [lists(10_000), lists(500)]).flat();
const measurements = values.puts ? [puts] : [writes, allPods, ...listRounds, allPods, disk];
/** Readings without and with compression, by result name. */
const readings: Record<string, [plain: number, compressed: number][]> = {};

/**
 * Takes all measurements on both servers. The order alternates between runs, because the second server competes with
 * background work left over from the first.
 */
async function compare(plain: WorkloadContext, compressed: WorkloadContext): Promise<Readings> {
  for (const measure of measurements) {
    const early = plain.seed % 2 === 0 ? await measure(compressed) : null;
    const both = [await measure(plain), early ?? (await measure(compressed))] as const;
    for (const resultName of Object.keys(both[0]))
      (readings[resultName] ??= []).push([both[0][resultName]!, both[1][resultName]!]);
    process.stderr.write(`${JSON.stringify(both)}\n`);
  }
  return {};
}

const dir = mkdtempSync(join(values.folder, "etcd-ts-load-"));
try {
  for (let seed = 1; seed <= Number(values.turns); seed++) {
    const withServer = async (extraFlags: string[], run: Measurement): Promise<Readings> => {
      const flags = [largeQuotaFlag, ...extraFlags];
      const server = await Server.start({ name: "ours", command: ourCommand() }, values.folder, { flags });
      return await WorkloadContext.run({ run }, server, { program: values.load, dir, seed, scale: 1, curves: [] });
    };
    await withServer([], (plain) => withServer(["--backend-compression"], (other) => compare(plain, other)));
  }
} finally {
  rmSync(dir, { recursive: true, force: true });
}
const medians = Object.entries(readings).map(([figure, pairs]) => ({
  figure,
  plain: median(pairs.map(([plain]) => plain)),
  compressed: median(pairs.map(([, compressed]) => compressed)),
  ratio: median(pairs.map(([plain, compressed]) => compressed / plain)),
}));
process.stdout.write(`${JSON.stringify({ ...values, medians, readings })}\n`);
