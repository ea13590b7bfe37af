/**
 * Runs scenarios on fresh servers and clusters, alternating between etcd-ts and etcd. By default the servers are warmed
 * up first. With --cold they are not, and with --after-idle they are warmed up and then left idle.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { LoadResult } from "./generators.js";
import { histogramDelta, Metrics, shareWithin, walFsync, type Histogram } from "./metrics.js";
import type { BenchOptions } from "./options.js";
import { measureChecked, warmUp, type Scenario, type Tools } from "./scenarios.js";
import { Server } from "./server.js";
import { ServerCluster } from "./server-cluster.js";
import type { RunsByServer, ServerKind } from "./summary.js";
import { rangeKey, type Implementation, type SystemUnderTest } from "./system-under-test.js";

/** The scenarios to run on clusters of one size. */
export interface Suite {
  readonly members: number;
  readonly scenarios: readonly Scenario[];
}

/** Results of a suite in one run of one implementation. */
export interface ServerRun {
  /** Fraction of WAL fsyncs that took at most 1 ms at 10,000 puts per second. */
  fastFsyncShare: number;
  readonly results: Map<string, LoadResult>;
}

export interface RunEnvironment {
  readonly implementations: Readonly<Record<ServerKind, Implementation>>;
  readonly options: BenchOptions;
  readonly tools: Tools;
  readonly progress: (text: string) => void;
}

/** Scenarios that run on the same processes, and the run that receives their results. */
interface Job extends Suite {
  readonly serverKind: ServerKind;
  readonly runIndex: number;
  readonly run: ServerRun;
}

interface StartedJob extends Job {
  readonly system: SystemUnderTest;
  readonly idleSinceMs: number;
}

/** Measurement time that fits into the first minute, together with the checks between the scenarios. */
const firstMinuteMs = 55_000;
/**
 * With --after-idle, the time allowed for the background work of servers that have just been warmed up: a key index
 * checkpoint and a garbage collection. It would otherwise slow down the servers that are being measured.
 */
const settleMs = 6000;

/** Returns whether the scenarios must run in the first minute after a start or an idle period, without any warm-up. */
export const isFirstMinute = ({ cold, idleMs }: BenchOptions): boolean => cold || idleMs > 0;

/** Returns the order of the servers in a run. It alternates, so that drift affects both equally. */
export function serverOrder(runIndex: number, { oursOnly }: BenchOptions): ServerKind[] {
  if (oursOnly) return ["ours"];
  return runIndex % 2 === 0 ? ["ours", "etcd"] : ["etcd", "ours"];
}

/** Splits the scenarios into groups that each get fresh processes. */
export function groupScenarios(scenarios: readonly Scenario[], options: BenchOptions): Scenario[][] {
  const groups: Scenario[][] = [];
  let groupMs = 0;
  for (const each of scenarios) {
    const ms = each.durations * options.measureMs;
    if (groups.length === 0 || (isFirstMinute(options) && groupMs + ms > firstMinuteMs)) {
      groups.push([]);
      groupMs = 0;
    }
    groups.at(-1)!.push(each);
    groupMs += ms;
  }
  return groups;
}

/** Performs all runs and returns them by suite. `beforeRun` is called at the start of each run. */
export async function runSuites(
  suites: readonly Suite[],
  environment: RunEnvironment,
  beforeRun: (runIndex: number) => Promise<void>,
): Promise<RunsByServer[]> {
  const { options } = environment;
  const newRuns = (): ServerRun[] =>
    Array.from({ length: options.turns }, () => ({ fastFsyncShare: Number.NaN, results: new Map() }));
  const runs = suites.map(() => ({ ours: newRuns(), etcd: options.oursOnly ? [] : newRuns() }));
  const jobsOf = (runIndex: number): Job[] =>
    suites.flatMap(({ members, scenarios }, i) =>
      groupScenarios(scenarios, options).flatMap((group) =>
        serverOrder(runIndex, options).map((serverKind) => {
          return { members, scenarios: group, serverKind, runIndex, run: runs[i]![serverKind][runIndex]! };
        }),
      ),
    );
  const waiting = Array.from({ length: options.turns }, (_, runIndex) => jobsOf(runIndex)).flat();
  const jobsPerRun = waiting.length / options.turns;
  // Idle periods overlap: one run's worth of servers is started ahead, and is idle while earlier ones are measured.
  const startedMax = options.idleMs > 0 ? jobsPerRun : 1;
  const started: StartedJob[] = [];
  try {
    for (let runIndex = 0; runIndex < options.turns; runIndex++) {
      await beforeRun(runIndex);
      for (let i = 0; i < jobsPerRun; i++) {
        while (started.length < startedMax && waiting.length > 0)
          started.push(await start(waiting.shift()!, environment));
        await measureJob(started[0]!, environment);
        await started.shift()!.system.discard();
      }
    }
  } finally {
    for (const { system } of started) await system.discard();
  }
  return runs;
}

const labelOf = ({ serverKind, members, runIndex }: Job): string => `run ${runIndex + 1}, ${serverKind} × ${members}`;

async function start(job: Job, { implementations, options, tools, progress }: RunEnvironment): Promise<StartedJob> {
  const { members, serverKind } = job;
  const { folder: dir, mutualTls: hasTls, peerRttMs } = options;
  const system =
    members === 1
      ? await Server.start(implementations[serverKind], dir, { hasTls })
      : await ServerCluster.start(implementations[serverKind], { members, dir, hasTls, peerRttMs });
  try {
    await system.put(rangeKey, new Uint8Array(options.valueBytes).fill(97));
    if (!options.cold) {
      progress(`${labelOf(job)}: warm-up`);
      await warmUp(system, options, tools);
    }
    return { ...job, system, idleSinceMs: performance.now() };
  } catch (error) {
    await system.discard();
    throw error;
  }
}

async function measureJob(job: StartedJob, { options, tools, progress }: RunEnvironment): Promise<void> {
  const { system, run } = job;
  const idleLeftMs = Math.max(job.idleSinceMs + options.idleMs - performance.now(), Math.min(options.idleMs, settleMs));
  if (idleLeftMs > 0) {
    progress(`${labelOf(job)}: waiting ${Math.ceil(idleLeftMs / 1000)} s for the end of the idle period`);
    await delay(idleLeftMs);
  }
  const runOptions = {
    ...options,
    seed: options.seed + job.runIndex,
    warmupMs: isFirstMinute(options) ? 0 : options.warmupMs,
  };
  for (const each of job.scenarios) {
    progress(`${labelOf(job)}: ${each.title}`);
    // Metrics are read only where they are needed, because the first scrape starts etcd-ts's HTTP thread.
    const fsyncs = each.goals.fastFsyncs === undefined ? null : await fsyncsOf(system);
    run.results.set(each.name, await measureChecked(system, each, runOptions, tools));
    if (fsyncs !== null) run.fastFsyncShare = shareWithin(histogramDelta(fsyncs, await fsyncsOf(system)), 0.001);
  }
  progress(`${labelOf(job)}: checks`);
  await system.check();
}

async function fsyncsOf(system: SystemUnderTest): Promise<Histogram> {
  return (await Metrics.read(`http://${system.address}`)).histogram(walFsync);
}
