/** The measurements of one size, and the limits that decide whether a cluster carries it. */
import type { Points } from "../plot.js";
import type { Bytes, Space } from "./footprint.js";
import { compactionPeriodSeconds } from "./model.js";
import type { MemberLoad } from "./observer.js";

export type PhaseName = "warm-up" | "steady" | "compaction";

/** Latencies count from the time at which a write was due. They are NaN without samples. */
export interface Phase {
  readonly name: PhaseName;
  readonly seconds: number;
  readonly writes: number;
  readonly writeP99Ms: number;
  readonly watchP99Ms: number;
  /** Time until the load generator sent a write. */
  readonly sendDelayP99Ms: number;
  readonly percentiles: Readonly<Record<"write" | "watch", Points>>;
  readonly elections: number;
  /** Rate of the values that the load generator sent and received. */
  readonly bytesPerSecond: number;
  /** Utilization of the load generator's busiest thread. */
  readonly generatorShare: number;
  /** Utilization of all cores of the load generator's host, or NaN if no endpoint is on that host. */
  readonly sharedHostShare: number;
  readonly members: readonly MemberLoad[];
}

/** Why a trial ended early. A backlog occurred in the last of its phases. */
export type Stop =
  | { readonly kind: "backlog" }
  | { readonly kind: "space"; readonly space: Space }
  | { readonly kind: "interrupt" }
  | { readonly kind: "error"; readonly message: string; readonly needsConsent?: boolean };

export interface Trial {
  readonly nodes: number;
  readonly stop: Stop | null;
  readonly phases: readonly Phase[];
  readonly compactionSeconds: number;
  readonly verifiedEvents: number;
  readonly peak: Bytes;
  /** Seconds of history in the database at its peak, or NaN if the trial ended before the timed load. */
  readonly historySeconds: number;
}

/** etcd logs a request that takes longer as slow. */
export const writeMsMax = 100;
/** Kubernetes' objective for the p99 of a whole API call. */
const apiCallMsMax = 1000;
/** A compaction must end before the next one is due. */
export const compactionSecondsMax = compactionPeriodSeconds;

interface Limit {
  readonly title: string;
  readonly maxMs: number;
  /** What a Kubernetes would suffer above the limit. */
  readonly effect: string;
  /** Returns the value, and the phase in which it was measured. */
  measure(trial: Trial): readonly [ms: number | undefined, phase: Phase | undefined];
}

export const phaseOf = ({ phases }: Trial, name: PhaseName): Phase | undefined =>
  phases.find((each) => each.name === name);

function writeP99(trial: Trial, name: PhaseName): ReturnType<Limit["measure"]> {
  const phase = phaseOf(trial, name);
  return [phase?.writeP99Ms, phase];
}

export const limits = {
  write: {
    title: "write p99",
    maxMs: writeMsMax,
    effect: "API calls and the kubelets' heartbeats would be slow",
    measure: (trial) => writeP99(trial, "steady"),
  },
  compactingWrite: {
    title: "write p99 in compaction",
    maxMs: apiCallMsMax,
    effect: "API calls would stall every five minutes",
    measure: (trial) => writeP99(trial, "compaction"),
  },
  watch: {
    title: "watch p99",
    maxMs: apiCallMsMax,
    effect: "controllers and the scheduler would act on stale objects",
    measure({ phases }) {
      const timed = phases.filter(({ name, watchP99Ms }) => name !== "warm-up" && !Number.isNaN(watchP99Ms));
      const [worst] = timed.sort((a, b) => b.watchP99Ms - a.watchP99Ms);
      return [worst?.watchP99Ms, worst];
    },
  },
  compaction: {
    title: "compaction time",
    maxMs: 1000 * compactionSecondsMax,
    effect: "compactions would fall behind, and the database would grow to its quota",
    measure: (trial) => [1000 * trial.compactionSeconds, phaseOf(trial, "compaction")],
  },
} as const satisfies Record<string, Limit>;

export type LimitName = keyof typeof limits;
export const limitNames = Object.keys(limits) as LimitName[];

/** Returns the value that a limit applies to, or NaN if it was not measured. */
export const measuredMs = (trial: Trial, name: LimitName): number => limits[name].measure(trial)[0] ?? Number.NaN;

export interface Miss {
  readonly what: LimitName | "backlog" | "election";
  readonly phase: Phase;
}

export function missesOf(trial: Trial): Miss[] {
  const exceeded = limitNames.flatMap((what) => {
    const [ms = Number.NaN, phase] = limits[what].measure(trial);
    return ms > limits[what].maxMs && phase !== undefined ? { what, phase } : [];
  });
  const election = trial.phases.find(({ elections }) => elections > 0);
  return [
    ...(trial.stop?.kind === "backlog" ? [{ what: "backlog", phase: trial.phases.at(-1)! } as const] : []),
    ...exceeded,
    ...(election ? [{ what: "election", phase: election } as const] : []),
  ];
}

/** A size has passed only if every limit was measured and met. An incomplete one says nothing about capacity. */
export function outcomeOf(trial: Trial): "passed" | "missed" | "stopped" | "incomplete" {
  if (trial.stop?.kind === "error" || trial.stop?.kind === "interrupt") return "incomplete";
  if (trial.stop?.kind === "space") return "stopped";
  if (missesOf(trial).length > 0) return "missed";
  return limitNames.some((name) => Number.isNaN(measuredMs(trial, name))) ? "incomplete" : "passed";
}
