/**
 * Compares the client library with the npm package etcd3 against one etcd-ts member, and the start of the test server
 * with that of etcd.
 */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { startEtcd, type StartOptions } from "../../src/testing/index.js";
import { etcdBinaries } from "../../test/support/index.js";
import { runLoad } from "../load/generators.js";
import { buildPrograms } from "../load/programs.js";
import { comparisonCells, formatRatios, formatRuns, type Rows } from "../load/report.js";
import { median } from "../load/statistics.js";
import type { CallsResult } from "./calls.js";

const run = promisify(execFile);
/** etcd's first election takes a random time of up to one second, so its median needs many starts. */
const startsPerRun = 5;

export async function clientTables(runCount: number): Promise<Rows[]> {
  return [await callRows(runCount), await startRows(runCount)];
}

async function measureCalls(library: string): Promise<CallsResult> {
  await using server = await startEtcd();
  const script = fileURLToPath(new URL("calls.js", import.meta.url));
  const { stdout } = await run(process.execPath, [script, library, server.endpoints[0]!]);
  return JSON.parse(stdout) as CallsResult;
}

/** Returns the sequential puts per second of the native load generator, as an upper bound for any client library. */
async function measureServerLimit(generator: string): Promise<number> {
  await using server = await startEtcd();
  const { endpoint, pid, dataDir } = server.members[0]!;
  const target = { address: new URL(endpoint).host, pids: [pid!] };
  const load = { call: "put", connections: 1, rate: 0, keys: 100, valueBytes: 256, seed: 1, dir: dataDir } as const;
  const times = { warmupMs: 1500, measureMs: 1500 };
  // The libraries also warm the server up with concurrent calls.
  await runLoad(generator, target, { ...load, ...times, streams: 100 });
  return (await runLoad(generator, target, { ...load, ...times, streams: 1 })).requestsPerSecond;
}

async function callRows(runCount: number): Promise<Rows> {
  const runs = { "etcd-ts/client": [] as CallsResult[], etcd3: [] as CallsResult[] };
  const [generator] = buildPrograms(["load"]);
  const limits: number[] = [];
  for (let i = 0; i < runCount; i++) {
    limits.push(await measureServerLimit(generator!));
    const order = Object.entries(runs);
    for (const [library, results] of i % 2 === 0 ? order : order.reverse()) results.push(await measureCalls(library));
  }
  const row = (title: string, pick: (result: CallsResult) => number): string[] => [
    title,
    ...comparisonCells(runs["etcd-ts/client"].map(pick), runs.etcd3.map(pick), 0),
  ];
  const etcd3Puts = runs.etcd3.map(({ loads }) => loads["put, 1 in flight"]!.perSecond);
  return [
    ["measurement", ...Object.keys(runs), "ratio"],
    ...Object.keys(runs.etcd3[0]!.loads).flatMap((load) => [
      row(`${load}: calls per second`, ({ loads }) => loads[load]!.perSecond),
      row(`${load}: client CPU per call, µs`, ({ loads }) => loads[load]!.cpuMicroseconds),
    ]),
    row("import, ms", ({ importMs }) => importMs),
    ["for comparison: put, 1 in flight, from the native load generator", ...comparisonCells(limits, etcd3Puts, 0)],
  ];
}

async function measureStart(options: StartOptions): Promise<number> {
  const startMs = performance.now();
  await using _ = await startEtcd(options);
  return performance.now() - startMs;
}

/** Measures a process that only starts the two JavaScript threads that a member needs. */
async function measureEmptyStart(): Promise<number> {
  const code = 'new (require("node:worker_threads").Worker)("", { eval: true })';
  const startMs = performance.now();
  await run(process.execPath, ["--eval", code], { env: {} });
  return performance.now() - startMs;
}

async function startRows(runCount: number): Promise<Rows> {
  const etcd = await etcdBinaries();
  if (etcd.kind !== "ready") throw new Error(etcd.reason);
  const [ours, theirs, empty]: [number[], number[], number[]] = [[], [], []];
  for (let i = 0; i < runCount * startsPerRun; i++) {
    ours.push(await measureStart({}));
    theirs.push(await measureStart({ program: etcd.binaries.etcd }));
    empty.push(await measureEmptyStart());
  }
  const row = (title: string, times: readonly number[]): string[] => [
    title,
    formatRuns(times, 0),
    formatRatios([median(times) / median(theirs)]),
  ];
  return [
    ["`startEtcd()` until ready", "ms", "median relative to etcd"],
    row("etcd-ts", ours),
    row("etcd", theirs),
    row("for comparison: Node.js with one empty worker thread", empty),
  ];
}
