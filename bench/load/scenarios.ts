/** The scenarios, which are plain loads with performance goals, and the measurement of one scenario. */
import { runAutocannon, runH2load, runLoad, type LoadResult, type LoadSettings } from "./generators.js";
import { measureIdle } from "./idle.js";
import type { BenchOptions } from "./options.js";
import type { Destination, SystemUnderTest } from "./system-under-test.js";

/** The program that generates the load. With "none", the servers are idle. */
type Generator = "load" | "h2load" | "autocannon" | "none";

/** A required limit (`min` or `max`) and a stretch target (`aim`). */
export interface Limit {
  readonly min?: number;
  readonly max?: number;
  readonly aim?: number;
}

/** `rate`, `cpu`, `mean`, `p50` and `p99` are ratios to etcd's results. */
interface Goals {
  readonly rate?: Limit;
  readonly cpu?: Limit;
  readonly mean?: Limit;
  readonly p50?: Limit;
  readonly p99?: Limit;
  /** The p99 latency relative to the same server's at 200 puts per second. */
  readonly p99Growth?: Limit;
  /** Absolute limits for NVMe disks: p99 latency in milliseconds, and the fraction of fsyncs that take at most 1 ms. */
  readonly p99Ms?: Limit;
  readonly fastFsyncs?: Limit;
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

export const scenario = (name: string, title: string, overrides: Partial<Scenario>): Scenario => ({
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
const belowEtcd = { max: 0.75, aim: 0.5 };
/** Nine connections spread evenly over three members. */
const ordinaryLoad = {
  destination: "all",
  connections: 9,
  goals: { p50: belowEtcd, p99: belowEtcd, cpu: belowEtcd },
} as const;
/** The load of a typical production cluster. It runs longer, to collect 1,100 samples even with --seconds 2. */
const ordinaryPuts = { ...ordinaryLoad, rate: 200, durations: 2.75 };
const throughputGoal = { rate: { min: 2.5 } };
const serverSaturation = { min: 6, aim: 10 };

/**
 * Scenarios for a single server. Like those for a cluster, they run from the lightest load to the heaviest, so that none
 * is disturbed by the background work that a heavier one leaves behind.
 */
const serverScenarios: readonly Scenario[] = [
  scenario("put-200", "put, 200/s offered", ordinaryPuts),
  scenario("put-1x1", "put, 1 × 1", { ...singleClient, goals: { mean: { max: 0.85, aim: 0.6 } } }),
  scenario("put-10k", "put, 10,000/s offered", {
    rate: 10_000,
    goals: { p99Ms: { max: 5 }, fastFsyncs: { min: 0.99 } },
  }),
  scenario("put-10x10", "put, 10 × 10", { connections: 10, goals: throughputGoal }),
  scenario("put-100x10", "put, 100 × 10", {
    warmups: 2,
    goals: { rate: serverSaturation, cpu: { max: 0.33, aim: 0.2 } },
  }),
  scenario("put-100x10-h2load", "put, 100 × 10, h2load", { generator: "h2load", goals: { rate: serverSaturation } }),
  scenario("get-linearizable", "get, linearizable, 100 × 10", { call: "range", goals: throughputGoal }),
  scenario("get-serializable", "get, serializable, 100 × 10", { call: "serializable", goals: throughputGoal }),
  scenario("gateway-get", "get over JSON, 100 × 1, autocannon", { generator: "autocannon", call: "range", streams: 1 }),
];

const clusterSaturation = { min: 5, aim: 8 };
const putCpu = { max: 0.3, aim: 0.2 };
const sequentialPuts = { ...singleClient, goals: { mean: { max: 0.7, aim: 0.4 } } };

const allClusterScenarios: readonly Scenario[] = [
  scenario("idle", "idle", { generator: "none", warmups: 2, durations: 2, goals: { cpu: belowEtcd } }),
  scenario("put-200", "put, 200/s offered", ordinaryPuts),
  scenario("put-1x1", "put at the leader, 1 × 1", sequentialPuts),
  scenario("follower-1x1", "put through a follower, 1 × 1", { ...sequentialPuts, destination: "follower" }),
  scenario("put-2k", "put, 2,000/s offered", { ...ordinaryLoad, rate: 2000 }),
  scenario("get-2k", "get, linearizable, 2,000/s offered", { ...ordinaryLoad, call: "range", rate: 2000 }),
  scenario("put-10k", "put, 10,000/s offered", {
    ...ordinaryLoad,
    rate: 10_000,
    goals: { p99Ms: { max: 5 }, p99Growth: { max: 3 } },
  }),
  scenario("put-100x10", "put at the leader, 100 × 10", {
    warmups: 2,
    goals: { rate: clusterSaturation, cpu: putCpu },
  }),
  scenario("put-100x10-h2load", "put at the leader, 100 × 10, h2load", {
    generator: "h2load",
    goals: { rate: clusterSaturation },
  }),
  scenario("follower-100x10", "put through a follower, 100 × 10", {
    destination: "follower",
    goals: { rate: { min: 3, aim: 5 }, cpu: putCpu },
  }),
  scenario("get-linearizable", "get, linearizable, 100 × 10", {
    call: "range",
    destination: "all",
    goals: { rate: { min: 5 } },
  }),
  scenario("get-serializable", "get, serializable, 100 × 10", { call: "serializable", destination: "all" }),
];

/** The cluster scenarios that also work on a remote cluster: they need neither its processes nor another generator. */
export const clusterScenarios = allClusterScenarios.filter(({ generator }) => generator === "load");

/** Returns all scenarios for servers that the benchmark starts. */
export function scenariosFor(members: number): readonly Scenario[] {
  return members === 1 ? serverScenarios : allClusterScenarios;
}

/**
 * Makes the JIT compiler optimize batched puts, single gets and single puts on every member, whichever scenarios are
 * selected. A cluster needs longer, because all members compile at the same time, and single puts are slower.
 */
export async function warmUp(system: SystemUnderTest, options: BenchOptions, tools: Tools): Promise<void> {
  const isCluster = system.pids.length > 1;
  const loads = [
    { durations: isCluster ? 4 : 2 },
    { connections: 3, streams: 1, call: "range", durations: 1 },
    { connections: 3, streams: 1, durations: isCluster ? 11 : 3 },
  ] as const;
  for (const load of loads) {
    const each = scenario("warm-up", "warm-up", { ...load, destination: "all", warmups: 0 });
    await measure(system, each, { ...options, measureMs: options.warmupMs }, tools);
  }
}

export interface Tools {
  readonly load: string;
  readonly h2load: boolean;
  /** Directory for a run's temporary files. */
  readonly dir: string;
  /** Whether a stall that outlasts the measurement is a result instead of an error. */
  readonly toleratesStalls?: boolean;
  /** Load settings in addition to the scenario's. */
  readonly settings?: Pick<LoadSettings, "prefix" | "whileFile" | "requestsMax">;
}

/** Runs a scenario and checks that the number of successful puts matches the increase in the store's revision. */
export async function measureChecked(
  system: SystemUnderTest,
  each: Scenario,
  options: BenchOptions,
  tools: Tools,
): Promise<LoadResult> {
  if (each.generator === "none") return await measure(system, each, options, tools);
  const before = await system.revision();
  const result = await measure(system, each, options, tools);
  const succeeded = tools.toleratesStalls === true ? result.succeededMin : result.completed;
  const errors = (result.errors ?? []).map(([error, count]) => `; ${count} × ${error}`).join("");
  if (succeeded === 0) throw new Error(`${system.name}, ${each.title}: no request succeeded${errors}`);
  const [min, max] = each.call === "put" ? [result.succeededMin, result.succeededMax] : [0, 0];
  await system.checkPutCount(before, min, max);
  return result;
}

/** Runs a scenario without checking the store's revision. */
export async function measure(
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
    measureMs: Math.round(measureMs * durations),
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
    case "none":
      // Unless the servers are new or already idle, wait until they have returned the memory that the warm-up used.
      return measureIdle(
        target,
        options.cold || options.idleMs > 0 ? settings : { ...settings, warmupMs: 20 * warmupMs },
      );
  }
}
