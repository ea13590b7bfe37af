/** `--tune` for an existing cluster: applies the tuning rules to a run, and describes the effect of each value. */
import {
  catchUpEntriesKept,
  defaultSettings,
  failoverMs,
  recommendCatchUpEntries,
  recommendSnapshotCount,
  recommendTiming,
  retainedBytes,
  timeText,
  type Advice,
  type RaftLogLoad,
  type RaftSettings,
} from "../../../src/tools/tuning/index.js";
import { meanMs, quantile, upperBound, type Histogram } from "../metrics.js";
import type { BenchOptions } from "../options.js";
import { formatNumber } from "../report.js";
import { leaderChangesOf, type ScenarioMeasurement } from "./monitor.js";
import { saturation } from "./plan.js";
import type { Survey } from "./survey.js";

type Flag = keyof RaftSettings;

/** The measurements on which the advice rests. Times are those of the slowest member. */
export interface Evidence extends Survey, RaftLogLoad {
  readonly syncMsMean: number;
  readonly syncMsP99: number;
  readonly syncMsMax: number;
  readonly pauseMsMax: number;
  readonly leaderChanges: number;
  readonly saturatedSeconds: number;
  readonly isSaturated: boolean;
}

interface Prediction {
  readonly failoverMs: number;
  /** Time that a restart spends on the entries since the last truncation, if the next one was about to happen. */
  readonly walReadMs: number;
  /** Number of writes that a follower can miss without needing a snapshot. */
  readonly missedWrites: number;
}

export interface Tuning {
  readonly evidence: Evidence;
  readonly settings: Readonly<Record<Flag, Advice & { readonly effect: string }>>;
  /** `before` is for the members' current settings, or for the defaults if those are unknown. */
  readonly predicted: Readonly<Record<"before" | "after", Prediction>>;
  readonly notes: readonly string[];
}

/** Size of the Raft entry of a put without its value. */
export const entryOverheadBytes = 64;
const saturatedSecondsMin = 5;
/** Speed at which a starting member reads its WAL. tuning-check.ts confirms the first; the second is an estimate. */
const walBytesPerMs = { etcdTs: 400_000, etcd: 150_000 };
/** The write rate of a busy production cluster. */
const ordinaryRate = 1000;

/** Number of slow syncs that count as outliers, however few syncs there were in all. */
const outliersMax = 5;

/** Returns the p99, or a lower percentile if a few stalls would determine it. */
export const recurringP99Ms = (syncs: Histogram): number =>
  1000 * (quantile(syncs, Math.max(0.5, Math.min(0.99, 1 - outliersMax / syncs.count))) || 0);

/** Returns undefined if the run ended before it had saturated the cluster. */
export function evidenceOf(
  survey: Survey,
  measured: readonly ScenarioMeasurement[],
  { valueBytes, quick }: Pick<BenchOptions, "valueBytes" | "quick">,
): Evidence | undefined {
  const peak = measured.find(({ scenario }) => scenario === saturation);
  if (peak === undefined) return undefined;
  const puts = measured.filter(({ scenario }) => scenario.call === "put");
  const walTimes = puts.flatMap(({ readings }) => readings).flatMap(({ fsyncs, walWrites }) => [fsyncs, walWrites]);
  const saturatedSeconds = puts
    .filter(({ scenario }) => scenario.rate === 0 && scenario.connections === saturation.connections)
    .reduce((sum, { result }) => sum + (result.completed / result.requestsPerSecond || 0), 0);
  return {
    ...survey,
    writesPerSecond: peak.result.requestsPerSecond,
    entryBytes: valueBytes + entryOverheadBytes,
    syncMsMean: Math.max(...peak.readings.map(({ fsyncs }) => meanMs(fsyncs))),
    syncMsP99: Math.max(...peak.readings.map(({ fsyncs }) => recurringP99Ms(fsyncs))),
    syncMsMax: 1000 * Math.max(...walTimes.map(upperBound)),
    // While writes complete, a quorum hears from the leader. So this covers every cause of a late heartbeat.
    pauseMsMax: Math.max(...puts.map(({ result }) => result.pauseMsMax ?? 0)),
    leaderChanges: leaderChangesOf(measured.flatMap(({ readings }) => readings)),
    saturatedSeconds,
    isSaturated: !quick && saturatedSeconds >= saturatedSecondsMin,
  };
}

export const walReadMs = (bytes: number, hasEtcd: boolean): number =>
  bytes / walBytesPerMs[hasEtcd ? "etcd" : "etcdTs"];

function predict(settings: RaftSettings, evidence: Evidence): Prediction {
  return {
    failoverMs: failoverMs(settings, evidence),
    walReadMs: walReadMs(retainedBytes(settings["snapshot-count"], evidence), evidence.hasEtcd),
    missedWrites: evidence.hasEtcdTs ? catchUpEntriesKept(settings, evidence) : settings["snapshot-catchup-entries"],
  };
}

export function tuningOf(evidence: Evidence): Tuning {
  const current = evidence.settings ?? defaultSettings;
  const advice = adviceOf(evidence, current);
  const values = byFlag((flag) => advice[flag].value);
  const predicted = { before: predict(current, evidence), after: predict(values, evidence) };
  const effects = effectsOf(values, predicted, evidence);
  const settings = byFlag((flag) => ({ ...advice[flag], effect: effects[flag] }));
  return { evidence, settings, predicted, notes: notesOf(evidence, current, values) };
}

function byFlag<T>(valueOf: (flag: Flag) => T): Record<Flag, T> {
  const flags = Object.keys(defaultSettings) as Flag[];
  return Object.fromEntries(flags.map((flag) => [flag, valueOf(flag)])) as Record<Flag, T>;
}

function adviceOf(evidence: Evidence, current: RaftSettings): Record<Flag, Advice> {
  const { voters, unseenVoters, leaderChanges, syncMsMean, writesPerSecond } = evidence;
  const snapshotCount = { "snapshot-count": recommendSnapshotCount({ syncMs: syncMsMean, writesPerSecond }) };
  if (voters === 1)
    return { ...byFlag((flag) => ({ value: defaultSettings[flag], reason: "The default." })), ...snapshotCount };
  return {
    ...recommendTiming({
      ...evidence,
      isSaturated: evidence.isSaturated && unseenVoters === 0,
      unstableElectionMs: leaderChanges > 0 ? current["election-timeout"] : undefined,
    }),
    ...snapshotCount,
    "snapshot-catchup-entries": recommendCatchUpEntries(evidence),
  };
}

function effectsOf(
  values: RaftSettings,
  { before, after }: Tuning["predicted"],
  evidence: Evidence,
): Record<Flag, string> {
  const { voters, hasEtcd, writesPerSecond } = evidence;
  const sizeOf = (flag: Flag): string => `${formatNumber(retainedBytes(values[flag], evidence) / 2 ** 20, 1)} MiB`;
  const snapshotCount =
    (hasEtcd ? "" : "This setting hardly matters on etcd-ts, where a truncation copies no data. ") +
    `It costs up to ${sizeOf("snapshot-count")} of memory and WAL, and adds about ${timeText(after.walReadMs)} to a restart.`;
  if (voters === 1)
    return { ...byFlag(() => "It hardly matters with a single voter."), "snapshot-count": snapshotCount };
  const baseline = evidence.settings === null ? "with the defaults:" : "now";
  const absence = ({ missedWrites }: Prediction, rate: number): string => timeText((1000 * missedWrites) / rate);
  const atOrdinaryRate = `, and for ${absence(after, ordinaryRate)} at ${formatNumber(ordinaryRate, 0)} writes per second`;
  return {
    "heartbeat-interval": `Writes do not wait for heartbeats. An idle member wakes up every ${timeText(values["heartbeat-interval"])}.`,
    "election-timeout":
      voters === 2
        ? "With two voters, a hung leader cannot be replaced."
        : `A hung leader is replaced in about ${timeText(after.failoverMs)} (${baseline} ${timeText(before.failoverMs)}).`,
    "snapshot-count": snapshotCount,
    "snapshot-catchup-entries":
      `Without needing a snapshot, a follower can be away for ${absence(after, writesPerSecond)} at full load ` +
      `(${baseline} ${absence(before, writesPerSecond)})${writesPerSecond > ordinaryRate ? atOrdinaryRate : ""}. ` +
      `It costs up to ${sizeOf("snapshot-catchup-entries")} of memory${hasEtcd ? ", and more with larger values, which etcd does not limit" : ""}.`,
  };
}

/** Returns whether a follower would miss the heartbeats of a leader with other settings, during a rolling restart. */
const wouldDepose = ({ follower, leader }: Record<"follower" | "leader", RaftSettings>): boolean =>
  follower["election-timeout"] < 4 * leader["heartbeat-interval"];

function notesOf(
  { isSaturated, unseenVoters, hasEtcd }: Evidence,
  current: RaftSettings,
  values: RaftSettings,
): string[] {
  const changeFirst = (flag: Flag): string => `Change --${flag} on all members first, and the rest in a second round.`;
  return [
    !isSaturated && "The load was too short to justify timeouts below the defaults.",
    unseenVoters > 0 && "Some voters are not among the endpoints, so the timeouts stay at or above the defaults.",
    "No member was changed. Set the values on all members, and restart them one at a time.",
    !hasEtcd &&
      values["snapshot-catchup-entries"] > defaultSettings["snapshot-catchup-entries"] &&
      "Remove --snapshot-catchup-entries before you switch back to etcd, which does not limit its memory.",
    wouldDepose({ follower: current, leader: values }) && changeFirst("election-timeout"),
    wouldDepose({ follower: values, leader: current }) && changeFirst("heartbeat-interval"),
  ].filter((note) => note !== false);
}
