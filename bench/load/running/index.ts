/**
 * `npm run bench -- --endpoints a:2379,b:2379,c:2379`: drives a running cluster with the scenarios of clusters, and says
 * what its machines can do. What it writes lies below a prefix of its own, and goes at the end, however that comes.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { BenchOptions } from "../options.js";
import { buildExamples } from "../programs.js";
import { clusterScenarios, measureChecked, type Scenario } from "../scenarios.js";
import { mayLoad } from "./consent.js";
import { resolveEndpoint } from "./endpoint.js";
import { Interruption } from "./interruption.js";
import { isNearlyFull, observed } from "./monitor.js";
import { memberTable, reportRun, type Measured } from "./report.js";
import { prefix, RunningCluster } from "./running-cluster.js";

/** Loads it and prints what was found; false when the user would not have it. */
export async function loadRunning(options: BenchOptions): Promise<boolean> {
  const cluster = await RunningCluster.connect(await Promise.all(options.endpoints.map(resolveEndpoint)));
  console.log(`${memberTable(cluster.members)}\n`);
  const chosen = choose(cluster, options.only);
  const otherKeys = await cluster.otherKeys();
  cluster.isAlone = otherKeys === 0;
  if (!(await mayLoad(otherKeys, options.yes))) return false;
  const [load] = buildExamples(["load"]) as [string];
  const folder = mkdtempSync(join(tmpdir(), "etcd-ts-bench-"));
  const interruption = new Interruption(join(folder, "load"));
  try {
    const measured = await measureAll(cluster, chosen, { options, load, folder, interruption });
    if (measured.length > 0) reportRun(cluster, measured);
  } finally {
    await clean(cluster, options.keys);
    rmSync(folder, { recursive: true, force: true });
    interruption.end();
  }
  return true;
}

/** Those whose places are among the endpoints. */
function choose(cluster: RunningCluster, only: readonly string[]): Scenario[] {
  const names = clusterScenarios.map(({ name }) => name);
  for (const name of only)
    if (!names.includes(name)) throw new Error(`--only: unknown name ${name}; expected one of ${names.join(", ")}`);
  const chosen = clusterScenarios.filter(({ name }) => only.length === 0 || only.includes(name));
  for (const { title, place } of chosen) {
    if (!cluster.has(place)) console.log(`skipped because no endpoint is a ${place}: ${title}`);
  }
  return chosen.filter(({ place }) => cluster.has(place));
}

interface Run {
  readonly options: BenchOptions;
  readonly load: string;
  readonly folder: string;
  readonly interruption: Interruption;
}

/** One scenario after the other, until the user or a database that fills up ends it. */
async function measureAll(
  cluster: RunningCluster,
  chosen: readonly Scenario[],
  { options, load, folder, interruption }: Run,
): Promise<Measured[]> {
  const { whileFile } = interruption;
  const tools = { load, h2load: false, folder, settings: { prefix, whileFile } };
  const measured: Measured[] = [];
  try {
    await cluster.put(`${prefix}000000000000`, new Uint8Array(options.valueBytes).fill(97));
    for (const scenario of chosen) {
      if (cluster.members.some(isNearlyFull)) {
        console.log("The database has reached 60 % of its quota; stopping the load.");
        break;
      }
      console.error(`bench: ${scenario.title}`);
      const { result, readings } = await observed(cluster, whileFile, () =>
        measureChecked(cluster, scenario, options, tools),
      );
      if (interruption.signal !== null) break;
      measured.push({ scenario, result, readings });
    }
    if (interruption.signal === null && cluster.isAlone) await cluster.check();
  } catch (error) {
    // The load generator gets the signal, too, and ends.
    if (interruption.signal === null) throw error;
  }
  return measured;
}

async function clean(cluster: RunningCluster, keys: number): Promise<void> {
  try {
    await cluster.clean(keys);
    // Where others keep a history, it is theirs to end.
    if (cluster.isAlone) await cluster.call("KV/Compact", { revision: String(await cluster.revision()) });
    console.error(`bench: deleted all keys under ${prefix}`);
  } catch (error) {
    console.error(`bench: failed to delete the keys (${(error as Error).message}); run etcdctl del --prefix ${prefix}`);
    process.exitCode = 1;
  }
}
