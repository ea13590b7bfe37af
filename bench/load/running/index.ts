/**
 * `npm run bench -- --endpoints a:2379,b:2379,c:2379`: runs the cluster scenarios against an existing cluster and
 * reports what its machines can sustain. All keys are written under a dedicated prefix and deleted at the end, even
 * after a failure or an interrupt.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { benchKubernetes } from "../kubernetes/index.js";
import type { BenchOptions } from "../options.js";
import { table } from "../report.js";
import { measureChecked, type Scenario } from "../scenarios.js";
import { confirmLoad } from "./consent.js";
import { resolveEndpoints } from "./endpoint.js";
import { takeConnectionSettings } from "./flags.js";
import { hasOtherHistory } from "./history.js";
import { checkWritable, readRun, reportHtml } from "./html-report.js";
import { Interruption } from "./interruption.js";
import { runMonitored, type ScenarioMeasurement } from "./monitor.js";
import { prefix } from "./own-keys.js";
import { isOutOfReach, saturation, selectScenarios } from "./plan.js";
import { memberRows, reportJson, reportText } from "./report.js";
import { summarizeRun, type Run } from "./run.js";
import { checkUnlocked, lockRun } from "./run-lock.js";
import { RunningCluster } from "./running-cluster.js";
import { Space, spaceAdvice } from "./space.js";
import { serverOf, surveyCluster } from "./survey.js";

/**
 * Loads the cluster and prints the results. Returns false if the user declined, or if --kubernetes has no passing
 * verdict. `loadGenerator` returns the path of
 * that program, and may have to build it.
 */
export async function benchRunningCluster(options: BenchOptions, loadGenerator: () => string): Promise<boolean> {
  const settings = await takeConnectionSettings(options.connectionFlags, process.env);
  const endpoints = await resolveEndpoints(options.endpoints, settings.tls !== undefined);
  const cluster = await RunningCluster.connect(endpoints, settings);
  try {
    return await (options.kubernetes
      ? benchKubernetes(cluster, options)
      : benchCluster(cluster, options, loadGenerator));
  } finally {
    cluster.close();
  }
}

async function benchCluster(
  cluster: RunningCluster,
  options: BenchOptions,
  loadGenerator: () => string,
): Promise<boolean> {
  const earlier = options.compare === undefined ? undefined : readRun(options.compare);
  if (options.html !== undefined) checkWritable(options.html);
  const scrapes = await cluster.readMetrics();
  const members = cluster.members.map((member, i) => ({ ...member, server: serverOf(scrapes[i]!, member.version) }));
  console.log(`${table(memberRows(members))}\n`);
  const chosen = selectScenarios(cluster, options);
  await cluster.checkPermission();
  await checkUnlocked(cluster);
  const otherKeys = await cluster.countOtherKeys();
  cluster.isOnlyWriter = otherKeys === 0;
  if (!(await confirmLoad(otherKeys, options.yes))) return false;
  const load = loadGenerator();
  cluster.hasOtherHistory = otherKeys !== 0 || (await hasOtherHistory(cluster, await cluster.revision()));
  const survey = await surveyCluster(cluster);
  const unlock = await lockRun(cluster);
  const dir = mkdtempSync(join(tmpdir(), "etcd-ts-bench-"));
  const whileFile = join(dir, "load");
  const interruption = new Interruption(() => rmSync(whileFile, { force: true }));
  const measured: ScenarioMeasurement[] = [];
  let mayCompact = false;
  try {
    await measureAll(cluster, chosen, { options, load, dir, whileFile, interruption, measured });
    // Only a complete run has checked that no other client wrote during the load.
    mayCompact = cluster.isOnlyWriter && interruption.signal === null;
  } finally {
    await clean(cluster, mayCompact, unlock);
    rmSync(dir, { recursive: true, force: true });
    if (measured.length > 0) report(summarizeRun(members, survey, measured, options), earlier, options);
    interruption.end();
  }
  return true;
}

function report(run: Run, earlier: Run | undefined, { html }: BenchOptions): void {
  console.log(reportText(run, earlier));
  // On a terminal, this line would push the report off the screen.
  if (!process.stdout.isTTY) console.log(`\n${reportJson(run)}`);
  if (html !== undefined) writeFileSync(html, reportHtml(run, earlier));
}

interface RunContext {
  readonly options: BenchOptions;
  readonly load: string;
  readonly dir: string;
  /** The load runs only while this file exists. */
  readonly whileFile: string;
  readonly interruption: Interruption;
  /** Receives each result, so that those before a failure are reported too. */
  readonly measured: ScenarioMeasurement[];
}

/** Runs the scenarios in order. Stops early on an interrupt or if the database is nearly full. */
async function measureAll(
  cluster: RunningCluster,
  chosen: readonly Scenario[],
  { options, load, dir, whileFile, interruption, measured }: RunContext,
): Promise<void> {
  const space = new Space(cluster, options);
  try {
    for (const scenario of chosen) {
      if (isOutOfReach(scenario, measured)) continue;
      const putsMax = await space.reserve();
      if (putsMax === 0) {
        const problem = `the database is too close to its quota to run ${scenario.name}; ${spaceAdvice}`;
        if (measured.length === 0 || chosen.indexOf(saturation) >= measured.length) throw new Error(problem);
        console.error(`bench: ${problem}`);
        break;
      }
      console.error(`bench: ${scenario.title}`);
      await cluster.putFirstKey(options.valueBytes);
      const isPut = scenario.call === "put";
      const tools = {
        load,
        h2load: false,
        toleratesStalls: scenario !== saturation,
        dir,
        settings: { prefix, whileFile, ...(isPut && { requestsMax: putsMax }) },
      };
      const { result, readings } = await runMonitored(cluster, whileFile, () => {
        if (interruption.signal !== null) throw new Error("interrupted");
        return measureChecked(cluster, scenario, options, tools);
      });
      if (interruption.signal !== null) break;
      if (isPut) space.recordPuts(result.succeededMax);
      measured.push({ scenario, result, readings, isShortened: isPut && result.succeededMax >= putsMax });
    }
    if (measured.every(({ result }) => result.completed === 0)) throw new Error("no request succeeded in time");
    if (interruption.signal === null && cluster.isOnlyWriter) await cluster.check();
  } catch (error) {
    // The load generator receives the signal too and exits, so an error is expected after an interrupt.
    if (interruption.signal === null) throw error;
  }
}

async function clean(cluster: RunningCluster, mayCompact: boolean, unlock: () => Promise<void>): Promise<void> {
  try {
    console.error(`bench: deleting its keys under ${prefix}`);
    await cluster.clean();
    const isCompacted = mayCompact && (await cluster.compactIfEmpty());
    const history = isCompacted ? " and compacted the history" : "; their history remains until the next compaction";
    console.error(`bench: deleted its keys${history}`);
  } catch (error) {
    console.error(`bench: failed to delete its keys (${(error as Error).message}); the next run deletes them`);
    process.exitCode = 1;
  }
  await unlock();
}
