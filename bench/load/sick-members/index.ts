/** Measures what one slow, stalled or partitioned member of three costs clients, on etcd-ts and on etcd. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { SickCluster, sicknesses, type Sickness } from "../../../test/e2e/cluster/sick-cluster.js";
import { volatileDiskSkip } from "../../../test/e2e/power-loss/volatile-disk.js";
import { readMetric, type Cluster, type ClusterMember } from "../../../test/support/index.js";
import { resultsDir } from "../compare.js";
import type { BenchOptions } from "../options.js";
import { drawPercentages } from "../plot.js";
import { formatRuns, type Rows } from "../report.js";
import { serverOrder } from "../scenario-runs.js";
import { median } from "../statistics.js";
import type { ServerKind } from "../summary.js";
import { findImplementations, type Implementation } from "../system-under-test.js";
import { clients, keyPrefix } from "./clients.js";
import { measureImpact, promptMsMax, recoveryMs, type Impact } from "./load.js";

interface Scenario {
  readonly client: keyof typeof clients;
  readonly sickness: Sickness;
}

type Result = Scenario & Readonly<Record<ServerKind, Impact[]>>;

const faultMs = 20_000;
const warmUpMs = 2000;

const { slowFollower, stalledFollower, outlastingStall, cutOff } = sicknesses;

const scenariosOf = (client: Scenario["client"], ...faults: Sickness[]): Scenario[] =>
  faults.map((sickness) => ({ client, sickness }));

/** Shows how much the writes that use up the memory budget cost by themselves. */
const writesOnly: Sickness = { title: "no fault, large writes", burstMs: outlastingStall.burstMs };

/** The panels of the chart, by title. */
const panels = {
  "Three endpoints": scenariosOf("clientv3", { title: "no fault" }, writesOnly, ...Object.values(sicknesses)),
  "Only the sick member as endpoint": scenariosOf(
    "clientv3, one endpoint",
    slowFollower,
    stalledFollower,
    outlastingStall,
    cutOff,
  ),
};

export const chartScenarios: readonly Scenario[] = Object.values(panels).flat();

const allScenarios: readonly Scenario[] = [
  ...chartScenarios,
  ...scenariosOf("kube-apiserver", stalledFollower, cutOff),
  ...scenariosOf("client library", stalledFollower, cutOff),
];

/** Returns the member that has sent the most watch events, whose sickness costs the client most. */
async function watchedMember({ members }: Cluster): Promise<ClusterMember> {
  const events = await Promise.all(
    members.map(({ clientPort }) => readMetric(clientPort, "etcd_debugging_mvcc_events_total")),
  );
  return members[events.indexOf(Math.max(...events))]!;
}

async function run({ name, command }: Implementation, scenario: Scenario, scale: number): Promise<Impact> {
  const needsFlag = name === "ours" && scenario.sickness === sicknesses.isolated;
  const machines = await SickCluster.start(command, needsFlag ? ["--withdraw-when-isolated"] : []);
  try {
    const client = await clients[scenario.client](machines.cluster);
    try {
      await measureImpact(client, `${keyPrefix}warm-up`, warmUpMs);
      const { sickness } = scenario;
      const burst = sickness.burstMs === undefined ? {} : { burstMs: sickness.burstMs * scale };
      await machines.inject(await watchedMember(machines.cluster), { ...sickness, ...burst });
      return await measureImpact(client, `${keyPrefix}fault`, faultMs * scale);
    } finally {
      await client.close();
    }
  } finally {
    await machines.stop();
  }
}

function rowOf({ client, sickness, ours, etcd }: Result): string[] {
  const cells = (name: keyof Impact, digits: number): string[] =>
    [ours, etcd].map((runs) =>
      formatRuns(
        runs.map((impact) => impact[name]),
        digits,
      ),
    );
  return [
    `${client}: ${sickness.title}`,
    ...cells("affected", 1),
    ...cells("affectedLater", 1),
    ...cells("watchLagMs", 0),
  ];
}

function drawChart(results: readonly Result[]): string {
  const affected = (runs: readonly Impact[]): number => median(runs.map((impact) => impact.affected));
  const drawn = Object.entries(panels).map(([title, scenarios]) => ({
    title,
    rows: results
      .filter(({ client }) => client === scenarios[0]!.client)
      .map(({ sickness, ours, etcd }) => ({ title: sickness.title, ours: affected(ours), etcd: affected(etcd) })),
  }));
  return drawPercentages(drawn, {
    axisTitle: `requests that fail or take over ${promptMsMax} ms`,
    caption: `clientv3 with one sick member of three, in the first ${faultMs / 1000} s of the fault`,
  });
}

/** Returns the results as a table, and draws them in bench/results/sick-members.svg. */
export async function sickMemberRows(options: BenchOptions, scenarios = allScenarios): Promise<Rows> {
  const { turns, scale } = options;
  const skip = await volatileDiskSkip();
  if (skip) throw new Error(skip);
  const implementations = await findImplementations();
  const results = scenarios.map((scenario): Result => ({ ...scenario, ours: [], etcd: [] }));
  for (const result of results) {
    for (let runIndex = 0; runIndex < turns; runIndex++)
      for (const kind of serverOrder(runIndex, options))
        result[kind].push(await run(implementations[kind], result, scale));
    console.error(`bench: ${rowOf(result).join(" | ")}`);
  }
  mkdirSync(resultsDir, { recursive: true });
  writeFileSync(join(resultsDir, "sick-members.svg"), drawChart(results));
  const columns = ["affected, %", `after ${recoveryMs / 1000} s, %`, "watch lag p99, ms"];
  return [["client and fault", ...columns.flatMap((title) => [`${title}: etcd-ts`, "etcd"])], ...results.map(rowOf)];
}
