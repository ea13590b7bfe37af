/**
 * `etcd-bench --kubernetes`: finds how many Kubernetes nodes a running cluster carries, and what runs out first. Each
 * size starts without the keys of the previous one. The keys and leases are removed at the end, also after a failure or
 * an interrupt.
 *
 * footprint.ts, limits.ts, search.ts, causes.ts and verdict.ts make the decisions, and do no I/O.
 */
import { writeFileSync } from "node:fs";
import type { BenchOptions } from "../options.js";
import { checkWritable } from "../running/html-report.js";
import { Interruption } from "../running/interruption.js";
import { prefix } from "../running/own-keys.js";
import { lockRun } from "../running/run-lock.js";
import type { RunningCluster } from "../running/running-cluster.js";
import { spaceAdvice } from "../running/space.js";
import { ceilingOf, measuredFootprint, unmeasuredFootprint, type Footprint } from "./footprint.js";
import { reportHtml } from "./html-report.js";
import type { Trial } from "./limits.js";
import { Observer } from "./observer.js";
import { Progress } from "./progress.js";
import { reportOf, reportText } from "./report.js";
import { nextSize } from "./search.js";
import { readSetup } from "./setup.js";
import { Store } from "./store.js";
import { runTrial, type TrialContext } from "./trial.js";
import type { Findings } from "./verdict.js";

/** Share of a trial's data that may still count as used when the next trial starts. */
const residueShare = 0.05;

/** Runs the load and prints the report. Returns whether the verdict is a pass and the cleanup has succeeded. */
export async function benchKubernetes(cluster: RunningCluster, options: BenchOptions): Promise<boolean> {
  if (options.html !== undefined) checkWritable(options.html);
  const store = new Store(cluster, options.yes);
  try {
    await store.checkAccess();
    return await benchStore(cluster, store, options);
  } finally {
    store.close();
  }
}

async function benchStore(cluster: RunningCluster, store: Store, options: BenchOptions): Promise<boolean> {
  const observer = new Observer(cluster, options.memberLimits);
  await observer.refresh();
  if (Number.isNaN(observer.limits.database))
    throw new Error("the members do not report their quota; state it with --member-quota");
  if (observer.exhausted === "database") throw new Error(`the database is too close to its quota; ${spaceAdvice}`);
  const setup = await readSetup(cluster, observer);
  const progress = new Progress();
  const unlock = await lockRun(cluster);
  const interruption = new Interruption();
  const context: TrialContext = {
    cluster,
    store,
    observer,
    sharesHost: setup.generator.sharesHost,
    warmupMs: options.warmupMs,
    measureMs: options.measureMs,
    isInterrupted: () => interruption.signal !== null,
    showProgress: (nodes, text) => progress.show(nodes, text),
  };
  try {
    const findings = { ...(await search(context, options.nodes, progress)), roundTripMs: setup.roundTripMs };
    const isClean = !store.hasWritten || (await cleanUp(context, progress));
    await unlock();
    const report = reportOf(setup, findings);
    console.log(reportText(report));
    if (!process.stdout.isTTY) {
      const run = { bench: "kubernetes", verdict: report.verdict, setup, trials: report.trials };
      const isDetail = (name: string): boolean => name === "percentiles" || name === "buckets";
      console.log(`\n${JSON.stringify(run, (name, value: unknown) => (isDetail(name) ? undefined : value))}`);
    }
    if (options.html !== undefined) writeFileSync(options.html, reportHtml(report));
    return report.verdict.isPassed && isClean;
  } finally {
    interruption.end();
  }
}

/** Runs one trial after another. It never throws, so that the cleanup and the report always follow. */
async function search(
  context: TrialContext,
  goal: number | undefined,
  progress: Progress,
): Promise<Omit<Findings, "roundTripMs">> {
  const { cluster, store, observer, isInterrupted } = context;
  const trials: Trial[] = [];
  let footprint: Footprint = unmeasuredFootprint(observer.used);
  let ceiling = ceilingOf(footprint, observer.limits);
  const reset = async (usedBytesMax: number): Promise<void> => {
    await store.clean();
    await store.reclaim(usedBytesMax, isInterrupted);
    await observer.refresh();
  };
  let failure: string | null = null;
  try {
    if (await cluster.hasLoadKeys()) {
      store.hasWritten = true;
      progress.log("deleting the keys of an earlier run");
      await reset(residueShare * observer.used.database);
      footprint = unmeasuredFootprint(observer.used);
    }
    const { base } = footprint;
    const plan = (from: Footprint): number | null =>
      nextSize(trials, (ceiling = ceilingOf(from, observer.limits)), goal);
    for (let nodes = plan(footprint); nodes !== null && !isInterrupted();) {
      store.hasWritten = true;
      const trial = await runTrial(nodes, context);
      trials.push(trial);
      progress.showResult(trial);
      // The largest size has the smallest share of fixed costs.
      // A trial that was stopped for space may have counted the data of other clients.
      if (!Number.isNaN(trial.historySeconds) && trial.stop?.kind !== "space" && nodes > footprint.nodes)
        footprint = measuredFootprint(base, trial);
      if (plan(footprint) === null) break;
      progress.show(nodes, "deleting its keys and compacting");
      await reset(base.database + residueShare * (trial.peak.database - base.database));
      // Other clients may have added data during the trial.
      nodes = plan({ ...footprint, base: { ...base, database: Math.max(base.database, observer.used.database) } });
    }
  } catch (error) {
    failure = (error as Error).message;
  }
  return { goal, trials, footprint, ceiling, failure: isInterrupted() ? "interrupted" : failure };
}

/** Returns whether the keys and leases are gone. */
async function cleanUp({ cluster, store }: TrialContext, progress: Progress): Promise<boolean> {
  progress.log(`deleting its leases, and its keys under ${prefix}`);
  try {
    await store.clean();
  } catch (error) {
    const rest = "its leases expire within an hour, and the next run deletes its keys";
    progress.log(`failed to clean up (${(error as Error).message}); ${rest}`);
    return false;
  }
  try {
    await store.compact(await cluster.revision(), { physical: false });
    progress.log("deleted its keys and compacted the history; a defragmentation shrinks the database file");
  } catch (error) {
    progress.log(`deleted its keys; their history remains until the next compaction (${(error as Error).message})`);
  }
  return true;
}
