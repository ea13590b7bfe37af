/** Selects the scenarios for an existing cluster. */
import type { BenchOptions } from "../options.js";
import { formatNumber } from "../report.js";
import { clusterScenarios, scenario, type Scenario } from "../scenarios.js";
import type { ScenarioMeasurement } from "./monitor.js";
import type { RunningCluster } from "./running-cluster.js";

/** The load of --tune. It is long enough to meet garbage collections, new WAL segments and the kernel's writeback. */
export const saturation = scenario("saturation", "put at all members, 100 × 10", { destination: "all", durations: 5 });

/** Further points for the chart of latency against rate. */
const rateSteps = [5000, 20_000, 50_000, 100_000].map((rate) =>
  scenario(`put-${rate / 1000}k`, `put, ${formatNumber(rate, 0)}/s offered`, {
    destination: "all",
    connections: 9,
    rate,
  }),
);

/** Returns the selected scenarios whose destination is among the endpoints. Throws if there are none. */
export function selectScenarios(cluster: RunningCluster, { only, tune, html }: BenchOptions): Scenario[] {
  const names = clusterScenarios.map(({ name }) => name);
  for (const name of only)
    if (!names.includes(name)) throw new Error(`--only: unknown name ${name}; expected one of ${names.join(", ")}`);
  const chosen = clusterScenarios.filter(({ name }) => only.length === 0 || only.includes(name));
  for (const { title, destination } of chosen) {
    if (!cluster.has(destination)) console.log(`skipped because no endpoint is a ${destination}: ${title}`);
  }
  const possible = chosen.filter(({ destination }) => cluster.has(destination));
  if (possible.length === 0) throw new Error("none of the selected scenarios can run on these endpoints");
  return [...possible, ...(tune ? [saturation] : []), ...(html !== undefined && only.length === 0 ? rateSteps : [])];
}

/** Returns whether a scenario is a step of the chart with more puts per second than the cluster has reached. */
export const isOutOfReach = (step: Scenario, measured: readonly ScenarioMeasurement[]): boolean =>
  rateSteps.includes(step) &&
  !measured.some((each) => each.scenario.call === "put" && each.result.requestsPerSecond > step.rate);
