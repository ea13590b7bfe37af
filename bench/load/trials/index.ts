/** All trials, the medians of their turns, and their tables. */
import { number, type Rows } from "../report.js";
import { median } from "../statistics.js";
import type { Server } from "../server.js";
import type { ServerCluster } from "../server-cluster.js";
import type { Side, Verdict } from "../summary.js";
import { accessTrials } from "./access-trials.js";
import { failoverTrials } from "./failover-trials.js";
import { joinTrial } from "./join-trial.js";
import { kubernetesTrial } from "./kubernetes-trial.js";
import { largeTrials } from "./large-trials.js";
import { leaseTrials } from "./lease-trials.js";
import { steadyTrial } from "./steady-trial.js";
import { storeTrials } from "./store-trials.js";
import type { Readings, Trial } from "./trial.js";
import { watchTrials } from "./watch-trials.js";

export { Arena, type ArenaOptions, type Readings, type Trial } from "./trial.js";

/** Of one server. */
export const serverTrials: readonly Trial<Server>[] = [
  ...watchTrials,
  ...leaseTrials,
  ...storeTrials,
  ...largeTrials,
  ...accessTrials,
  kubernetesTrial,
];
/** Of a cluster. */
export const clusterTrials: readonly Trial<ServerCluster>[] = [...failoverTrials, joinTrial, steadyTrial];

export interface TrialSummary {
  readonly trial: TrialTable;
  readonly ours: Readings;
  readonly etcd: Readings;
}

/** What a table needs of a trial, whatever it runs on. */
type TrialTable = Omit<Trial, "run">;

export function summarizeTrial(trial: TrialTable, turns: Readonly<Record<Side, readonly Readings[]>>): TrialSummary {
  const medians = (readings: readonly Readings[]): Readings =>
    Object.fromEntries(
      Object.keys(trial.figures).map((name) => [name, median(readings.map((reading) => reading[name] ?? Number.NaN))]),
    );
  return { trial, ours: medians(turns.ours), etcd: medians(turns.etcd) };
}

export function trialRows({ trial, ours, etcd }: TrialSummary): Rows {
  const isKnown = (name: string): boolean => !Number.isNaN(ours[name]) || !Number.isNaN(etcd[name]);
  const known = Object.entries(trial.figures).filter(([name]) => isKnown(name));
  const rows = known.map(([name, [title, decimals]]) => {
    const ratio = ours[name]! / etcd[name]!;
    return [
      title,
      number(ours[name]!, decimals),
      number(etcd[name]!, decimals),
      Number.isFinite(ratio) ? `${ratio.toFixed(2)} ×` : "–",
    ];
  });
  return [[trial.title, "etcd-ts", "etcd", "ratio"], ...rows];
}

export function trialVerdicts({ trial, ours, etcd }: TrialSummary): Verdict[] {
  return trial.goals(ours, etcd).map(({ goal, value, min, max }) => ({
    goal: `${trial.title}: ${goal}`,
    value,
    limit: min ?? max!,
    aim: null,
    met: min === undefined ? value <= max! : value >= min,
  }));
}
