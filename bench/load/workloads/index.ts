/**
 * The list of all workloads, with functions that compute the medians of their runs and format their tables. See
 * workload.ts for what a workload is.
 */
import { comparisonCells, type Rows } from "../report.js";
import { median } from "../statistics.js";
import type { Server } from "../server.js";
import type { ServerCluster } from "../server-cluster.js";
import type { ServerKind, GoalResult } from "../summary.js";
import { accessWorkloads } from "./access-workloads.js";
import { bystanderWorkload } from "./bystander-workload.js";
import { failoverWorkloads } from "./failover-workloads.js";
import { fairListsWorkload } from "./fair-lists-workload.js";
import { gatewayWorkload } from "./gateway-workload.js";
import { joinWorkload } from "./join-workload.js";
import { kubeApiserverWorkload } from "./kube-apiserver-workload.js";
import { largeWorkloads } from "./large-workloads.js";
import { leaseWorkloads } from "./lease-workloads.js";
import { offeredLoadWorkload } from "./offered-load-workload.js";
import { clusterStagesWorkload, serverStagesWorkload } from "./stage-workloads.js";
import { sharedConnectionWorkload } from "./shared-connection-workload.js";
import { steadyWorkload } from "./steady-workload.js";
import { storeWorkloads } from "./store-workloads.js";
import { valueSizeWorkloads } from "./value-size-workloads.js";
import type { Readings, Workload } from "./workload.js";
import { watchedPutsWorkload } from "./watched-puts-workload.js";
import { watchWorkloads } from "./watch-workloads.js";

export { WorkloadContext, type WorkloadContextOptions, type Readings, type Workload } from "./workload.js";

/** Workloads for a single server. */
export const serverWorkloads: readonly Workload<Server>[] = [
  serverStagesWorkload,
  ...watchWorkloads,
  ...leaseWorkloads,
  ...storeWorkloads,
  ...largeWorkloads,
  sharedConnectionWorkload,
  fairListsWorkload,
  bystanderWorkload,
  ...accessWorkloads,
  gatewayWorkload,
];
/** Workloads for a cluster. */
export const clusterWorkloads: readonly Workload<ServerCluster>[] = [
  clusterStagesWorkload,
  offeredLoadWorkload,
  watchedPutsWorkload,
  ...valueSizeWorkloads,
  kubeApiserverWorkload,
  ...failoverWorkloads,
  joinWorkload,
  steadyWorkload,
];

export interface WorkloadSummary {
  readonly workload: WorkloadDescription;
  readonly ours: Readings;
  readonly etcd: Readings;
  /** The readings of each run. Those of a failed run are empty. */
  readonly runs: Readonly<Record<ServerKind, readonly Readings[]>>;
}

/** The parts of a workload that its table needs, independent of what it runs on. */
type WorkloadDescription = Omit<Workload, "run">;

export function summarizeWorkload(
  workload: WorkloadDescription,
  runs: Readonly<Record<ServerKind, readonly Readings[]>>,
): WorkloadSummary {
  const medians = (readings: readonly Readings[]): Readings =>
    Object.fromEntries(
      Object.keys(workload.resultRows).map((name) => [
        name,
        median(valuesOf(readings, name).filter((value) => !Number.isNaN(value))),
      ]),
    );
  return { workload, ours: medians(runs.ours), etcd: medians(runs.etcd), runs };
}

const valuesOf = (runs: readonly Readings[], name: string): number[] => runs.map((run) => run[name] ?? Number.NaN);

export function workloadRows({ workload, ours, etcd, runs }: WorkloadSummary): Rows {
  const isKnown = (name: string): boolean => !Number.isNaN(ours[name]) || !Number.isNaN(etcd[name]);
  const known = Object.entries(workload.resultRows).filter(([name]) => isKnown(name));
  const rows = known.map(([name, [title, decimals]]) => [
    title,
    ...comparisonCells(valuesOf(runs.ours, name), valuesOf(runs.etcd, name), decimals),
  ]);
  return [[workload.title, "etcd-ts", "etcd", "ratio"], ...rows];
}

/** Evaluates each goal run by run and takes the median, as the tables do for their ratios. */
export function evaluateWorkloadGoals({ workload, ours, etcd, runs }: WorkloadSummary): GoalResult[] {
  const ofRuns = runs.ours.flatMap((readings, run) => workload.goals(readings, runs.etcd[run] ?? {}));
  return workload.goals(ours, etcd).map(({ goal, min, max }) => {
    const values = ofRuns.filter((each) => each.goal === goal).map((each) => each.value);
    const value = median(values.filter((each) => Number.isFinite(each)));
    const met = min === undefined ? value <= max! : value >= min;
    return { goal: `${workload.title}: ${goal}`, value, limit: min ?? max!, aim: null, met };
  });
}
