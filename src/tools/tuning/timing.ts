/** Chooses --heartbeat-interval and --election-timeout, and predicts how long a failover takes with them. */
import { defaultSettings, roundUp, timeText, type Advice, type RaftSettings } from "./settings.js";

/** What is known about a cluster. Each value is that of the slowest member, and is absent if it was not measured. */
interface Delays {
  readonly roundTripMs?: number | undefined;
  readonly syncMsP99?: number | undefined;
  readonly syncMsMax?: number | undefined;
  /** The longest time in which the cluster completed no write. */
  readonly pauseMsMax?: number | undefined;
  /** Whether these were measured on a saturated cluster. Only that justifies values below the defaults. */
  readonly isSaturated?: boolean;
  /** An election timeout with which the leader has changed unnecessarily. */
  readonly unstableElectionMs?: number | undefined;
}

type TimingFlag = "heartbeat-interval" | "election-timeout";

/** The longest timeout, and its lowest ratio to the heartbeat interval, with which a member starts. */
export const electionMsMax = 50_000;
export const heartbeatsPerElectionMin = 5;
/** Twice the time after which Linux first retransmits a TCP segment. */
const electionMsMin = 400;
const heartbeatsPerElection = 10;
export const heartbeatMsMax = electionMsMax / heartbeatsPerElection;
/** Margin over the longest delay. An election needs two syncs in a row, and a measurement can miss the worst delay. */
const delayFactor = 3;

/** Returns the lower bound that a measurement implies, or nothing if it is absent. */
function boundFrom(ms: number | undefined, what: string, factor = 1): Advice[] {
  if (ms === undefined) return [];
  return [
    { value: factor * ms, reason: `At least ${factor === 1 ? "" : `${factor} times `}${what} (${timeText(ms)}).` },
  ];
}

/** Returns the highest bound, or the first of several equal ones. */
const highest = (...bounds: Advice[]): Advice => bounds.reduce((a, b) => (b.value > a.value ? b : a));

export function recommendTiming(delays: Delays): Record<TimingFlag, Advice> {
  const forDelays = electionTimeoutFor(delays);
  const heartbeat = heartbeatIntervalFor(delays, forDelays.value);
  const election = highest(forDelays, {
    value: heartbeatsPerElection * heartbeat.value,
    reason: `${heartbeatsPerElection} heartbeat intervals.`,
  });
  return { "heartbeat-interval": heartbeat, "election-timeout": election };
}

function electionTimeoutFor({ isSaturated = false, syncMsMax, pauseMsMax, unstableElectionMs }: Delays): Advice {
  const { value, reason } = highest(
    isSaturated
      ? { value: electionMsMin, reason: "The shortest timeout that outlasts the retransmission of a lost packet." }
      : { value: defaultSettings["election-timeout"], reason: "The default. Only a full load test can justify less." },
    ...boundFrom(syncMsMax, "the slowest WAL sync", delayFactor),
    ...boundFrom(pauseMsMax, "the longest pause in writes", delayFactor),
    ...boundFrom(unstableElectionMs, "the timeout with which the leader changed", 2),
  );
  if (value <= electionMsMax) return { value: roundUp(value, 100), reason };
  return { value: electionMsMax, reason: `${reason} That exceeds the maximum, so expect leader changes.` };
}

function heartbeatIntervalFor({ roundTripMs, syncMsP99 }: Delays, electionMs: number): Advice {
  const defaultMs = defaultSettings["heartbeat-interval"];
  const { value, reason } = highest(
    electionMs < defaultSettings["election-timeout"]
      ? { value: electionMs / heartbeatsPerElection, reason: "A tenth of the election timeout." }
      : { value: defaultMs, reason: `The default, which suits round trips of up to ${defaultMs} ms.` },
    ...boundFrom(roundTripMs, "the round-trip time"),
    ...boundFrom(syncMsP99, "the p99 of WAL syncs"),
  );
  return { value: Math.min(heartbeatMsMax, roundUp(value, value < defaultMs ? 10 : 100)), reason };
}

interface Voters {
  readonly voters: number;
  readonly hasEtcd: boolean;
  readonly roundTripMs: number;
  readonly syncMsMean: number;
}

/** Returns the typical time from the moment that a leader hangs until its successor completes a write. */
export function failoverMs(
  { "heartbeat-interval": heartbeatMs, "election-timeout": electionMs }: Pick<RaftSettings, TimingFlag>,
  { voters, hasEtcd, roundTripMs, syncMsMean }: Voters,
): number {
  // Followers of etcd-ts campaign in turns. Those of etcd each add a random part of the timeout, and the first one wins.
  const turnMs = hasEtcd ? electionMs / voters : 2 * heartbeatMs;
  // The pre-vote, the vote and the first write follow.
  return electionMs + turnMs + 3 * (roundTripMs + syncMsMean);
}
