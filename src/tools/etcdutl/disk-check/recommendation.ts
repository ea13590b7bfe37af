/** Applies the tuning rules to the latency of one disk. */
import { recommendSnapshotCount, recommendTiming, type Advice } from "../../tuning/index.js";
import type { Latency } from "./latency.js";

export type Recommendation = Readonly<Record<"heartbeat-interval" | "election-timeout" | "snapshot-count", Advice>>;

/** The write rate for which the snapshot count is chosen. */
const writesPerSecond = 10_000;

/** `phases` are measurements of a WAL write with its fdatasync. `roundTripMs` is null if it is unknown. */
export function recommend(phases: readonly Latency[], roundTripMs: number | null): Recommendation {
  const worst = (pick: (phase: Latency) => number): number => Math.max(...phases.map(pick));
  const timing = recommendTiming({
    roundTripMs: roundTripMs ?? undefined,
    syncMsP99: worst(({ p50Ms, p99Ms }) => p99Ms ?? p50Ms),
    syncMsMax: worst(({ maxMs }) => maxMs),
  });
  const { value, reason } = timing["heartbeat-interval"];
  const hint = roundTripMs === null ? " For distant members, give --peer-rtt." : "";
  return {
    ...timing,
    "heartbeat-interval": { value, reason: `${reason}${hint}` },
    "snapshot-count": recommendSnapshotCount({ syncMs: worst(({ p50Ms }) => p50Ms), writesPerSecond }),
  };
}
