/** Derives Raft timing settings from the latency of the disk and the network, by the rules in docs/tuning.md. */
import { msText } from "./latency.js";

export interface Conditions {
  /** Median and longest time of a WAL write with its fdatasync. */
  readonly syncMsMedian: number;
  readonly syncMsMax: number;
  /** Longest round-trip time between members, or null if it is unknown. */
  readonly roundTripMs: number | null;
}

interface Setting {
  readonly value: number;
  readonly reason: string;
}

type Flag = "heartbeat-interval" | "election-timeout" | "snapshot-count";
export type Recommendation = Readonly<Record<Flag, Setting>>;

const heartbeatMsDefault = 100;
const electionMsMax = 50_000;
/** Minimum election timeout, as a multiple of both the heartbeat interval and the slowest WAL write. */
const electionFactor = 10;
/** The longest round-trip time for which a valid election timeout exists. */
export const roundTripMsMax = electionMsMax / electionFactor;

const snapshotCountDefault = 10_000;
const snapshotCountMax = 100_000;
/** The write rate for which the snapshot count is chosen. */
const writesPerSecond = 10_000;
/** Maximum percentage of the WAL's time for recording truncations. */
const truncationPercentMax = 1;

const roundUp = (value: number, step: number): number => Math.max(1, Math.ceil(value / step)) * step;

/** Returns settings that a member accepts, provided that `roundTripMs` is at most `roundTripMsMax`. */
export function recommend({ syncMsMedian, syncMsMax, roundTripMs }: Conditions): Recommendation {
  const heartbeat = heartbeatInterval(roundTripMs);
  return {
    "heartbeat-interval": heartbeat,
    "election-timeout": electionTimeout(heartbeat.value, syncMsMax),
    "snapshot-count": snapshotCount(syncMsMedian),
  };
}

function heartbeatInterval(roundTripMs: number | null): Setting {
  const value = roundUp(roundTripMs ?? 0, heartbeatMsDefault);
  if (roundTripMs === null) {
    return {
      value,
      reason: `The default, which suits round trips of up to ${value} ms. For longer ones, give --peer-rtt.`,
    };
  }
  const reason = `At least the round-trip time of ${msText(roundTripMs)}, rounded up to a multiple of ${heartbeatMsDefault} ms.`;
  return { value, reason };
}

function electionTimeout(heartbeatMs: number, syncMsMax: number): Setting {
  const value = roundUp(electionFactor * Math.max(heartbeatMs, syncMsMax), 500);
  const slowest = `the slowest WAL write (${msText(syncMsMax)})`;
  if (value > electionMsMax) {
    const reason = `The maximum. It is less than ${electionFactor} times ${slowest}, so expect leader changes on this disk.`;
    return { value: electionMsMax, reason };
  }
  const reason =
    syncMsMax > heartbeatMs
      ? `At least ${electionFactor} times ${slowest}, because votes must be durable.`
      : `${electionFactor} heartbeat intervals, which is also at least ${electionFactor} times ${slowest}.`;
  return { value, reason };
}

function snapshotCount(syncMs: number): Setting {
  const needed = ((syncMs / 1000) * writesPerSecond * 100) / truncationPercentMax;
  const value = Math.min(snapshotCountMax, roundUp(needed, snapshotCountDefault));
  const percent = ((syncMs / 1000) * writesPerSecond * 100) / value;
  const cost = `Each truncation of the Raft log costs one WAL write (median ${msText(syncMs)}): ${percent.toFixed(2)}% of the time at ${writesPerSecond} writes per second.`;
  return { value, reason: `${cost} A higher value enlarges the WAL and slows down restarts.` };
}
