/**
 * Estimates the number of cores at which etcd would draw level with one member (docs/benchmarks.md#many-cores).
 *
 *   node dist/bench/load/cores.js [--turns=3] [--seconds=4] [--cores=16] [--only=idle,page,get] [--baseline=PATH]
 *
 * Each load is warmed up, and then measured for `--seconds`. It runs on etcd, on a member that is sized for
 * `--cores`, and on one that is sized for two. `--baseline` puts another build's dist/bin/etcd in the place of etcd.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { freePorts, goProgram, packageRoot } from "../../test/support/index.js";
import { measureIdle } from "./idle.js";
import { describeMachine, machineText, residentMiB, threadCpuNs } from "./machine.js";
import { Metrics } from "./metrics.js";
import { comparisonCells, formatNumber, formatRatios, formatRuns, markdown } from "./report.js";
import { Server } from "./server.js";
import { median, ratiosOf } from "./statistics.js";
import { findImplementations, type Implementation } from "./system-under-test.js";

/** The loads of clientv3/saturate.go. Those that write come last, because they change the store. */
const titles: Readonly<Record<string, string>> = {
  get: "get",
  prefix: "prefix of 10 keys",
  page: "page of 500 keys",
  "json-get": "JSON get",
  "json-list": "JSON list of 200 keys",
  connect: "new connection",
  event: "watch event for 500 connections",
  update: "guarded update, three watchers",
  put: "put of 256 bytes",
};

/**
 * For the loads whose busiest thread runs JavaScript. Each of up to eight threads of the JSON gateway optimizes its own
 * code, which takes it nearly 20,000 gets.
 */
const warmupOperationsMin: Readonly<Record<string, number>> = {
  get: 150_000,
  prefix: 40_000,
  "json-get": 200_000,
  "json-list": 1_000,
  update: 40_000,
  put: 100_000,
};

/** CPU time per operation, in microseconds. */
interface Cost {
  readonly totalUs: number;
  readonly busiestUs: number;
  readonly busiestThread: string;
  readonly lockedUs: number;
}

interface Subject {
  readonly server: Server;
  readonly gatewayUrl: string;
  readonly metricsUrl: string;
}

/** What one run has measured on one server. */
interface Run {
  readonly costs: Record<string, Cost>;
  idle?: { readonly cpuUs: number; readonly residentMiB: number };
}

const { values } = parseArgs({
  options: {
    turns: { type: "string", default: "3" },
    seconds: { type: "string", default: "4" },
    cores: { type: "string", default: "16" },
    only: { type: "string", default: ["idle", ...Object.keys(titles)].join() },
    baseline: { type: "string" },
  },
});
const durationMs = Number(values.seconds) * 1000;
const selected = values.only.split(",");
const loads = selected.filter((load) => load !== "idle");
for (const load of loads)
  if (!(load in titles))
    throw new Error(`--only: unknown load ${load}; expected one of idle, ${Object.keys(titles).join(", ")}`);
const program = await goProgram("clientv3-puts", join(packageRoot, "bench", "load", "clientv3"));
if (program === null) throw new Error("Go is missing");

async function start(implementation: Implementation): Promise<Subject> {
  const [gatewayPort, metricsPort] = await freePorts(2);
  const [gatewayUrl, metricsUrl] = [`https://127.0.0.1:${gatewayPort}`, `http://127.0.0.1:${metricsPort}`];
  // With separate listeners for HTTP, etcd uses grpc-go's own HTTP/2 server, which is its fastest one for TLS.
  const flags = [
    `--listen-client-http-urls=${gatewayUrl},${metricsUrl}`,
    "--quota-backend-bytes=8000000000",
    "--warning-apply-duration=1m",
    "--warning-unary-request-duration=1m",
  ];
  return { server: await Server.start(implementation, tmpdir(), { hasTls: true, flags }), gatewayUrl, metricsUrl };
}

/** Runs a load from before `measure` starts until it ends. Its argument returns the number of completed operations. */
async function under<T>(
  { server, gatewayUrl }: Subject,
  load: string,
  measure: (count: () => Promise<number>) => Promise<T>,
): Promise<T> {
  const { address, tls } = server.secureTarget;
  const flags = Object.entries({ load, address, ...tls, gateway: gatewayUrl, "value-bytes": 4000 });
  const child = spawn(
    program!,
    flags.map(([name, value]) => `--${name}=${value}`),
    { stdio: ["pipe", "pipe", "inherit"] },
  );
  const exited = once(child, "exit");
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  // A write fails if the program has exited, which `count` reports.
  child.stdin.on("error", () => {});
  const count = async (): Promise<number> => {
    child.stdin.write("\n");
    const line = await lines.next();
    if (line.done === true) throw new Error(`the load ${load} failed on ${server.name}`);
    return Number(line.value);
  };
  try {
    await count();
    return await measure(count);
  } finally {
    child.kill();
    await exited;
  }
}

/** V8 optimizes code by how often it has run, so a slow machine needs a longer warm-up. */
async function warmUp({ name }: Server, load: string, count: () => Promise<number>): Promise<void> {
  if (name === "etcd") return delay(durationMs / 2);
  await delay(2 * durationMs);
  while ((await count()) < (warmupOperationsMin[load] ?? 0)) await delay(200);
}

async function measureCost({ server, metricsUrl }: Subject, load: string, count: () => Promise<number>): Promise<Cost> {
  const lockedSeconds = async (): Promise<number> =>
    (await Metrics.read(metricsUrl)).value("etcd_ts_shared_lock_seconds_total");
  const sample = async () => ({ operations: await count(), threads: threadCpuNs(server.pid) });
  await Promise.all([warmUp(server, load, count), lockedSeconds()]);
  const [lockedBefore, before] = [await lockedSeconds(), await sample()];
  await delay(durationMs);
  const [after, lockedAfter] = [await sample(), await lockedSeconds()];
  const operations = after.operations - before.operations;
  const threads = [...after.threads].map(([id, ns]) => ({
    id,
    us: (ns - (before.threads.get(id) ?? 0)) / 1000 / operations,
  }));
  const { id, us } = threads.reduce((most, each) => (each.us > most.us ? each : most));
  return {
    totalUs: threads.reduce((sum, each) => sum + each.us, 0),
    busiestUs: us,
    busiestThread: id === server.pid ? "main" : readFileSync(`/proc/${server.pid}/task/${id}/comm`, "utf8").trim(),
    lockedUs: ((lockedAfter - lockedBefore) * 1e6) / operations,
  };
}

async function measureIdleCost({ server }: Subject): Promise<NonNullable<Run["idle"]>> {
  // A member collects the garbage of its startup within the first 20 seconds.
  const { cpuUs } = await measureIdle(server, { warmupMs: 6 * durationMs, measureMs: 3 * durationMs });
  return { cpuUs, residentMiB: residentMiB(server.pid).total };
}

/** The servers take turns with each load, so that a change in the machine's speed affects all of them. */
async function measureTurn(implementations: readonly Implementation[]): Promise<Run[]> {
  const subjects: (Subject & Run)[] = [];
  try {
    for (const implementation of implementations) subjects.push({ ...(await start(implementation)), costs: {} });
    if (selected.includes("idle"))
      await Promise.all(
        subjects.map(async (each) => (each.idle = await under(each, "idle", () => measureIdleCost(each)))),
      );
    for (const each of subjects) await under(each, "fill", (count) => count());
    for (const load of loads) {
      for (const each of subjects)
        each.costs[load] = await under(each, load, (count) => measureCost(each, load, count));
      console.error(JSON.stringify({ load, costs: subjects.map(({ costs }) => costs[load]) }));
    }
    return subjects;
  } finally {
    for (const { server } of subjects) await server.discard();
  }
}

const { ours, etcd } = await findImplementations(values.baseline);
const sizedFor = (cores: string): Implementation => ({
  ...ours,
  command: ["env", `GOMAXPROCS=${cores}`, ...ours.command],
});
const runs: Record<"etcd" | "large" | "small", Run>[] = [];
while (runs.length < Number(values.turns)) {
  const turn = await measureTurn([etcd, sizedFor(values.cores), sizedFor("2")]);
  runs.push({ etcd: turn[0]!, large: turn[1]!, small: turn[2]! });
}

function costRow(load: string): string[] {
  const totals = (server: keyof (typeof runs)[0]): number[] => runs.map((run) => run[server].costs[load]!.totalUs);
  const costs = runs.map(({ large }) => large.costs[load]!);
  const times = [
    totals("etcd"),
    totals("large"),
    costs.map((cost) => cost.busiestUs),
    costs.map((cost) => cost.lockedUs),
  ];
  return [
    titles[load]!,
    ...times.map((us) => formatNumber(median(us), median(us) < 100 ? 1 : 0)),
    [...new Set(costs.map((cost) => cost.busiestThread))].join(", "),
    formatRuns(
      ratiosOf(
        totals("etcd"),
        costs.map((cost) => cost.busiestUs + cost.lockedUs),
      ),
      1,
    ),
    formatRatios(ratiosOf(totals("large"), totals("small"))),
  ];
}

function idleRow(title: string, figure: keyof NonNullable<Run["idle"]>): string[] {
  return [
    title,
    ...comparisonCells(
      runs.map(({ large }) => large.idle![figure]),
      runs.map(({ small }) => small.idle![figure]),
      0,
    ),
  ];
}

const head = [
  "CPU per operation, µs",
  values.baseline ?? "etcd",
  "etcd-ts",
  "busiest thread",
  "shared locks",
  "thread",
  "level at, cores",
  "relative to a member for 2 cores",
];
console.log(`${machineText(describeMachine(tmpdir()))}\n\n${markdown([head, ...loads.map(costRow)])}\n`);
if (selected.includes("idle")) {
  const rows = [idleRow("CPU per second, µs", "cpuUs"), idleRow("resident memory, MiB", "residentMiB")];
  console.log(markdown([["idle, with 100 connections", `for ${values.cores} cores`, "for 2 cores", "ratio"], ...rows]));
}
