/**
 * Ours and the real etcd in turn, in one run: servers by themselves, or clusters. Prints hardware, seed and options, then progress (to
 * stderr), tables, and one JSON line; writes that and a latency plot to bench/results/.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { packageRoot } from "../../src/platform/base/index.js";
import { etcdBinaries, etcdVersion, ourCommand } from "../../test/support/index.js";
import { describeMachine, isMemoryFileSystem, type Machine } from "./machine.js";
import type { BenchOptions } from "./options.js";
import { drawCurves, drawLatencies, type Curve } from "./plot.js";
import { measureContent, type ContentTurn } from "./content.js";
import { buildExamples, toolVersion } from "./programs.js";
import {
  contentRows,
  disturbance,
  scenarioRows,
  serverRows,
  table,
  verdictRows,
  walRows,
  type Rows,
} from "./report.js";
import { clusterScenarios, measureSubject, serverScenarios, type Scenario, type ServerTurn } from "./scenarios.js";
import { Server } from "./server.js";
import { ServerCluster } from "./server-cluster.js";
import type { Contestant, Subject } from "./subject.js";
import {
  mergedLatency,
  summarize,
  summarizeContent,
  summarizeServer,
  summarizeWal,
  verdicts,
  type Side,
  type Turns,
  type Verdict,
} from "./summary.js";
import {
  Arena,
  clusterTrials,
  serverTrials,
  summarizeTrial,
  trialRows,
  trialVerdicts,
  type ArenaOptions,
  type Readings,
  type Trial,
  type TrialSummary,
} from "./trials/index.js";
import { measureWal, type WalTurn } from "./wal.js";

/** Where each run leaves its JSON line and its pictures. */
export const resultsFolder = join(packageRoot(), "bench", "results");
const plotted = ["put-100x10", "put-1x1", "put-10k", "get-linearizable"];
const began = performance.now();

function progress(text: string): void {
  process.stderr.write(`bench: ${((performance.now() - began) / 1000).toFixed(0)} s, ${text}\n`);
}

const namesOf = (list: readonly { readonly name: string }[]): string[] => list.map(({ name }) => name);

function choose(options: BenchOptions, h2load: boolean): Scenario[] {
  const { only, members } = options;
  const scenarios = members === 1 ? serverScenarios : clusterScenarios;
  const others = members === 1 ? ["wal", "content", ...namesOf(serverTrials)] : namesOf(clusterTrials);
  const known = [...namesOf(scenarios), ...others];
  for (const name of only)
    if (!known.includes(name)) throw new Error(`--only: unknown name ${name}; expected one of ${known.join(", ")}`);
  return scenarios.filter(
    ({ name, generator }) => (only.length === 0 || only.includes(name)) && (generator !== "h2load" || h2load),
  );
}

/** Each chosen trial in turns of both sides, each on what is started for it. */
async function runTrials<S extends Subject>(
  trials: readonly Trial<S>[],
  start: (side: Side, trial: Trial<S>) => Promise<S>,
  { turns, only, all }: BenchOptions,
  arena: ArenaOptions,
): Promise<TrialSummary[]> {
  const summaries: TrialSummary[] = [];
  for (const trial of trials.filter(({ name, isLong }) => (all && isLong !== true) || only.includes(name))) {
    const readings: Record<Side, Readings[]> = { ours: [], etcd: [] };
    for (let turn = 0; turn < turns; turn++) {
      const order: Side[] = turn % 2 === 0 ? ["ours", "etcd"] : ["etcd", "ours"];
      for (const side of order) {
        progress(`${side}: ${trial.title}`);
        try {
          const found = await Arena.run(trial, await start(side, trial), arena);
          readings[side].push(found);
          // Some trials take long, and the other side's may not be waited for.
          progress(`${side}: ${JSON.stringify(found)}`);
        } catch (error) {
          // It costs its own figures, not those of a whole run.
          console.error(error);
          process.exitCode = 1;
        }
      }
    }
    summaries.push(summarizeTrial(trial, readings));
    process.stderr.write(`${table(trialRows(summaries.at(-1)!))}\n`);
  }
  return summaries;
}

function printHead(options: BenchOptions, machine: Machine, h2load: string | null): void {
  console.log(`etcd-ts vs. etcd ${etcdVersion}, ${new Date().toISOString()}`);
  const { cpu, cores, memoryGiB, kernel, node, fileSystem, loadAverage } = machine;
  console.log(`${cpu}, ${cores} cores, ${memoryGiB} GiB, Linux ${kernel}, Node ${node}, ${fileSystem}`);
  console.log(`initial load average: ${loadAverage.toFixed(2)}`);
  if (options.members > 1) console.log(`clusters of ${options.members} members, all on this machine`);
  const { turns, warmupMs, measureMs, keys, valueBytes, seed } = options;
  console.log(
    `seed ${seed}; ${turns} runs of ${measureMs} ms after ${warmupMs} ms of warm-up; ${keys} keys, ${valueBytes} B values`,
  );
  console.log(`generators: load (native/loadgen); h2load: ${h2load ?? "not installed"}; autocannon`);
  console.log(`fio: ${toolVersion("fio") ?? "not installed"}`);
  if (isMemoryFileSystem(options.folder)) console.log(`${options.folder} is in memory: disk results are meaningless`);
  console.log();
}

/** Measures, prints what was found, and returns it. */
export async function compare(options: BenchOptions): Promise<Report> {
  const h2load = toolVersion("h2load");
  const chosen = choose(options, h2load !== null);
  const cached = await etcdBinaries();
  if (cached.kind === "skipped") throw new Error(`cannot build etcd: ${cached.reason}`);
  const contestants: Record<Side, Contestant> = {
    ours: { name: "ours", command: ourCommand() },
    etcd: { name: "etcd", command: [cached.binaries.etcd] },
  };
  const [load, walBench] = buildExamples(["load", "wal_bench"]) as [string, string];
  const machine = describeMachine(options.folder);
  printHead(options, machine, h2load);
  const folder = mkdtempSync(join(options.folder, "etcd-ts-bench-"));
  const tools = { load, h2load: h2load !== null, folder };
  const turns: Record<Side, ServerTurn[]> = { ours: [], etcd: [] };
  const content: Record<Side, ContentTurn[]> = { ours: [], etcd: [] };
  const wal: WalTurn[] = [];
  const isChosen = (name: string): boolean =>
    options.only.length === 0 ? options.members === 1 : options.only.includes(name);
  const curves: Curve[] = [];
  let tried: TrialSummary[] = [];
  try {
    for (let turn = 0; turn < options.turns; turn++) {
      if (isChosen("wal")) {
        progress("WAL microbenchmark");
        wal.push(await measureWal(walBench, options));
      }
      const order: Side[] = turn % 2 === 0 ? ["ours", "etcd"] : ["etcd", "ours"];
      for (const side of isChosen("content") ? order : []) {
        progress(`${side}: startup time and memory`);
        content[side].push(await measureContent(contestants[side], options, tools));
      }
      for (const side of chosen.length > 0 ? order : []) {
        turns[side].push(await measureSubject(contestants[side], chosen, options, tools, progress));
      }
    }
    const { members, folder: parent, seed, scale } = options;
    const arena = { program: load, folder, seed, scale, curves };
    tried =
      members === 1
        ? await runTrials(serverTrials, (side, trial) => Server.start(contestants[side], parent, trial), options, arena)
        : await runTrials(
            clusterTrials,
            (side) => ServerCluster.start(contestants[side], { members, folder: parent }),
            options,
            arena,
          );
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
  return report({ options, machine, chosen, turns, content, wal, tried, curves });
}

/** All that was measured. */
interface Run {
  readonly options: BenchOptions;
  readonly machine: Machine;
  readonly chosen: readonly Scenario[];
  readonly turns: Turns;
  readonly content: Readonly<Record<Side, readonly ContentTurn[]>>;
  readonly wal: readonly WalTurn[];
  readonly tried: readonly TrialSummary[];
  readonly curves: readonly Curve[];
}

/** What a run has found. */
export interface Report {
  readonly machine: Machine;
  readonly tables: readonly Rows[];
  readonly goals: readonly Verdict[];
  /** What else used the machine meanwhile, when it was much. */
  readonly disturbed: string | null;
}

function report({ options, machine, chosen, turns, content, wal, tried, curves }: Run): Report {
  const summaries = summarize(chosen, turns);
  const servers = { ours: summarizeServer(turns.ours), etcd: summarizeServer(turns.etcd) };
  const contents = { ours: summarizeContent(content.ours), etcd: summarizeContent(content.etcd) };
  const walSummary = summarizeWal(wal);
  const goals = [...verdicts(summaries, turns, wal), ...tried.flatMap(trialVerdicts)];
  const tables = [
    ...(chosen.length > 0 ? [scenarioRows(summaries), serverRows(servers)] : []),
    ...(content.ours.length > 0 ? [contentRows(contents)] : []),
    ...(wal.length > 0 ? [walRows(walSummary)] : []),
    ...tried.map(trialRows),
  ];
  for (const each of [...tables, verdictRows(goals)]) console.log(`${table(each)}\n`);
  const disturbed = disturbance(summaries, machine.cores);
  if (disturbed !== null) console.log(`${disturbed}\n`);
  const summary = {
    bench: "load",
    time: new Date().toISOString(),
    etcdVersion,
    machine,
    options,
    disturbed: disturbed !== null,
    scenarios: summaries.map(({ scenario, ours, etcd }) => ({ name: scenario.name, ours, etcd })),
    servers,
    contents,
    trials: tried.map(({ trial, ours, etcd }) => ({ name: trial.name, ours, etcd })),
    wal: walSummary,
    goals,
  };
  const line = JSON.stringify(summary, (_, value: unknown) => (typeof value === "number" ? rounded(value) : value));
  console.log(line);
  mkdirSync(resultsFolder, { recursive: true });
  writeFileSync(join(resultsFolder, "bench.json"), `${line}\n`);
  plot(machine, chosen, turns);
  for (const [name, picture] of drawCurves(curves, captionOf(machine))) draw(`${name}.svg`, picture);
  return { machine, tables, goals, disturbed };
}

/** Five digits say all there is to say. */
function rounded(value: number): number {
  return Number.isInteger(value) ? value : Number(value.toPrecision(5));
}

function plot(machine: Machine, chosen: readonly Scenario[], turns: Turns): void {
  const panels = chosen
    .filter(({ name }) => plotted.includes(name))
    .map((scenario) => ({
      title: scenario.title,
      ours: mergedLatency(turns.ours, scenario),
      etcd: mergedLatency(turns.etcd, scenario),
    }));
  if (panels.length === 0) return;
  draw("latency.svg", drawLatencies(panels, `${captionOf(machine)}; all runs combined`));
}

const captionOf = ({ cpu, cores, fileSystem }: Machine): string => `${cpu}, ${cores} cores, ${fileSystem}`;

function draw(name: string, picture: string): void {
  writeFileSync(join(resultsFolder, name), picture);
  process.stderr.write(`bench: wrote ${join(resultsFolder, name)}\n`);
}
