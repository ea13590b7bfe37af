/** Turns the trials of a run into its verdict. */
import { formatNumber } from "../report.js";
import { causesOf, spaceCauses } from "./causes.js";
import { needsOf, type Ceiling, type Footprint } from "./footprint.js";
import { limits, missesOf, outcomeOf, type Miss, type Trial } from "./limits.js";
import { boundsOf } from "./search.js";

export interface Findings {
  /** The value of --nodes. */
  readonly goal: number | undefined;
  readonly trials: readonly Trial[];
  readonly footprint: Footprint;
  readonly ceiling: Ceiling;
  /** Round-trip time to a member and on to a quorum, without load. */
  readonly roundTripMs: number;
  /** What ended the run outside of a trial, if anything did. */
  readonly failure: string | null;
}

export interface Verdict {
  /** Whether the run was complete, and the goal, or without one any size, has passed. It decides the exit code. */
  readonly isPassed: boolean;
  /** The largest size that met all limits, or 0. */
  readonly passedNodes: number;
  /** Whether the run ended because the next size would not have fitted. */
  readonly isAtCeiling: boolean;
  /** Names of what ran out. Empty if nothing did, or if that is unknown. */
  readonly exhausted: readonly string[];
  /** The needs of the size that the verdict is about. */
  readonly estimate: { readonly nodes: number; readonly quotaBytes: number; readonly memoryBytes: number };
  readonly sentences: readonly [capacity: string, needs: string];
}

export const nodesText = (nodes: number): string => `${formatNumber(nodes, 0)} node${nodes === 1 ? "" : "s"}`;

/** Formats a size in the units of quotas and memory limits. It rounds up, so that a need is never understated. */
export function sizeText(bytes: number): string {
  if (Number.isNaN(bytes)) return "unknown";
  const [value, unit] = bytes < 2 ** 30 ? [bytes / 2 ** 20, "MiB"] : [bytes / 2 ** 30, "GiB"];
  const digits = unit === "GiB" && value < 10 ? 1 : 0;
  return `${formatNumber(Math.ceil(value * 10 ** digits) / 10 ** digits, digits)} ${unit}`;
}

function missText({ what }: Miss): string {
  if (what === "backlog") return "the writes fell behind";
  return what === "election" ? "the cluster held an election" : `the ${limits[what].title} exceeded its limit`;
}

/** Returns why a run says nothing final about the cluster, or null. */
function failureOf({ trials, failure }: Findings): string | null {
  const trial = trials.find((each) => outcomeOf(each) === "incomplete");
  if (trial === undefined) return failure;
  const { stop, nodes } = trial;
  const reason = stop?.kind === "error" ? stop.message : stop === null ? "a limit was not measured" : "interrupted";
  return `at ${nodesText(nodes)}, ${reason}`;
}

/** What keeps the cluster from a larger size. It is inconclusive if that is the benchmark and not the cluster. */
interface Obstacle {
  readonly text: string;
  readonly exhausted: readonly string[];
  readonly isConclusive: boolean;
}

function trialObstacle(trial: Trial, roundTripMs: number): Obstacle {
  const at = `at ${nodesText(trial.nodes)}`;
  if (trial.stop?.kind === "space") {
    const { name } = spaceCauses[trial.stop.space];
    return { text: `${at}, the load was stopped before ${name} ran out`, exhausted: [name], isConclusive: true };
  }
  const misses = missesOf(trial);
  const causes = misses.map((miss) => causesOf(miss, roundTripMs));
  const exhausted = [...new Set(causes.flat().map(({ name }) => name))];
  const reason = exhausted.length === 0 ? " for an unknown reason" : `, and ${exhausted.join(" and ")} ran out`;
  return {
    text: `${at}, ${missText(misses[0]!)}${reason}`,
    exhausted,
    isConclusive: causes.some((each) => !each.some(({ isOwn }) => isOwn)),
  };
}

function ceilingObstacle({ ceiling, footprint }: Findings): Obstacle {
  if (ceiling.isAssumed)
    return { text: "larger sizes were not run, as the members' memory is unknown", exhausted: [], isConclusive: false };
  const { name } = spaceCauses[ceiling.space];
  const isMeasured = !Number.isNaN(footprint.perNode[ceiling.space]);
  const text = isMeasured
    ? `${name} runs out first, at an estimated ${nodesText(ceiling.nodes)}`
    : `${name} leaves too little room to run ${footprint.nodes > 0 ? "a larger size" : "the load"} safely`;
  return { text, exhausted: [name], isConclusive: isMeasured };
}

function capacityText(goal: number | undefined, passedNodes: number, { text, isConclusive }: Obstacle): string {
  if (goal !== undefined) {
    const size = nodesText(goal);
    return isConclusive
      ? `The cluster does not carry ${size}: ${text}.`
      : `It is unknown whether the cluster carries ${size}: ${text}.`;
  }
  if (passedNodes === 0) return `No size has passed: ${text}.`;
  return `The cluster carries ${isConclusive ? "" : "at least "}${nodesText(passedNodes)}; ${text}.`;
}

function needsText({ nodes, quotaBytes, memoryBytes }: Verdict["estimate"], measuredNodes: number): string {
  if (Number.isNaN(quotaBytes)) return "The quota and memory that it needs are unknown, as no size was measured.";
  const memory = Number.isNaN(memoryBytes)
    ? "; its memory is unknown without its metrics"
    : ` and ${sizeText(memoryBytes)} of memory`;
  const basis = nodes === measuredNodes ? "" : `, by the measurements at ${nodesText(measuredNodes)},`;
  return `For ${nodesText(nodes)}, each member needs${basis} an estimated quota of ${sizeText(quotaBytes)}${memory}.`;
}

export function verdictOf(findings: Findings): Verdict {
  const { goal, trials, footprint, roundTripMs } = findings;
  const { passed, failed } = boundsOf(trials);
  const passedNodes = passed?.nodes ?? 0;
  const nodes = goal ?? (passedNodes || footprint.nodes);
  const estimate = { nodes, ...needsOf(footprint, nodes) };
  const verdict = (isPassed: boolean, capacity: string): Verdict => ({
    isPassed,
    passedNodes,
    isAtCeiling: false,
    exhausted: [],
    estimate,
    sentences: [capacity, needsText(estimate, footprint.nodes)],
  });
  const failure = failureOf(findings);
  if (failure !== null) return verdict(false, `There is no verdict, because the run is incomplete: ${failure}.`);
  if (goal === passedNodes) return verdict(true, `The cluster carries ${nodesText(goal)} within all limits.`);
  const obstacle = failed === undefined ? ceilingObstacle(findings) : trialObstacle(failed, roundTripMs);
  return {
    ...verdict(goal === undefined && passedNodes > 0, capacityText(goal, passedNodes, obstacle)),
    isAtCeiling: failed === undefined,
    exhausted: obstacle.exhausted,
  };
}
