/**
 * Compares etcd-ts with etcd, as single servers or as clusters, alternating between the two. Prints the hardware, seed
 * and options, then progress (to stderr), the result tables and one JSON line. The JSON line and the plots are also
 * written to bench/results/.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { packageRoot } from "../../src/platform/base/index.js";
import { etcdVersion } from "../../test/support/index.js";
import { ceilingTables } from "./ceiling.js";
import { describeMachine, isMemoryFileSystem, machineText, type Machine } from "./machine.js";
import type { BenchOptions } from "./options.js";
import { drawCurves, drawLatencies, type Curve } from "./plot.js";
import { measureContent, type ContentRun } from "./content.js";
import { buildPrograms, programPath, toolVersion } from "./programs.js";
import { contentRows, noiseWarningOf, serverRows, table, goalRows, walRows, type Rows } from "./report.js";
import { isFirstMinute, runSuites, serverOrder, type RunEnvironment } from "./scenario-runs.js";
import { scenarioTables } from "./scenario-tables.js";
import { hasConditions, planOf, selectionsOf, type Plan } from "./selection.js";
import { Server } from "./server.js";
import { ServerCluster } from "./server-cluster.js";
import { findImplementations, type SystemUnderTest } from "./system-under-test.js";
import {
  mergedLatency,
  summarize,
  summarizeContent,
  summarizeServer,
  summarizeWal,
  evaluateGoals,
  type ServerKind,
  quantitiesOf,
  ratiosToEtcd,
  titleOf,
  type RunsByServer,
  type ScenarioSummary,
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
const benchStartMs = performance.now();

function progress(text: string): void {
  process.stderr.write(`bench: ${((performance.now() - benchStartMs) / 1000).toFixed(0)} s, ${text}\n`);
}

/** Runs each selected workload on etcd-ts and etcd in alternating order, on a fresh server or cluster each time. */
async function runWorkloads<S extends SystemUnderTest>(
  workloads: readonly Workload<S>[],
  start: (serverKind: ServerKind, workload: Workload<S>) => Promise<S>,
  { names, options }: { readonly names: readonly string[]; readonly options: BenchOptions },
  contextOptions: WorkloadContextOptions,
): Promise<WorkloadSummary[]> {
  const summaries: WorkloadSummary[] = [];
  for (const workload of workloads.filter(({ name }) => names.includes(name))) {
    const readings: Record<ServerKind, Readings[]> = { ours: [], etcd: [] };
    for (let runIndex = 0; runIndex < options.turns; runIndex++) {
      for (const serverKind of serverOrder(runIndex, options)) {
        progress(`${serverKind}: ${workload.title}`);
        try {
          const found = await WorkloadContext.run(workload, await start(serverKind, workload), contextOptions);
          readings[serverKind].push(found);
          // Print the results right away: some workloads take long, and the user may not wait for the other server.
          progress(`${serverKind}: ${JSON.stringify(found)}`);
        } catch (error) {
          // A failure loses only this workload's results, not those of the whole benchmark.
          console.error(error);
          readings[serverKind].push({});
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
  console.log(machineText(machine));
  console.log(`initial load average: ${machine.loadAverage.toFixed(2)}`);
  if (options.baseline !== undefined) console.log(`results that are labeled "etcd" are those of ${options.baseline}`);
  if (options.mutualTls) console.log("mutual TLS on the client and peer ports");
  if (options.peerRttMs > 0) console.log(`${options.peerRttMs} ms of added round-trip time between members`);
  if (options.cold) console.log("first minute after the start, without warm-up");
  if (options.idleMs > 0) console.log(`first minute after at least ${options.idleMs / 1000} s of idle time`);
  const { turns: runCount, measureMs, keys, valueBytes, seed } = options;
  const warmupMs = isFirstMinute(options) ? 0 : options.warmupMs;
  console.log(
    `seed ${seed}; ${runCount} runs of ${measureMs} ms after ${warmupMs} ms of warm-up; ${keys} keys, ${valueBytes} B values`,
  );
  console.log(`generators: load (native/loadgen); h2load: ${h2load ?? "not installed"}; autocannon`);
  console.log(`fio: ${toolVersion("fio") ?? "not installed"}`);
  if (isMemoryFileSystem(options.folder)) console.log(`${options.folder} is in memory: disk results are meaningless`);
  console.log();
}

/** Returns the Rust programs that the plans need. Each takes long to link. */
function programsOf(plans: readonly Plan[]): string[] {
  return ["load", ...(plans.some(({ others }) => others.includes("wal")) ? ["wal_bench"] : [])];
}

/** Runs the comparison, prints the results, and returns them. */
export async function compare(options: BenchOptions, selections = selectionsOf(options)): Promise<Report> {
  const h2load = toolVersion("h2load");
  const plans = selections.map((selection) => planOf(selection, options, h2load !== null));
  const implementations = await findImplementations(options.baseline);
  const [load] = buildPrograms(programsOf(plans)) as [string];
  const machine = describeMachine(options.folder);
  printHeader(options, machine, h2load);
  const dir = mkdtempSync(join(options.folder, "etcd-ts-bench-"));
  const environment = { implementations, options, tools: { load, h2load: h2load !== null, dir }, progress };
  const found: Measurements = {
    runs: [],
    content: { ours: [], etcd: [] },
    wal: [],
    workloadSummaries: [],
    curves: [],
  };
  try {
    const beforeRun = async (runIndex: number): Promise<void> => {
      for (const plan of plans) await measureOthers(plan, runIndex, environment, found);
    };
    found.runs.push(...(await runSuites(plans, environment, beforeRun)));
    for (const plan of plans)
      found.workloadSummaries.push(...(await measureWorkloads(plan, environment, found.curves)));
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
  return report(options, machine, plans, found);
}

/** All raw measurements of one benchmark invocation. */
interface Measurements {
  /** The runs of each plan's scenarios. */
  readonly runs: RunsByServer[];
  readonly content: Readonly<Record<ServerKind, ContentRun[]>>;
  readonly wal: WalRun[];
  readonly workloadSummaries: WorkloadSummary[];
  readonly curves: Curve[];
}

/** Takes one run's measurements that are neither scenarios nor workloads. */
async function measureOthers(
  { others }: Plan,
  runIndex: number,
  { implementations, options, tools }: RunEnvironment,
  found: Measurements,
): Promise<void> {
  if (others.includes("wal")) {
    progress("WAL microbenchmark");
    found.wal.push(await measureWal(programPath("wal_bench"), options));
  }
  for (const serverKind of others.includes("content") ? serverOrder(runIndex, options) : []) {
    progress(`${serverKind}: startup time and memory`);
    found.content[serverKind].push(await measureContent(implementations[serverKind], options, tools));
  }
}

function measureWorkloads(
  { members, others }: Plan,
  { implementations, options, tools }: RunEnvironment,
  curves: Curve[],
): Promise<WorkloadSummary[]> {
  const { folder: parent, seed, scale, mutualTls: hasTls, peerRttMs } = options;
  const contextOptions = { program: tools.load, dir: tools.dir, seed, scale, curves };
  const selected = { names: others, options };
  const startServer = (kind: ServerKind, workload: Workload): Promise<Server> =>
    Server.start(implementations[kind], parent, workload);
  const startCluster = (kind: ServerKind, { flags = [] }: Workload<ServerCluster>): Promise<ServerCluster> =>
    ServerCluster.start(implementations[kind], { members, dir: parent, flags, hasTls, peerRttMs });
  return members === 1
    ? runWorkloads(serverWorkloads, startServer, selected, contextOptions)
    : runWorkloads(clusterWorkloads, startCluster, selected, contextOptions);
}

/** The summarized results of one benchmark invocation. */
export interface Report {
  readonly tables: readonly Rows[];
  /** The results of each run, by the name of the scenario or workload. A later selection replaces an earlier one's. */
  readonly readings: ReadonlyMap<string, Readonly<Record<ServerKind, readonly Readings[]>>>;
  /** A warning if other processes used a significant share of the CPU, otherwise null. */
  readonly noiseWarning: string | null;
}

function report(options: BenchOptions, machine: Machine, plans: readonly Plan[], found: Measurements): Report {
  const { runs, content, wal, workloadSummaries, curves } = found;
  const byPlan = plans.map((plan, i) => summarize(plan, runs[i]!));
  const summaries = byPlan.flat();
  const servers = { ours: summarizeServer(runs[0]!.ours), etcd: summarizeServer(runs[0]!.etcd) };
  const contents = { ours: summarizeContent(content.ours), etcd: summarizeContent(content.etcd) };
  const goals = [...evaluateGoals(summaries, servers.ours, wal), ...workloadSummaries.flatMap(evaluateWorkloadGoals)];
  const tables = [
    ...scenarioTables(summaries),
    ...(hasConditions(options) ? [] : ceilingTables(summaries)),
    ...(Number.isNaN(servers.ours.fastFsyncShare) ? [] : [serverRows(servers)]),
    ...(content.ours.length > 0 ? [contentRows(content)] : []),
    ...(wal.length > 0 ? [walRows(wal)] : []),
    ...workloadSummaries.map(workloadRows).filter((rows) => rows.length > 1),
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
    scenarios: byPlan[0]!.map(scenarioJson),
    clusterScenarios: byPlan[1]?.map(scenarioJson),
    servers,
    contents,
    trials: workloadSummaries.map(({ workload, ours, etcd }) => ({ name: workload.name, ours, etcd })),
    wal: summarizeWal(wal),
    goals,
  };
  const line = JSON.stringify(summary, (_, value: unknown) => (typeof value === "number" ? rounded(value) : value));
  console.log(line);
  mkdirSync(resultsDir, { recursive: true });
  writeFileSync(join(resultsDir, "bench.json"), `${line}\n`);
  plot(machine, summaries);
  for (const [name, svg] of drawCurves(curves, captionOf(machine))) writePlot(`${name}.svg`, svg);
  return { tables, readings: readingsOf(summaries, found), noiseWarning };
}

function readingsOf(
  summaries: readonly ScenarioSummary[],
  { content, workloadSummaries }: Measurements,
): Report["readings"] {
  const ofContent = ({ startMs, restartMs, fresh, loaded }: ContentRun): Readings => ({
    startMs,
    restartMs,
    freshMiB: fresh.total,
    loadedMiB: loaded.total,
  });
  return new Map([
    ...summaries.map(
      ({ scenario, runs }) =>
        [scenario.name, { ours: runs.ours.map(quantitiesOf), etcd: runs.etcd.map(quantitiesOf) }] as const,
    ),
    ...workloadSummaries.map(({ workload, runs }) => [workload.name, runs] as const),
    ["content", { ours: content.ours.map(ofContent), etcd: content.etcd.map(ofContent) }],
  ]);
}

function scenarioJson(summary: ScenarioSummary): object {
  const { scenario, members, ours, etcd } = summary;
  const quantities = ["rate", "cpu", "mean", "p50", "p99"] as const;
  const ratios = Object.fromEntries(quantities.map((quantity) => [quantity, ratiosToEtcd(summary, quantity)]));
  return { name: scenario.name, members, ours, etcd, ratios };
}

/** Rounds to five significant digits, which exceeds the precision of any measurement. */
function rounded(value: number): number {
  return Number.isInteger(value) ? value : Number(value.toPrecision(5));
}

function plot(machine: Machine, summaries: readonly ScenarioSummary[]): void {
  const panels = summaries
    .filter(({ scenario }) => plottedScenarios.includes(scenario.name))
    .map((summary) => ({
      title: titleOf(summary),
      ours: mergedLatency(summary.runs.ours),
      etcd: mergedLatency(summary.runs.etcd),
    }));
  if (panels.length === 0) return;
  writePlot("latency.svg", drawLatencies(panels, `${captionOf(machine)}; all runs combined`));
}

const captionOf = ({ cpu, cores, fileSystem }: Machine): string => `${cpu}, ${cores} cores, ${fileSystem}`;

function writePlot(name: string, svg: string): void {
  writeFileSync(join(resultsDir, name), svg);
  process.stderr.write(`bench: wrote ${join(resultsDir, name)}\n`);
}
