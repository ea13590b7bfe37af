/** Chooses the next number of nodes from the trials so far. */
import type { Ceiling } from "./footprint.js";
import { outcomeOf, type Trial } from "./limits.js";

const firstNodes = 500;
const nodesMin = 10;
/** A size is worth a trial if it is this much larger than the largest that has passed. */
const gainMin = 1.05;

/** Rounds down to two significant digits. */
function rounded(nodes: number): number {
  const unit = 10 ** Math.max(0, String(Math.floor(nodes)).length - 2);
  return Math.floor(nodes / unit) * unit;
}

/** Returns the trial of the largest size that passed, and that of the smallest that did not. */
export function boundsOf(trials: readonly Trial[]): Readonly<Record<"passed" | "failed", Trial | undefined>> {
  const sorted = trials.toSorted((a, b) => a.nodes - b.nodes);
  return {
    passed: sorted.findLast((each) => outcomeOf(each) === "passed"),
    failed: sorted.find((each) => outcomeOf(each) !== "passed"),
  };
}

/**
 * Returns the next size, or null at the end. It never exceeds the ceiling. Without a `goal`, sizes double until one
 * misses a limit, and then bisect. A goal above the ceiling is approached through smaller sizes, whose measurements
 * replace the cautious assumptions.
 */
export function nextSize(trials: readonly Trial[], ceiling: Ceiling, goal: number | undefined): number | null {
  if (trials.some((each) => ["stopped", "incomplete"].includes(outcomeOf(each)))) return null;
  const { passed, failed } = boundsOf(trials);
  const low = passed?.nodes ?? 0;
  if (goal !== undefined) {
    if (failed !== undefined || low === goal) return null;
    if (goal <= ceiling.nodes) return goal;
    // The database grows in proportion to the nodes, so a larger trial would not change its prediction.
    if (low > 0 && ceiling.space === "database") return null;
  }
  const wanted = goal ?? (failed === undefined ? 2 * low || firstNodes : (low + failed.nodes) / 2);
  const size = rounded(Math.min(wanted, ceiling.nodes));
  return size >= Math.max(nodesMin, gainMin * low) ? size : null;
}
