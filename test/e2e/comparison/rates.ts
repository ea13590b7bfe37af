/**
 * Compares how often each server does worse than the other, to find defects that show only in some runs. It is a sign
 * test: if the servers are equally good, either is equally likely to be the worse one in a run in which they differ.
 */
import type { Schedule } from "./schedule.js";
import { differencesOf, type Run } from "./verdict.js";

/** etcd-ts fails if equal servers would do as badly with at most this probability: at 5 runs to 0, 8 to 1, or 10 to 2. */
const probabilityMax = 1 / 32;

/** Maximum number of runs of a schedule in which only etcd-ts has lost a lock. */
const lockRunsMax = 8;

/** One run: its kinds of fault, and each server's measures that exceed the allowance, once for each affected client. */
export interface Sample {
  readonly faults: readonly string[];
  readonly ours: readonly string[];
  readonly etcd: readonly string[];
}

/** Number of runs in which each server did worse. */
interface Score {
  readonly ours: number;
  readonly etcd: number;
}

/** Applies the same allowances and exceptions in both directions. */
export function sampleOf(schedule: Schedule, run: Run): Sample {
  const measuresOf = (each: Run): string[] =>
    differencesOf(schedule, each).flatMap(({ measure, exception }) => (exception === undefined ? [measure] : []));
  const faults = schedule.faults.map(({ kind }) => kind);
  return { faults, ours: measuresOf(run), etcd: measuresOf({ ours: run.etcd, etcd: run.ours }) };
}

/** The clients of a run share its outages, so a run counts once, against the server with more affected clients. */
function scoreOf(samples: readonly Sample[], measure: string): Score {
  const count = (measures: readonly string[]): number => measures.filter((each) => each === measure).length;
  const excesses = samples.map(({ ours, etcd }) => count(ours) - count(etcd));
  return { ours: excesses.filter((each) => each > 0).length, etcd: excesses.filter((each) => each < 0).length };
}

function isSignificant({ ours, etcd }: Score): boolean {
  const runs = ours + etcd;
  let combinations = 1;
  let total = 1;
  for (let k = 1; k <= etcd; k++) {
    combinations *= (runs - k + 1) / k;
    total += combinations;
  }
  return total / 2 ** runs <= probabilityMax;
}

/** Returns whether a schedule must run again, because further runs can show that etcd-ts loses locks more often. */
export function needsMoreRuns(samples: readonly Sample[]): boolean {
  const score = scoreOf(samples, "lostLocks");
  const worst = { ...score, ours: score.ours + lockRunsMax - samples.length };
  return score.ours > 0 && !isSignificant(score) && isSignificant(worst);
}

/**
 * Describes the measures in which etcd-ts does worse more often than chance explains. Each kind of fault is also tested
 * alone, so that an advantage under one does not hide a defect under another.
 */
export function higherRates(samples: readonly Sample[]): string[] {
  const groups = new Map([["any fault", samples]]);
  for (const kind of samples.flatMap(({ faults }) => faults))
    groups.set(
      kind,
      samples.filter(({ faults }) => faults.includes(kind)),
    );
  return [...new Set(samples.flatMap(({ ours }) => ours))].flatMap((measure) =>
    [...groups].flatMap(([name, group]) => {
      const score = scoreOf(group, measure);
      const counts = `etcd-ts did worse in ${score.ours} of ${group.length} runs, and etcd in ${score.etcd}`;
      return isSignificant(score) ? [`${measure} with ${name}: ${counts}`] : [];
    }),
  );
}
