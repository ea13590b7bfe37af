/**
 * Interprets the results for an existing cluster: which latency budgets its machines meet, and where the bottleneck is.
 */
import { defaultSettings, type RaftSettings } from "../../../src/tools/tuning/index.js";
import { meanMs, quantile, type Histogram } from "../metrics.js";
import { leaderChangesOf, type MemberReading } from "./monitor.js";

export interface Budget {
  readonly what: string;
  readonly value: number;
  readonly max: number;
  readonly unit: "ms" | "";
  readonly met: boolean;
  /** Whether `max` is the default of a setting whose real value is unknown. */
  readonly isAssumed?: boolean;
}

const worstMs = (readings: readonly MemberReading[], pick: (reading: MemberReading) => Histogram): number =>
  1000 * Math.max(...readings.map((reading) => quantile(pick(reading), 0.99)).filter((value) => !Number.isNaN(value)));

/**
 * Evaluates the latency budgets. The first is a disk requirement in etcd's documentation. Round trips must be
 * shorter than the --heartbeat-interval, and etcd logs a request that takes over 100 ms as slow.
 */
export function budgetsOf(
  readings: readonly MemberReading[],
  putP99Ms: number,
  settings: RaftSettings | null,
): Budget[] {
  const budget = (what: string, value: number, max: number, unit: Budget["unit"] = "ms"): Budget[] =>
    Number.isFinite(value) ? [{ what, value, max, unit, met: value <= max }] : [];
  const changes = leaderChangesOf(readings);
  return [
    ...budget(
      "backend commit, p99 of the slowest member",
      worstMs(readings, ({ commits }) => commits),
      25,
    ),
    ...budget(
      "peer round trip, p99 of the slowest member",
      worstMs(readings, ({ roundTrips }) => roundTrips),
      (settings ?? defaultSettings)["heartbeat-interval"],
    ).map((each) => ({ ...each, isAssumed: settings === null })),
    ...budget("put latency at 2,000 per second, p99", putP99Ms, 100),
    ...budget("leader changes during the load", changes, 0, ""),
  ];
}

type Bottleneck = "disk" | "network" | "CPU" | "load generator" | "other work on the members' machines";

/** A breakdown by resource, and the resource that is the bottleneck. */
export interface Diagnosis {
  readonly limit: Bottleneck;
  readonly parts: Readonly<Partial<Record<Bottleneck, number>>>;
}

const largest = (parts: Diagnosis["parts"]): Diagnosis => {
  const [[limit]] = Object.entries(parts).sort(([, a], [, b]) => b - a) as [[Bottleneck, number]];
  return { limit, parts };
};

/**
 * Breaks down the latency of sequential puts, in ms. A put waits for one round trip and for a quorum's fsyncs; the rest
 * is CPU time. It uses the median member, because a quorum does not need the slowest ones.
 */
export function latencyBottleneck(
  readings: readonly MemberReading[],
  { putMeanMs, roundTripMs }: { readonly putMeanMs: number; readonly roundTripMs: number },
): Diagnosis {
  // The time of a sync includes the write on etcd-ts, but not on etcd, where one of the two dominates.
  const syncsMs = readings
    .map(({ fsyncs, walWrites }) => Math.max(meanMs(walWrites), meanMs(fsyncs)))
    .sort((a, b) => a - b);
  const disk = Math.min(putMeanMs, syncsMs[syncsMs.length >> 1]!);
  const network = Math.min(putMeanMs - disk, roundTripMs);
  return largest({ disk, network, CPU: putMeanMs - disk - network });
}

/** Minimum utilization at which a resource counts as the throughput bottleneck. */
const busyMin = 0.6;
/** Maximum number of round trips in a put's latency: it waits for the previous batch, and may go through a follower. */
const roundTripsMax = 5;

/**
 * Computes the highest utilization (0 to 1) of each resource at maximum throughput. Members on the same machine share
 * its CPU. If no resource is busy, then either puts wait for the network, or members compete with other processes for
 * the CPU.
 */
export function throughputBottleneck(
  readings: readonly MemberReading[],
  { generatorShare, putMeanMs, roundTripMs }: Readonly<Record<"generatorShare" | "putMeanMs" | "roundTripMs", number>>,
): Diagnosis {
  const machines = new Map<string, number>();
  for (const { member, cpuSeconds, seconds, cores } of readings) {
    machines.set(member.host, (machines.get(member.host) ?? 0) + cpuSeconds / seconds / cores);
  }
  const disk = Math.max(...readings.map(({ fsyncs, seconds }) => fsyncs.sum / seconds));
  const found = largest({ CPU: Math.max(...machines.values()), disk, "load generator": generatorShare });
  if (found.parts[found.limit]! >= busyMin) return found;
  const isFar = roundTripMs * roundTripsMax >= putMeanMs;
  return { ...found, limit: isFar ? "network" : "other work on the members' machines" };
}
