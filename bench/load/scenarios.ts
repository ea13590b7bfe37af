/**
 * The scenarios: plain loads that run in this order against a server or cluster that starts with empty data
 * directories.
 */
import { runAutocannon, runH2load, runLoad, type LoadResult, type LoadSettings } from "./generators.js";
import { histogramDelta, Metrics, shareWithin, walFsync, type Histogram } from "./metrics.js";
import type { BenchOptions } from "./options.js";
import { Server } from "./server.js";
import { ServerCluster } from "./server-cluster.js";
import { rangeKey, type Implementation, type Destination, type SystemUnderTest } from "./system-under-test.js";

/** The program that generates the load. */
type Generator = "load" | "h2load" | "autocannon";

/**
 * Required limits (`min`, `max`) and stretch targets (`aim`). `rate`, `cpu` and `mean` are ratios to etcd's results.
 */
interface Goals {
  readonly rate?: { readonly min: number; readonly aim?: number };
  readonly cpu?: { readonly max: number; readonly aim?: number };
  readonly mean?: { readonly max: number; readonly aim?: number };
  /** Absolute limits for NVMe disks: p99 latency in milliseconds, and the fraction of fsyncs that take at most 1 ms. */
  readonly p99Ms?: { readonly max: number };
  readonly fastFsyncs?: { readonly min: number };
}

export interface Scenario {
  readonly name: string;
  readonly title: string;
  readonly generator: Generator;
  readonly call: LoadSettings["call"];
  readonly destination: Destination;
  readonly connections: number;
  readonly streams: number;
  readonly rate: number;
  /** Warm-up time, as a multiple of the --warmup option. */
  readonly warmups: number;
  /** Measurement time, as a multiple of the --seconds option. */
  readonly durations: number;
  readonly goals: Goals;
}

const scenario = (name: string, title: string, overrides: Partial<Scenario>): Scenario => ({
  name,
  title,
  generator: "load",
  call: "put",
  destination: "leader",
  connections: 100,
  streams: 10,
  rate: 0,
  warmups: 1,
  durations: 1,
  goals: {},
  ...overrides,
});

const singleClient = { connections: 1, streams: 1 };
/** The load of a typical production cluster. It runs longer, to collect enough samples for a p99. */
const ordinaryPuts = { rate: 200, connections: 9, warmups: 3, durations: 2, goals: { cpu: { max: 0.75, aim: 0.5 } } };
const throughputGoal = { rate: { min: 2.5 } };

/** Scenarios for a single server. */
export const serverScenarios: readonly Scenario[] = [
  scenario("put-100x10", "put, 100 × 10", {
    goals: { rate: { min: 2.5, aim: 4 }, cpu: { max: 0.33, aim: 0.2 } },
  }),
  scenario("put-10x10", "put, 10 × 10", { connections: 10, goals: throughputGoal }),
  scenario("put-1x1", "put, 1 × 1", { ...singleClient, goals: { mean: { max: 0.85, aim: 0.6 } } }),
  scenario("put-200", "put, 200/s offered", ordinaryPuts),
  scenario("put-10k", "put, 10,000/s offered", {
    rate: 10_000,
    goals: { p99Ms: { max: 5 }, fastFsyncs: { min: 0.99 } },
  }),
  scenario("put-100x10-h2load", "put of one key, 100 × 10, h2load", { generator: "h2load" }),
  scenario("get-linearizable", "get, linearizable, 100 × 10", { call: "range", goals: throughputGoal }),
  scenario("get-serializable", "get, serializable, 100 × 10", { call: "serializable", goals: throughputGoal }),
  scenario("gateway-get", "get over JSON, 100 × 1, autocannon", { generator: "autocannon", call: "range", streams: 1 }),
];

const manyPuts: Goals = { rate: { min: 3, aim: 5 }, cpu: { max: 0.3, aim: 0.2 } };
const onePut: Goals = { mean: { max: 0.7, aim: 0.5 } };

/**
 * Sequential puts need a long warm-up: at such a low rate the code is JIT-compiled late, and by all members at the same
 * time.
 */
const sequentialPuts = { ...singleClient, warmups: 15, goals: onePut };

/** Scenarios for a cluster. */
export const clusterScenarios: readonly Scenario[] = [
  scenario("put-1x1", "put at the leader, 1 × 1", sequentialPuts),
  scenario("put-100x10", "put at the leader, 100 × 10", { goals: manyPuts }),
  scenario("follower-100x10", "put through a follower, 100 × 10", { destination: "follower", goals: manyPuts }),
  scenario("follower-1x1", "put through a follower, 1 × 1", { ...sequentialPuts, destination: "follower" }),
  scenario("put-200", "put at all members, 200/s offered", { ...ordinaryPuts, destination: "all" }),
  scenario("put-2k", "put at all members, 2,000/s offered", { destination: "all", rate: 2000, connections: 10 }),
  scenario("get-linearizable", "get, linearizable, at all members, 100 × 10", {
    call: "range",
    destination: "all",
    goals: { rate: { min: 5 } },
  }),
  scenario("get-serializable", "get, serializable, at all members, 100 × 10", {
    call: "serializable",
    destination: "all",
  }),
];

/** Results of all scenarios in one run on one server or cluster. */
export interface ServerRun {
  /**
   * Fraction of WAL fsyncs that took at most 1 ms during the last fixed-rate scenario (10,000 puts per second on a single
   * server).
   */
  readonly fastFsyncShare: number;
  readonly results: ReadonlyMap<string, LoadResult>;
}

export interface Tools {
  readonly load: string;
  readonly h2load: boolean;
  /** Directory for a run's temporary files. */
  readonly dir: string;
  /** Load settings in addition to the scenario's. */
  readonly settings?: Pick<LoadSettings, "prefix" | "whileFile">;
}

/** Starts a server or cluster, runs the scenarios on it, and stops it. */
export async function runScenarios(
  implementation: Implementation,
  chosen: readonly Scenario[],
  options: BenchOptions,
  tools: Tools,
  progress: (text: string) => void,
): Promise<ServerRun> {
  const { members, folder: dir } = options;
  const system =
    members === 1
      ? await Server.start(implementation, dir)
      : await ServerCluster.start(implementation, { members, dir });
  try {
    await system.put(rangeKey, new Uint8Array(options.valueBytes).fill(97));
    progress(`${implementation.name}: warm-up`);
    // Warm up the JIT compiler, whichever scenarios are selected.
    await measure(system, serverScenarios[0]!, { ...options, measureMs: options.warmupMs }, tools);
    const results = new Map<string, LoadResult>();
    let fastFsyncShare = Number.NaN;
    for (const each of chosen) {
      progress(`${implementation.name}: ${each.title}`);
      const fsyncs = await fsyncsOf(system);
      results.set(each.name, await measureChecked(system, each, options, tools));
      if (each.rate > 0) fastFsyncShare = shareWithin(histogramDelta(fsyncs, await fsyncsOf(system)), 0.001);
    }
    progress(`${implementation.name}: checks`);
    await system.check();
    await system.stop();
    return { fastFsyncShare, results };
  } catch (error) {
    await system.discard();
    throw error;
  }
}

async function fsyncsOf(system: SystemUnderTest): Promise<Histogram> {
  return (await Metrics.read(`http://${system.address}`)).histogram(walFsync);
}

/** Runs a scenario and checks that the number of successful puts matches the increase in the store's revision. */
export async function measureChecked(
  system: SystemUnderTest,
  each: Scenario,
  options: BenchOptions,
  tools: Tools,
): Promise<LoadResult> {
  const before = await system.revision();
  const result = await measure(system, each, options, tools);
  if (result.completed === 0) throw new Error(`${system.name}, ${each.title}: no request succeeded`);
  const revisionIncrease = (await system.settledRevision()) - before;
  const isPut = each.call === "put";
  if (
    revisionIncrease < (isPut ? result.succeededMin : 0) ||
    (system.isOnlyWriter && revisionIncrease > (isPut ? result.succeededMax : 0))
  ) {
    const counted = `${result.succeededMin} … ${result.succeededMax}`;
    throw new Error(
      `${system.name}, ${each.title}: counted ${counted} successful requests, but the revision increased by ${revisionIncrease}`,
    );
  }
  return result;
}

async function measure(
  system: SystemUnderTest,
  each: Scenario,
  options: BenchOptions,
  tools: Tools,
): Promise<LoadResult> {
  const { call, connections, streams, rate, warmups, durations } = each;
  const { warmupMs, measureMs, keys, valueBytes, seed } = options;
  const { dir } = tools;
  const settings = {
    call,
    connections,
    streams,
    rate,
    isPoisson: true,
    warmupMs: warmupMs * warmups,
    measureMs: measureMs * durations,
    keys,
    valueBytes,
    seed,
    dir,
    ...tools.settings,
  };
  const target = await system.target(each.destination);
  switch (each.generator) {
    case "load":
      return runLoad(tools.load, target, settings);
    case "h2load":
      return runH2load(target, settings);
    case "autocannon":
      return runAutocannon(target, settings);
  }
}
