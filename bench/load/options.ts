/** Command-line options of `npm run bench`. */
import { tmpdir } from "node:os";
import { parseArgs } from "node:util";
import { compactionPeriodSeconds } from "./kubernetes/model.js";
import { connectionFlagsOf, connectionOptions, connectionUsage, type ConnectionFlags } from "./running/flags.js";

/** The parameter values that --tune combines. */
export interface Grid {
  readonly heartbeats: readonly number[];
  readonly elections: readonly number[];
  readonly snapshotCounts: readonly number[];
}

export interface BenchOptions {
  /** Number of members per cluster; 1 means a single server. */
  readonly members: number;
  /** Also run the scenarios on three-member clusters. This is the default if the arguments select nothing. */
  readonly withClusters: boolean;
  /** Run the scenarios with mutual TLS on the client and peer ports. */
  readonly mutualTls: boolean;
  /** Round-trip time that is added between the members of a cluster. */
  readonly peerRttMs: number;
  /** Do not run etcd, for example while etcd-ts is being profiled. */
  readonly oursOnly: boolean;
  /** Path of another build of etcd-ts that takes etcd's place in the comparison. */
  readonly baseline: string | undefined;
  /** Run the scenarios in the first minute after the start, without any warm-up. */
  readonly cold: boolean;
  /** If not 0, run the scenarios in the first minute after an idle period of at least this length. */
  readonly idleMs: number;
  /** Endpoints of an existing cluster to load. If empty, the benchmark starts its own servers. */
  readonly endpoints: readonly string[];
  /** etcdctl's TLS and authentication flags for `endpoints`. They may contain a password, so never print them. */
  readonly connectionFlags: ConnectionFlags;
  /** Load the existing cluster even if it holds other data. */
  readonly yes: boolean;
  /** File that receives the report on the existing cluster as an HTML page. */
  readonly html: string | undefined;
  /** The HTML page of an earlier run to compare with. */
  readonly compare: string | undefined;
  /** A smoke test, whose results are not meaningful. */
  readonly quick: boolean;
  /** Measure the results of docs/benchmarks.md, or the parts that `only` or `all` selects, and print Markdown. */
  readonly page: boolean;
  /** Find the number of Kubernetes nodes that the existing cluster carries, instead of running the scenarios. */
  readonly kubernetes: boolean;
  /** The only number of nodes to check. */
  readonly nodes: number | undefined;
  /** The limits of each member, for members that do not report them. NaN if not given. */
  readonly memberLimits: Readonly<Record<"quotaBytes" | "memoryBytes", number>>;
  /** Recommend settings for the existing cluster. Without one, run etcd-ts clusters with each combination in `grid`. */
  readonly tune: boolean;
  readonly grid: Grid;
  /**
   * Number of runs. Each run measures both servers, starting from empty data directories, in alternating order. Results
   * are medians over the runs.
   */
  readonly turns: number;
  /** Whether --turns was given. If not, --page runs its longer parts less often. */
  readonly hasExplicitTurns: boolean;
  readonly warmupMs: number;
  readonly measureMs: number;
  /** Number of distinct keys that puts choose from. */
  readonly keys: number;
  readonly valueBytes: number;
  /** Number of puts before startup time and memory are compared. */
  readonly contentPuts: number;
  readonly seed: number;
  /** Parent of the data directories. It determines which disk is measured. */
  readonly folder: string;
  /** Names of the scenarios and workloads to run. If empty, all scenarios run. */
  readonly only: readonly string[];
  /** Also run the workloads. */
  readonly all: boolean;
  /** Scale factor for the sizes of the workloads. */
  readonly scale: number;
}

const reportUsage = `  --tune            also saturate that cluster, and recommend values for --heartbeat-interval, --election-timeout,
                    --snapshot-count and --snapshot-catchup-entries; no member is restarted or reconfigured
  --html FILE       also write the report as one self-contained HTML page with charts
  --compare FILE    compare with an earlier run, given as the page that its --html wrote`;

const kubernetesUsage = `  --kubernetes      instead of the scenarios, find how many Kubernetes nodes that cluster carries, and what runs out
                    first; it compacts the whole store, which requires --yes if the cluster holds other data;
                    --seconds (default 30) and --warmup (default 5) then apply to each size
  --nodes N         with --kubernetes, check only this number of nodes
  --member-memory GIB, --member-quota GIB
                    with --kubernetes, the memory and the quota of each member, if the members do not report them`;

export const etcdBenchUsage = `etcd-bench --endpoints A,B,C [options]

Loads a running etcd-ts or etcd cluster, and reports what it sustains and what limits it.

  --endpoints A,B   the host:port of its members
  --yes             load the cluster even if it holds other data
${connectionUsage}
${reportUsage}
${kubernetesUsage}
  --quick           a short run, as a smoke test; its results are not meaningful
  --only A,B        run only these scenarios
  --seconds S       measurement time per scenario (default 4)
  --warmup S        warm-up time per scenario (default 1)
  --keys N          number of distinct keys to put (default 500000)
  --value N         value size in bytes (default 256)
  --seed N          random seed for the order of keys (default 1)`;

export const usage = `npm run bench -- [options]
  --quick           one short run (about 2 minutes), as a smoke test; its results are not meaningful
  --members N       number of members per cluster (default: a single server, and the scenarios also on three)
  --mutual-tls      run the scenarios with mutual TLS on the client and peer ports, as kubeadm configures it;
                    also applies to the workloads kube-apiserver, value-10kb, value-100kb and value-1mb
  --peer-rtt MS     add this round-trip time between the members of a cluster, in milliseconds
  --ours-only       run only etcd-ts
  --baseline PATH   compare with another build of etcd-ts, given as the path of its dist/bin/etcd, instead of etcd
  --cold            run the scenarios in the first minute after the start, without any warm-up
  --after-idle S    run the scenarios in the first minute after the servers have been idle for S seconds
  --endpoints A,B   load an existing etcd-ts or etcd cluster instead; give the host:port of its members
  --yes             load that cluster even if it holds other data
${connectionUsage}
${reportUsage}
${kubernetesUsage}
  --tune            without --endpoints, run etcd-ts clusters over a grid of options (about 6 minutes); the default is
                    --heartbeats 100,300 --elections 500,1000,3000 --snapshot-counts 10000,100000
  --large-store     instead, measure stores of gigabytes during maintenance; --large-store --help lists its options
  --page            measure the results of docs/benchmarks.md and print them as Markdown (about 45 minutes);
                    --only selects parts, and --all adds the detailed ones, which take hours
  --turns N         number of runs of each server (default 3; with --page 1 to 5, depending on the part)
  --seconds S       measurement time per scenario (default 4; with --page 2); idle and put-200 take 2 and 2.75 times that
  --warmup S        warm-up time per scenario (default 1; with --page 0.5)
  --keys N          number of distinct keys to put (default 500000)
  --content N       number of puts before startup time and memory are compared (default 100000)
  --value N         value size in bytes (default 256)
  --seed N          random seed for the order of keys (default 1)
  --folder PATH     parent of the data directories, on the disk to measure (default: the temporary directory)
  --only A,B        run only these scenarios and workloads; "wal" is the WAL alone, "content" startup and memory
  --all             also run the workloads: watches, leases, compaction, snapshot (15 minutes per run)
  --scale F         scale factor for the sizes of the workloads (default 1; with --quick 0.1)`;

const defaults = { turns: 3, seconds: 4, warmup: 1, content: 100_000, scale: 1 };
const page = { ...defaults, turns: 5, seconds: 2, warmup: 0.5 };
const capacity = { ...defaults, seconds: 30, warmup: 5 };
const quick = { turns: 1, seconds: 1.5, warmup: 0.5, content: 20_000, scale: 0.1 };

/** Pairs of groups of options. No option of one group can be combined with an option of the other. */
const conflicts: readonly (readonly [readonly string[], readonly string[]])[] = [
  [
    ["mutual-tls", "cold", "after-idle"],
    ["page", "all"],
  ],
  [["cold"], ["after-idle"]],
  [["peer-rtt"], ["page"]],
  [["ours-only", "baseline"], ["page"]],
  [["ours-only"], ["baseline"]],
];

const gridOptions = ["heartbeats", "elections", "snapshot-counts"];
const reportOptions = ["yes", "html", "compare"];
const loadOptions = ["quick", "only", "seconds", "warmup", "keys", "value", "seed"];

/** Options that select a mode, in order of precedence, with the options that need the mode and the others that apply. */
const modes = [
  {
    name: "kubernetes",
    own: ["nodes", "member-memory", "member-quota"],
    shared: ["endpoints", "yes", "html", "seconds", "warmup", ...Object.keys(connectionOptions)],
  },
  { name: "endpoints", own: [...reportOptions, ...Object.keys(connectionOptions)], shared: ["tune", ...loadOptions] },
  { name: "tune", own: gridOptions, shared: ["quick", "scale", "seed", "folder", "peer-rtt"] },
];

/** Throws if one of the given options would have no effect, or contradicts another. */
function checkCombination(given: readonly string[]): void {
  if (given.includes("kubernetes") && !given.includes("endpoints"))
    throw new Error("--kubernetes requires --endpoints");
  const mode = modes.find(({ name }) => given.includes(name));
  for (const option of given) {
    if (mode?.name === option || mode?.own.includes(option) || mode?.shared.includes(option)) continue;
    const needed = modes.find(({ own }) => own.includes(option));
    if (needed !== undefined && (needed.name === "kubernetes" || !given.includes("endpoints")))
      throw new Error(`--${option} requires --${needed.name}`);
    if (mode !== undefined) throw new Error(`--${option} does not apply to a run with --${mode.name}`);
  }
  for (const groups of conflicts) {
    const [first, second] = groups.map((group) => group.find((name) => given.includes(name)));
    if (first !== undefined && second !== undefined)
      throw new Error(`--${first} and --${second} are mutually exclusive`);
  }
}

/** Parses the arguments. Returns undefined for --help. Throws if an argument is invalid. */
export function readOptions(args: readonly string[]): BenchOptions | undefined {
  const text = { type: "string" } as const;
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    args: [...args],
    options: {
      quick: { type: "boolean" },
      help: { type: "boolean" },
      all: { type: "boolean" },
      scale: text,
      members: text,
      "mutual-tls": { type: "boolean" },
      "peer-rtt": text,
      "ours-only": { type: "boolean" },
      baseline: text,
      cold: { type: "boolean" },
      "after-idle": text,
      endpoints: text,
      ...connectionOptions,
      yes: { type: "boolean" },
      html: text,
      compare: text,
      page: { type: "boolean" },
      kubernetes: { type: "boolean" },
      nodes: text,
      "member-memory": text,
      "member-quota": text,
      tune: { type: "boolean" },
      heartbeats: text,
      elections: text,
      "snapshot-counts": text,
      turns: text,
      seconds: text,
      warmup: text,
      keys: text,
      content: text,
      value: text,
      seed: text,
      folder: text,
      only: text,
    },
  });
  // The argument is not quoted, because it may be a password.
  if (positionals.length > 0) throw new Error("unexpected argument without a flag; see --help");
  if (values.help === true) return undefined;
  for (const name of ["endpoints", "html", "compare"] as const)
    if (values[name] === "") throw new Error(`--${name} must not be empty`);
  checkCombination(Object.keys(values));
  const kubernetes = values.kubernetes === true;
  const members = integerOf("members", values.members, 1);
  if ("peer-rtt" in values && members === 1 && values.tune !== true)
    throw new Error("--peer-rtt requires --tune, or --members with at least 2");
  const base = values.quick === true ? quick : values.page === true ? page : kubernetes ? capacity : defaults;
  const seconds = numberOf("seconds", values.seconds, base.seconds);
  const warmup = numberOf("warmup", values.warmup, base.warmup);
  // A longer load would keep more history than Kubernetes does.
  if (kubernetes && seconds + warmup > compactionPeriodSeconds)
    throw new Error(`--seconds and --warmup must not exceed ${compactionPeriodSeconds} together with --kubernetes`);
  const bytesOf = (name: "member-memory" | "member-quota"): number =>
    name in values ? numberOf(name, values[name], Number.NaN, " of GiB, such as 4 or 0.5") * 2 ** 30 : Number.NaN;
  return {
    members,
    withClusters: !["members", "only", "quick"].some((name) => name in values),
    mutualTls: values["mutual-tls"] === true,
    peerRttMs: "peer-rtt" in values ? numberOf("peer-rtt", values["peer-rtt"], Number.NaN) : 0,
    oursOnly: values["ours-only"] === true,
    baseline: values.baseline,
    cold: values.cold === true,
    idleMs: "after-idle" in values ? numberOf("after-idle", values["after-idle"], Number.NaN) * 1000 : 0,
    endpoints: values.endpoints?.split(",") ?? [],
    connectionFlags: connectionFlagsOf(values),
    yes: values.yes === true,
    html: values.html,
    compare: values.compare,
    quick: values.quick === true,
    page: values.page === true,
    kubernetes,
    nodes: "nodes" in values ? integerOf("nodes", values.nodes, Number.NaN) : undefined,
    memberLimits: { quotaBytes: bytesOf("member-quota"), memoryBytes: bytesOf("member-memory") },
    tune: values.tune === true,
    grid: {
      heartbeats: numbersOf("heartbeats", values.heartbeats ?? "100,300"),
      elections: numbersOf("elections", values.elections ?? "500,1000,3000"),
      snapshotCounts: numbersOf("snapshot-counts", values["snapshot-counts"] ?? "10000,100000"),
    },
    turns: integerOf("turns", values.turns, base.turns),
    hasExplicitTurns: "turns" in values,
    warmupMs: Math.round(warmup * 1000),
    measureMs: Math.round(seconds * 1000),
    contentPuts: numberOf("content", values.content, base.content),
    keys: integerOf("keys", values.keys, 500_000),
    valueBytes: integerOf("value", values.value, 256),
    seed: integerOf("seed", values.seed, 1),
    folder: values.folder ?? tmpdir(),
    only: values.only?.split(",") ?? [],
    all: values.all === true,
    scale: numberOf("scale", values.scale, base.scale),
  };
}

export function integerOf(name: string, text: string | undefined, defaultValue: number): number {
  const value = numberOf(name, text, defaultValue);
  if (!Number.isInteger(value)) throw new Error(`--${name}: ${text} is not a whole number`);
  return value;
}

export function numbersOf(name: string, text: string): number[] {
  return text.split(",").map((each) => numberOf(name, each, Number.NaN));
}

export function numberOf(name: string, text: string | undefined, defaultValue: number, unit = ""): number {
  const value = text === undefined ? defaultValue : Number(text);
  if (!Number.isFinite(value) || value <= 0)
    throw new Error(`--${name}: ${text ?? ""} is not a positive number${unit}`);
  return value;
}
