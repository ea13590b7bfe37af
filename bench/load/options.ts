/** What `npm run bench` was asked for. */
import { tmpdir } from "node:os";
import { parseArgs } from "node:util";

/** What --tune tries. */
export interface Grid {
  readonly heartbeats: readonly number[];
  readonly elections: readonly number[];
  readonly snapshotCounts: readonly number[];
}

export interface BenchOptions {
  /** Of each cluster; 1: servers by themselves. */
  readonly members: number;
  /** Of a cluster that runs already; empty: clusters or servers of the bench's own. */
  readonly endpoints: readonly string[];
  /** That cluster may be loaded though it holds other data. */
  readonly yes: boolean;
  /** All figures of docs/benchmarks.md, which are written there. */
  readonly page: boolean;
  /** The trial of that name alone. */
  readonly kubernetes: boolean;
  /** Clusters of ours with the options of the grid, instead. */
  readonly tune: boolean;
  readonly grid: Grid;
  /** Each turn measures both servers from empty data folders, in alternating order; figures are medians of turns. */
  readonly turns: number;
  readonly warmupMs: number;
  readonly measureMs: number;
  /** Different keys that puts choose from. */
  readonly keys: number;
  readonly valueBytes: number;
  /** Puts before start and memory are compared. */
  readonly contentPuts: number;
  readonly seed: number;
  /** Where data folders are made: the disk that is measured. */
  readonly folder: string;
  /** Names of scenarios and trials; empty: all scenarios. */
  readonly only: readonly string[];
  /** The trials, too. */
  readonly all: boolean;
  /** Of the trials' sizes. */
  readonly scale: number;
}

export const usage = `npm run bench -- [options]
  --quick           one short run (under 90 s), as a smoke test; its results are not meaningful
  --members N       number of members per cluster (default 1: a single server)
  --endpoints A,B   load an existing etcd-ts or etcd cluster instead; give the host:port of its members
  --yes             load that cluster even if it holds other data
  --tune            instead, run etcd-ts clusters over a grid of options (about 6 minutes); the default grid is
                    --heartbeats 100,300 --elections 500,1000,3000 --snapshot-counts 10000,100000
  --kubernetes      instead, simulate a kube-apiserver's load for 1,000 nodes and more, until the server is too
                    slow (one run, under 10 minutes)
  --page            measure all results of docs/benchmarks.md and update it (about 15 minutes); with --kubernetes,
                    update only the Kubernetes results
  --turns N         number of runs of each server (default 3)
  --seconds S       measurement time per scenario (default 4)
  --warmup S        warm-up time per scenario (default 1)
  --keys N          number of distinct keys to put (default 500000)
  --content N       number of puts before startup time and memory are compared (default 100000)
  --value N         value size in bytes (default 256)
  --seed N          random seed for the order of keys (default 1)
  --folder PATH     parent of the data directories, on the disk to measure (default: the temporary directory)
  --only A,B        run only these scenarios and workloads; "wal" is the WAL alone, "content" startup and memory
  --all             also run the workloads: watches, leases, compaction, snapshot, kubernetes (15 minutes per run)
  --scale F         scale factor for the sizes of the workloads (default 1; with --quick 0.1)`;

const defaults = { turns: 3, seconds: 4, warmup: 1, content: 100_000, scale: 1 };
const quick = { turns: 1, seconds: 1.5, warmup: 0.5, content: 20_000, scale: 0.1 };

/** Reads the arguments; undefined: help was asked for. Throws on a wrong one. */
export function readOptions(args: readonly string[]): BenchOptions | undefined {
  const text = { type: "string" } as const;
  const { values } = parseArgs({
    args: [...args],
    options: {
      quick: { type: "boolean" },
      help: { type: "boolean" },
      all: { type: "boolean" },
      scale: text,
      members: text,
      endpoints: text,
      yes: { type: "boolean" },
      page: { type: "boolean" },
      kubernetes: { type: "boolean" },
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
  if (values.help === true) return undefined;
  if (values.endpoints === "") throw new Error("--endpoints must not be empty");
  if (values.endpoints !== undefined && values.members !== undefined) {
    throw new Error("--endpoints and --members are mutually exclusive");
  }
  const kubernetes = values.kubernetes === true;
  if (kubernetes && values.only !== undefined) throw new Error("--kubernetes and --only are mutually exclusive");
  const base = values.quick === true ? quick : defaults;
  const seconds = numberOf("seconds", values.seconds, base.seconds);
  return {
    members: integerOf("members", values.members, 1),
    endpoints: values.endpoints?.split(",") ?? [],
    yes: values.yes === true,
    page: values.page === true,
    kubernetes,
    tune: values.tune === true,
    grid: {
      heartbeats: numbersOf("heartbeats", values.heartbeats ?? "100,300"),
      elections: numbersOf("elections", values.elections ?? "500,1000,3000"),
      snapshotCounts: numbersOf("snapshot-counts", values["snapshot-counts"] ?? "10000,100000"),
    },
    turns: numberOf("turns", values.turns, kubernetes ? 1 : base.turns),
    warmupMs: Math.round(numberOf("warmup", values.warmup, base.warmup) * 1000),
    measureMs: Math.round(seconds * 1000),
    contentPuts: numberOf("content", values.content, base.content),
    keys: numberOf("keys", values.keys, 500_000),
    valueBytes: numberOf("value", values.value, 256),
    seed: numberOf("seed", values.seed, 1),
    folder: values.folder ?? tmpdir(),
    only: kubernetes ? ["kubernetes"] : (values.only?.split(",") ?? []),
    all: values.all === true,
    scale: numberOf("scale", values.scale, base.scale),
  };
}

function integerOf(name: string, text: string | undefined, defaultValue: number): number {
  const value = numberOf(name, text, defaultValue);
  if (!Number.isInteger(value)) throw new Error(`--${name}: ${text} is not a whole number`);
  return value;
}

function numbersOf(name: string, text: string): number[] {
  return text.split(",").map((each) => numberOf(name, each, Number.NaN));
}

function numberOf(name: string, text: string | undefined, defaultValue: number): number {
  const value = text === undefined ? defaultValue : Number(text);
  if (!Number.isFinite(value) || value <= 0) throw new Error(`--${name}: ${text ?? ""} is not a positive number`);
  return value;
}
