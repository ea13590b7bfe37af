/**
 * Simulates a kube-apiserver's load for Kubernetes clusters of increasing size (native/loadgen/src/kubernetes), until
 * the server can no longer keep up.
 */
import { ForeignCpuMeter } from "../generators.js";
import { InteractiveGenerator } from "./interactive-generator.js";
import { ratioToEtcd, type WorkloadContext, type Readings, type Workload } from "./workload.js";

const smallSizes = [1000, 2000, 3000];
const allSizes = [...smallSizes, 5000, 7500, 10_000, 15_000, 20_000, 30_000, 40_000, 50_000, 60_000, 80_000, 100_000];
const steadyMs = 10_000;
const compactingMs = 4000;
/** The period of the workload, in which all pods are listed once. */
const periodMs = 60_000;
/** Time limit per server. No further size is started after it. */
const serverMsMax = 360_000;

/** The flags that docs/kubernetes.md recommends, with a larger quota, because 50,000 nodes already fill 8 GiB. */
export const kubernetesFlags = ["--quota-backend-bytes=32000000000", "--watch-progress-notify-interval=5s"] as const;

/**
 * Limits on p99 latency: `writeMsMax` for writes, and `lateMsMax` for writes during a compaction and for watch
 * delivery.
 */
const writeMsMax = 50;
const lateMsMax = 1000;
/** Above this fraction of a core, the generator can no longer send requests on schedule. */
const generatorShareMax = 0.8;

interface LatencySummary {
  readonly count: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

/** The generator's results for one cluster size. Latencies are in ms. */
export interface Step {
  readonly nodes: number;
  readonly seconds: number;
  readonly writes: LatencySummary;
  readonly pages: LatencySummary;
  readonly watched: LatencySummary;
  /** Delay between a call's scheduled time and its sending. */
  readonly unsent: LatencySummary;
  readonly writesCompacting: LatencySummary;
  readonly failed: number;
  readonly unfinished: number;
  /** Number of changes that no watch delivered. */
  readonly untold: number;
  readonly serverCpuSeconds: number;
  readonly ownCpuSeconds: number;
}

/** Describes the calls or events that the step's latencies omit, or returns null if there are none. */
function incompleteReason(step: Step): string | null {
  if (step.failed > 0) return `${step.failed} calls failed`;
  if (step.unfinished > 0) return `${step.unfinished} calls timed out`;
  if (step.untold > 0) return `${step.untold} watch events were not delivered`;
  return null;
}

/** Returns the reason why the server fails to sustain this cluster size, or null if it succeeds. */
function failureReason(step: Step): string | null {
  const incomplete = incompleteReason(step);
  if (incomplete !== null) return incomplete;
  if (step.writes.p99 > writeMsMax) return `writes take more than ${writeMsMax} ms`;
  if (step.writesCompacting.p99 > lateMsMax) return `writes during a compaction take more than ${lateMsMax} ms`;
  if (step.watched.p99 > lateMsMax) return `watches lag by more than ${lateMsMax} ms`;
  return null;
}

function printStep({ server }: WorkloadContext, step: Step, outcome: string): void {
  const { nodes, seconds, writes, writesCompacting, watched, pages, unsent, serverCpuSeconds, ownCpuSeconds } = step;
  const cores = (cpuSeconds: number): string => (cpuSeconds / seconds).toFixed(2);
  console.error(
    `bench: ${server.name}, ${nodes} nodes: ${Math.round(writes.count / seconds)} writes/s, p50 ${writes.p50} ms, ` +
      `p99 ${writes.p99} ms, during a compaction ${writesCompacting.p99} ms; watch delay ${watched.p99} ms; ` +
      `list page ${pages.p99} ms; cores: server ${cores(serverCpuSeconds)}, generator ${cores(ownCpuSeconds)}, ` +
      `send delay ${unsent.p99} ms; ${outcome}`,
  );
  if (ownCpuSeconds > generatorShareMax * seconds) {
    console.error("bench: the load generator is saturated, so the server may sustain more");
  }
}

async function runStep(
  context: WorkloadContext,
  generator: InteractiveGenerator,
  nodes: number,
  ms: number,
): Promise<Step> {
  const step = await generator.sendCommand<Step>(`step ${nodes} ${context.scaled(ms)} ${context.scaled(compactingMs)}`);
  printStep(context, step, failureReason(step) ?? "sustained");
  return step;
}

async function run(context: WorkloadContext, sizes: readonly number[]): Promise<Readings> {
  const readings: Record<string, number> = { nodes: 0 };
  const points: [nodes: number, p99: number][] = [];
  const generator = new InteractiveGenerator(context, { call: "kubernetes" });
  const pids = [...context.server.pids, generator.pid];
  const measure = async (nodes: number): Promise<Step> => {
    const meter = new ForeignCpuMeter({ pids });
    const step = await runStep(context, generator, nodes, steadyMs);
    readings["foreign"] = Math.max(readings["foreign"] ?? 0, meter.foreignCores());
    return step;
  };
  const end = performance.now() + context.scaled(serverMsMax);
  try {
    for (const size of sizes) {
      const nodes = context.scaled(size);
      let step = await measure(nodes);
      // Repeat a failed step once, in case the machine was busy with something else.
      if (failureReason(step) !== null) step = await measure(nodes);
      if (step.writes.count > 0) {
        readings[`p99At${size}`] = step.writes.p99;
        points.push([nodes, step.writes.p99]);
      }
      if (failureReason(step) !== null) break;
      readings["nodes"] = nodes;
      readings["rate"] = step.writes.count / step.seconds;
      readings["cpu"] = (step.serverCpuSeconds * 1e6) / step.writes.count;
      if (performance.now() > end) {
        console.error(`bench: ${context.server.name}: time limit reached; it may sustain more than ${nodes} nodes`);
        break;
      }
    }
  } catch (error) {
    if (points.length === 0) throw error;
    // Keep the results for the smaller sizes that the server sustained.
    console.error(error);
    process.exitCode = 1;
  } finally {
    generator.close();
  }
  if (sizes === allSizes) context.addCurve("kubernetes", "kube-apiserver write latency by cluster size", points);
  return readings;
}

const p99Rows = (sizes: readonly number[]): Workload["resultRows"] =>
  Object.fromEntries(
    sizes.map((size) => [`p99At${size}`, [`write p99 at ${size.toLocaleString("en-US")} nodes, ms`, 1]]),
  );

export const smallKubernetesWorkload: Workload = {
  name: "kubernetes-small",
  title: "kube-apiserver load of small clusters",
  flags: kubernetesFlags,
  resultRows: p99Rows(smallSizes),
  run: (context) => run(context, smallSizes),
  goals: (ours, etcd) =>
    smallSizes.map((size) => ({
      goal: `write p99 at ${size} nodes relative to etcd (at most)`,
      value: ratioToEtcd(`p99At${size}`, ours, etcd),
      max: 0.8,
    })),
};

/** The other workloads measure 1,000 nodes in the first seconds after the server starts. */
export const kubernetesMinutesWorkload: Workload = {
  name: "kubernetes-minutes",
  title: "kube-apiserver load of 1,000 nodes for two minutes",
  flags: kubernetesFlags,
  resultRows: { first: ["write p99 in the first minute, ms", 1], second: ["write p99 in the second minute, ms", 1] },
  async run(context) {
    const generator = new InteractiveGenerator(context, { call: "kubernetes" });
    const measure = async (): Promise<number> => {
      const step = await runStep(context, generator, context.scaled(1000), periodMs);
      const incomplete = incompleteReason(step);
      if (incomplete !== null) throw new Error(incomplete);
      return step.writes.p99;
    };
    try {
      return { first: await measure(), second: await measure() };
    } finally {
      generator.close();
    }
  },
  goals: (ours, etcd) => [
    {
      goal: "write p99 in the second minute relative to etcd (at most)",
      value: ratioToEtcd("second", ours, etcd),
      max: 0.8,
    },
  ],
};

export const kubernetesWorkload: Workload = {
  name: "kubernetes",
  title: "kube-apiserver load",
  flags: kubernetesFlags,
  resultRows: {
    nodes: ["largest cluster sustained, nodes", 0],
    rate: ["  writes per second", 0],
    cpu: ["  total server CPU per write, µs", 0],
    foreign: ["cores used by other processes", 2],
    ...p99Rows(allSizes),
  },
  run: (context) => run(context, allSizes),
  goals: (ours, etcd) => [
    { goal: "nodes relative to etcd (at least)", value: ratioToEtcd("nodes", ours, etcd), min: 5 },
  ],
};
