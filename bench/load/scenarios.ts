/** What is measured of each server or cluster, in this order, on processes that start from empty folders. */
import { runAutocannon, runH2load, runLoad, type LoadResult, type LoadSettings } from "./generators.js";
import { between, Metrics, shareWithin, walFsync, type Histogram } from "./metrics.js";
import type { BenchOptions } from "./options.js";
import { Server } from "./server.js";
import { ServerCluster } from "./server-cluster.js";
import { rangeKey, type Contestant, type Place, type Subject } from "./subject.js";

/** Which program makes the load. */
type Generator = "load" | "h2load" | "autocannon";

/** What must be reached, and what is aimed at; all but the last two are multiples of etcd's. */
interface Goals {
  readonly rate?: { readonly min: number; readonly aim?: number };
  readonly cpu?: { readonly max: number; readonly aim?: number };
  readonly mean?: { readonly max: number; readonly aim?: number };
  /** Of NVMe disks: milliseconds, and the share of fsyncs that take at most one. */
  readonly p99Ms?: { readonly max: number };
  readonly fastFsyncs?: { readonly min: number };
}

export interface Scenario {
  readonly name: string;
  readonly title: string;
  readonly generator: Generator;
  readonly call: LoadSettings["call"];
  readonly place: Place;
  readonly connections: number;
  readonly streams: number;
  readonly rate: number;
  /** Warm-ups before it, of the options' time each. */
  readonly warmups: number;
  readonly goals: Goals;
}

const scenario = (name: string, title: string, what: Partial<Scenario>): Scenario => ({
  name,
  title,
  generator: "load",
  call: "put",
  place: "leader",
  connections: 100,
  streams: 10,
  rate: 0,
  warmups: 1,
  goals: {},
  ...what,
});

const one = { connections: 1, streams: 1 };
const twice = { rate: { min: 2.5 } };

/** Of one server. */
export const serverScenarios: readonly Scenario[] = [
  scenario("put-100x10", "put, 100 × 10", {
    goals: { rate: { min: 2.5, aim: 4 }, cpu: { max: 0.33, aim: 0.2 } },
  }),
  scenario("put-10x10", "put, 10 × 10", { connections: 10, goals: twice }),
  scenario("put-1x1", "put, 1 × 1", { ...one, goals: { mean: { max: 0.85, aim: 0.6 } } }),
  scenario("put-10k", "put, 10,000/s offered", {
    rate: 10_000,
    goals: { p99Ms: { max: 5 }, fastFsyncs: { min: 0.99 } },
  }),
  scenario("put-100x10-h2load", "put of one key, 100 × 10, h2load", { generator: "h2load" }),
  scenario("get-linearizable", "get, linearizable, 100 × 10", { call: "range", goals: twice }),
  scenario("get-serializable", "get, serializable, 100 × 10", { call: "serializable", goals: twice }),
  scenario("gateway-get", "get over JSON, 100 × 1, autocannon", { generator: "autocannon", call: "range", streams: 1 }),
];

const manyPuts: Goals = { rate: { min: 3, aim: 5 }, cpu: { max: 0.3, aim: 0.2 } };
const onePut: Goals = { mean: { max: 0.7, aim: 0.5 } };

/** One put after the other: what runs so seldom is compiled only after a while, and by all members at a time. */
const oneByOne = { ...one, warmups: 15, goals: onePut };

/** Of a cluster. */
export const clusterScenarios: readonly Scenario[] = [
  scenario("put-1x1", "put at the leader, 1 × 1", oneByOne),
  scenario("put-100x10", "put at the leader, 100 × 10", { goals: manyPuts }),
  scenario("follower-100x10", "put through a follower, 100 × 10", { place: "follower", goals: manyPuts }),
  scenario("follower-1x1", "put through a follower, 1 × 1", { ...oneByOne, place: "follower" }),
  scenario("put-2k", "put at all members, 2,000/s offered", { place: "all", rate: 2000, connections: 10 }),
  scenario("get-linearizable", "get, linearizable, at all members, 100 × 10", {
    call: "range",
    place: "all",
    goals: { rate: { min: 5 } },
  }),
  scenario("get-serializable", "get, serializable, at all members, 100 × 10", { call: "serializable", place: "all" }),
];

/** All of one server in one turn. */
export interface ServerTurn {
  /** Of the WAL's fsyncs while 10,000 puts a second came: the share that took at most 1 ms. */
  readonly fastFsyncShare: number;
  readonly results: ReadonlyMap<string, LoadResult>;
}

export interface Tools {
  readonly load: string;
  readonly h2load: boolean;
  /** For files of a run. */
  readonly folder: string;
  /** Beside those of the scenario. */
  readonly settings?: Pick<LoadSettings, "prefix" | "whileFile">;
}

/** Runs the scenarios on a server or a cluster that is started for them, and stops it. */
export async function measureSubject(
  contestant: Contestant,
  chosen: readonly Scenario[],
  options: BenchOptions,
  tools: Tools,
  progress: (text: string) => void,
): Promise<ServerTurn> {
  const { members, folder } = options;
  const subject =
    members === 1 ? await Server.start(contestant, folder) : await ServerCluster.start(contestant, { members, folder });
  try {
    await subject.put(rangeKey, new Uint8Array(options.valueBytes).fill(97));
    progress(`${contestant.name}: warm-up`);
    // Code that is compiled as it runs is compiled by then, whatever is chosen.
    await measure(subject, serverScenarios[0]!, { ...options, measureMs: options.warmupMs }, tools);
    const results = new Map<string, LoadResult>();
    let fastFsyncShare = Number.NaN;
    for (const each of chosen) {
      progress(`${contestant.name}: ${each.title}`);
      const fsyncs = await fsyncsOf(subject);
      results.set(each.name, await measureChecked(subject, each, options, tools));
      if (each.rate > 0) fastFsyncShare = shareWithin(between(fsyncs, await fsyncsOf(subject)), 0.001);
    }
    progress(`${contestant.name}: checks`);
    await subject.check();
    await subject.stop();
    return { fastFsyncShare, results };
  } catch (error) {
    await subject.discard();
    throw error;
  }
}

async function fsyncsOf(subject: Subject): Promise<Histogram> {
  return (await Metrics.read(`http://${subject.address}`)).histogram(walFsync);
}

/** Measures, and compares the successes with what the store says has happened. */
export async function measureChecked(
  subject: Subject,
  each: Scenario,
  options: BenchOptions,
  tools: Tools,
): Promise<LoadResult> {
  const before = await subject.revision();
  const result = await measure(subject, each, options, tools);
  if (result.completed === 0) throw new Error(`${subject.name}, ${each.title}: no request succeeded`);
  const happened = (await subject.settledRevision()) - before;
  const isPut = each.call === "put";
  if (
    happened < (isPut ? result.succeededMin : 0) ||
    (subject.isAlone && happened > (isPut ? result.succeededMax : 0))
  ) {
    const counted = `${result.succeededMin} … ${result.succeededMax}`;
    throw new Error(
      `${subject.name}, ${each.title}: counted ${counted} successful requests, but the revision increased by ${happened}`,
    );
  }
  return result;
}

async function measure(subject: Subject, each: Scenario, options: BenchOptions, tools: Tools): Promise<LoadResult> {
  const { call, connections, streams, rate, warmups } = each;
  const { warmupMs, measureMs, keys, valueBytes, seed } = options;
  const { folder } = tools;
  const settings = {
    call,
    connections,
    streams,
    rate,
    warmupMs: warmupMs * warmups,
    measureMs,
    keys,
    valueBytes,
    seed,
    folder,
    ...tools.settings,
  };
  const target = await subject.target(each.place);
  switch (each.generator) {
    case "load":
      return runLoad(tools.load, target, settings);
    case "h2load":
      return runH2load(target, settings);
    case "autocannon":
      return runAutocannon(target, settings);
  }
}
