/**
 * Compares etcd-ts with etcd, as single servers or as clusters, alternating between the two. Prints the hardware, seed
 * and options, then progress (to stderr), the result tables and one JSON line. The JSON line and the plots are also
 * written to bench/results/.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { packageRoot } from "../../src/platform/base/index.js";
import { etcdBinaries, etcdVersion, ourCommand } from "../../test/support/index.js";
import { describeMachine, isMemoryFileSystem, type Machine } from "./machine.js";
import type { BenchOptions } from "./options.js";
import { drawCurves, drawLatencies, type Curve } from "./plot.js";
import { measureContent, type ContentRun } from "./content.js";
import { buildPrograms, toolVersion } from "./programs.js";
import {
  contentRows,
  noiseWarningOf,
  latencyRows,
  throughputRows,
  serverRows,
  table,
  goalRows,
  walRows,
  type Rows,
} from "./report.js";
import { clusterScenarios, runScenarios, serverScenarios, type Scenario, type ServerRun } from "./scenarios.js";
import { Server } from "./server.js";
import { ServerCluster } from "./server-cluster.js";
import type { Implementation, SystemUnderTest } from "./system-under-test.js";
import {
  mergedLatency,
  summarize,
  summarizeContent,
  summarizeServer,
  summarizeWal,
  evaluateGoals,
  type ServerKind,
  type RunsByServer,
} from "./summary.js";
import {
  WorkloadContext,
  clusterWorkloads,
  serverWorkloads,
  summarizeWorkload,
  workloadRows,
  evaluateWorkloadGoals,
  type WorkloadContextOptions,
  type Readings,
  type Workload,
  type WorkloadSummary,
} from "./workloads/index.js";
import { measureWal, type WalRun } from "./wal.js";

/** Directory for the JSON line and the plots. */
export const resultsDir = join(packageRoot(), "bench", "results");
const plottedScenarios = ["put-100x10", "put-1x1", "put-10k", "get-linearizable"];
const startMs = performance.now();

function progress(text: string): void {
  process.stderr.write(`bench: ${((performance.now() - startMs) / 1000).toFixed(0)} s, ${text}\n`);
}

const namesOf = (list: readonly { readonly name: string }[]): string[] => list.map(({ name }) => name);

function selectScenarios(options: BenchOptions, h2load: boolean): Scenario[] {
  const { only, members } = options;
  const scenarios = members === 1 ? serverScenarios : clusterScenarios;
  const others = members === 1 ? ["wal", "content", ...namesOf(serverWorkloads)] : namesOf(clusterWorkloads);
  const known = [...namesOf(scenarios), ...others];
  for (const name of only)
    if (!known.includes(name)) throw new Error(`--only: unknown name ${name}; expected one of ${known.join(", ")}`);
  return scenarios.filter(
    ({ name, generator }) => (only.length === 0 || only.includes(name)) && (generator !== "h2load" || h2load),
  );
}

/** Runs each selected workload on etcd-ts and etcd in alternating order, on a fresh server or cluster each time. */
async function runWorkloads<S extends SystemUnderTest>(
  workloads: readonly Workload<S>[],
  start: (serverKind: ServerKind, workload: Workload<S>) => Promise<S>,
  { turns: runCount, only, all }: BenchOptions,
  contextOptions: WorkloadContextOptions,
): Promise<WorkloadSummary[]> {
  const summaries: WorkloadSummary[] = [];
  for (const workload of workloads.filter(({ name, isLong }) => (all && isLong !== true) || only.includes(name))) {
    const readings: Record<ServerKind, Readings[]> = { ours: [], etcd: [] };
    for (let runIndex = 0; runIndex < runCount; runIndex++) {
      const order: ServerKind[] = runIndex % 2 === 0 ? ["ours", "etcd"] : ["etcd", "ours"];
      for (const serverKind of order) {
        progress(`${serverKind}: ${workload.title}`);
        try {
          const found = await WorkloadContext.run(workload, await start(serverKind, workload), contextOptions);
          readings[serverKind].push(found);
          // Print the results right away: some workloads take long, and the user may not wait for the other server.
          progress(`${serverKind}: ${JSON.stringify(found)}`);
        } catch (error) {
          // A failure loses only this workload's results, not those of the whole benchmark.
          console.error(error);
          process.exitCode = 1;
        }
      }
    }
    summaries.push(summarizeWorkload(workload, readings));
    process.stderr.write(`${table(workloadRows(summaries.at(-1)!))}\n`);
  }
  return summaries;
}

function printHeader(options: BenchOptions, machine: Machine, h2load: string | null): void {
  console.log(`etcd-ts vs. etcd ${etcdVersion}, ${new Date().toISOString()}`);
  const { cpu, cores, memoryGiB, kernel, node, fileSystem, loadAverage } = machine;
  console.log(`${cpu}, ${cores} cores, ${memoryGiB} GiB, Linux ${kernel}, Node ${node}, ${fileSystem}`);
  console.log(`initial load average: ${loadAverage.toFixed(2)}`);
  if (options.members > 1) console.log(`clusters of ${options.members} members, all on this machine`);
  const { turns: runCount, warmupMs, measureMs, keys, valueBytes, seed } = options;
  console.log(
    `seed ${seed}; ${runCount} runs of ${measureMs} ms after ${warmupMs} ms of warm-up; ${keys} keys, ${valueBytes} B values`,
  );
  console.log(`generators: load (native/loadgen); h2load: ${h2load ?? "not installed"}; autocannon`);
  console.log(`fio: ${toolVersion("fio") ?? "not installed"}`);
  if (isMemoryFileSystem(options.folder)) console.log(`${options.folder} is in memory: disk results are meaningless`);
  console.log();
}

/** Runs the comparison, prints the results, and returns them. */
export async function compare(options: BenchOptions): Promise<Report> {
  const h2load = toolVersion("h2load");
  const chosen = selectScenarios(options, h2load !== null);
  const cached = await etcdBinaries();
  if (cached.kind === "skipped") throw new Error(`cannot build etcd: ${cached.reason}`);
  const implementations: Record<ServerKind, Implementation> = {
    ours: { name: "ours", command: ourCommand() },
    etcd: { name: "etcd", command: [cached.binaries.etcd] },
  };
  const [load, walBench] = buildPrograms(["load", "wal_bench"]) as [string, string];
  const machine = describeMachine(options.folder);
  printHeader(options, machine, h2load);
  const dir = mkdtempSync(join(options.folder, "etcd-ts-bench-"));
  const tools = { load, h2load: h2load !== null, dir };
  const runs: Record<ServerKind, ServerRun[]> = { ours: [], etcd: [] };
  const content: Record<ServerKind, ContentRun[]> = { ours: [], etcd: [] };
  const wal: WalRun[] = [];
  const isChosen = (name: string): boolean =>
    options.only.length === 0 ? options.members === 1 : options.only.includes(name);
  const curves: Curve[] = [];
  let workloadSummaries: WorkloadSummary[] = [];
  try {
    for (let runIndex = 0; runIndex < options.turns; runIndex++) {
      if (isChosen("wal")) {
        progress("WAL microbenchmark");
        wal.push(await measureWal(walBench, options));
      }
      const order: ServerKind[] = runIndex % 2 === 0 ? ["ours", "etcd"] : ["etcd", "ours"];
      for (const serverKind of isChosen("content") ? order : []) {
        progress(`${serverKind}: startup time and memory`);
        content[serverKind].push(await measureContent(implementations[serverKind], options, tools));
      }
      for (const serverKind of chosen.length > 0 ? order : []) {
        runs[serverKind].push(await runScenarios(implementations[serverKind], chosen, options, tools, progress));
      }
    }
    const { members, folder: parent, seed, scale } = options;
    const contextOptions = { program: load, dir, seed, scale, curves };
    workloadSummaries =
      members === 1
        ? await runWorkloads(
            serverWorkloads,
            (serverKind, workload) => Server.start(implementations[serverKind], parent, workload),
            options,
            contextOptions,
          )
        : await runWorkloads(
            clusterWorkloads,
            (serverKind) => ServerCluster.start(implementations[serverKind], { members, dir: parent }),
            options,
            contextOptions,
          );
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
  return report({ options, machine, chosen, runs, content, wal, workloadSummaries, curves });
}

/** All raw measurements of one benchmark invocation. */
interface Measurements {
  readonly options: BenchOptions;
  readonly machine: Machine;
  readonly chosen: readonly Scenario[];
  readonly runs: RunsByServer;
  readonly content: Readonly<Record<ServerKind, readonly ContentRun[]>>;
  readonly wal: readonly WalRun[];
  readonly workloadSummaries: readonly WorkloadSummary[];
  readonly curves: readonly Curve[];
}

/** The summarized results of one benchmark invocation. */
export interface Report {
  readonly machine: Machine;
  readonly tables: readonly Rows[];
  /** A warning if other processes used a significant share of the CPU, otherwise null. */
  readonly noiseWarning: string | null;
}

function report({ options, machine, chosen, runs, content, wal, workloadSummaries, curves }: Measurements): Report {
  const summaries = summarize(chosen, runs);
  const servers = { ours: summarizeServer(runs.ours), etcd: summarizeServer(runs.etcd) };
  const contents = { ours: summarizeContent(content.ours), etcd: summarizeContent(content.etcd) };
  const walSummary = summarizeWal(wal);
  const goals = [...evaluateGoals(summaries, runs, wal), ...workloadSummaries.flatMap(evaluateWorkloadGoals)];
  const tables = [
    ...(chosen.length > 0 ? [throughputRows(summaries), latencyRows(summaries), serverRows(servers)] : []),
    ...(content.ours.length > 0 ? [contentRows(contents)] : []),
    ...(wal.length > 0 ? [walRows(walSummary)] : []),
    ...workloadSummaries.map(workloadRows),
  ];
  for (const each of [...tables, goalRows(goals)]) console.log(`${table(each)}\n`);
  const noiseWarning = noiseWarningOf(summaries, machine.cores);
  if (noiseWarning !== null) console.log(`${noiseWarning}\n`);
  const summary = {
    bench: "load",
    time: new Date().toISOString(),
    etcdVersion,
    machine,
    options,
    disturbed: noiseWarning !== null,
    scenarios: summaries.map(({ scenario, ours, etcd }) => ({ name: scenario.name, ours, etcd })),
    servers,
    contents,
    trials: workloadSummaries.map(({ workload, ours, etcd }) => ({ name: workload.name, ours, etcd })),
    wal: walSummary,
    goals,
  };
  const line = JSON.stringify(summary, (_, value: unknown) => (typeof value === "number" ? rounded(value) : value));
  console.log(line);
  mkdirSync(resultsDir, { recursive: true });
  writeFileSync(join(resultsDir, "bench.json"), `${line}\n`);
  plot(machine, chosen, runs);
  for (const [name, svg] of drawCurves(curves, captionOf(machine))) writePlot(`${name}.svg`, svg);
  return { machine, tables, noiseWarning };
}

/** Rounds to five significant digits, which exceeds the precision of any measurement. */
function rounded(value: number): number {
  return Number.isInteger(value) ? value : Number(value.toPrecision(5));
}

function plot(machine: Machine, chosen: readonly Scenario[], runs: RunsByServer): void {
  const panels = chosen
    .filter(({ name }) => plottedScenarios.includes(name))
    .map((scenario) => ({
      title: scenario.title,
      ours: mergedLatency(runs.ours, scenario),
      etcd: mergedLatency(runs.etcd, scenario),
    }));
  if (panels.length === 0) return;
  writePlot("latency.svg", drawLatencies(panels, `${captionOf(machine)}; all runs combined`));
}

const captionOf = ({ cpu, cores, fileSystem }: Machine): string => `${cpu}, ${cores} cores, ${fileSystem}`;

function writePlot(name: string, svg: string): void {
  writeFileSync(join(resultsDir, name), svg);
  process.stderr.write(`bench: wrote ${join(resultsDir, name)}\n`);
}
