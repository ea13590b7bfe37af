/**
 * `npm run bench -- --endpoints a:2379,b:2379,c:2379`: runs the cluster scenarios against an existing cluster and
 * reports what its machines can sustain. All keys are written under a dedicated prefix and deleted at the end, even
 * after a failure or an interrupt.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { BenchOptions } from "../options.js";
import { clusterScenarios, measureChecked, type Scenario } from "../scenarios.js";
import { confirmLoad } from "./consent.js";
import { resolveEndpoints } from "./endpoint.js";
import { takeConnectionSettings } from "./flags.js";
import { Interruption } from "./interruption.js";
import { isNearlyFull, runMonitored } from "./monitor.js";
import { memberTable, reportRun, type ScenarioMeasurement } from "./report.js";
import { ownKeys, prefix, RunningCluster } from "./running-cluster.js";

/**
 * Loads the cluster and prints the results. Returns false if the user declined. `loadGenerator` returns the path of
 * that program, and may have to build it.
 */
export async function benchRunningCluster(options: BenchOptions, loadGenerator: () => string): Promise<boolean> {
  const settings = await takeConnectionSettings(options.connectionFlags, process.env);
  const endpoints = await resolveEndpoints(options.endpoints, settings.tls !== undefined);
  const cluster = await RunningCluster.connect(endpoints, settings);
  try {
    return await benchCluster(cluster, options, loadGenerator);
  } finally {
    cluster.close();
  }
}

async function benchCluster(
  cluster: RunningCluster,
  options: BenchOptions,
  loadGenerator: () => string,
): Promise<boolean> {
  console.log(`${memberTable(cluster.members)}\n`);
  const chosen = selectScenarios(cluster, options.only);
  await cluster.checkPermission();
  const otherKeys = await cluster.countOtherKeys();
  cluster.isOnlyWriter = otherKeys === 0;
  if (!(await confirmLoad(otherKeys, options.yes))) return false;
  const load = loadGenerator();
  const dir = mkdtempSync(join(tmpdir(), "etcd-ts-bench-"));
  const interruption = new Interruption(join(dir, "load"));
  const measured: ScenarioMeasurement[] = [];
  let mayCompact = false;
  try {
    for await (const each of measureAll(cluster, chosen, { options, load, dir, interruption })) measured.push(each);
    // Only a complete run has checked that no other client wrote during the load.
    mayCompact = cluster.isOnlyWriter && interruption.signal === null;
  } finally {
    await clean(cluster, options, mayCompact);
    if (measured.length > 0) reportRun(cluster, measured);
    rmSync(dir, { recursive: true, force: true });
    interruption.end();
  }
  return true;
}

/** Returns the selected scenarios whose destination is among the endpoints. */
function selectScenarios(cluster: RunningCluster, only: readonly string[]): Scenario[] {
  const names = clusterScenarios.map(({ name }) => name);
  for (const name of only)
    if (!names.includes(name)) throw new Error(`--only: unknown name ${name}; expected one of ${names.join(", ")}`);
  const chosen = clusterScenarios.filter(({ name }) => only.length === 0 || only.includes(name));
  for (const { title, destination } of chosen) {
    if (!cluster.has(destination)) console.log(`skipped because no endpoint is a ${destination}: ${title}`);
  }
  return chosen.filter(({ destination }) => cluster.has(destination));
}

interface RunContext {
  readonly options: BenchOptions;
  readonly load: string;
  readonly dir: string;
  readonly interruption: Interruption;
}

/** Runs the scenarios in order. Stops early on an interrupt or if the database is nearly full. */
async function* measureAll(
  cluster: RunningCluster,
  chosen: readonly Scenario[],
  { options, load, dir, interruption }: RunContext,
): AsyncGenerator<ScenarioMeasurement> {
  const { whileFile } = interruption;
  const tools = { load, h2load: false, dir, settings: { prefix, whileFile } };
  try {
    await cluster.put(`${prefix}000000000000`, new Uint8Array(options.valueBytes).fill(97));
    for (const scenario of chosen) {
      if (cluster.members.some(isNearlyFull)) {
        console.log("The database has reached 60 % of its quota; stopping the load.");
        break;
      }
      console.error(`bench: ${scenario.title}`);
      const { result, readings } = await runMonitored(cluster, whileFile, () =>
        measureChecked(cluster, scenario, options, tools),
      );
      if (interruption.signal !== null) break;
      yield { scenario, result, readings };
    }
    if (interruption.signal === null && cluster.isOnlyWriter) await cluster.check();
  } catch (error) {
    // The load generator receives the signal too and exits, so an error is expected after an interrupt.
    if (interruption.signal === null) throw error;
  }
}

async function clean(cluster: RunningCluster, { keys, endpoints }: BenchOptions, mayCompact: boolean): Promise<void> {
  try {
    console.error(`bench: deleting its keys under ${prefix}`);
    await cluster.clean(keys);
    const isCompacted = mayCompact && (await cluster.compactIfEmpty());
    const history = isCompacted ? " and compacted the history" : "; their history remains until the next compaction";
    console.error(`bench: deleted its keys${history}`);
  } catch (error) {
    const command = `etcdctl --endpoints ${endpoints.join()} del ${ownKeys.join(" ")}`;
    console.error(`bench: failed to delete its keys (${(error as Error).message}); run ${command}`);
    process.exitCode = 1;
  }
}
