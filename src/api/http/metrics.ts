/** Metrics of the HTTP thread. */
import { registry } from "../../platform/metrics/index.js";
import type { ProbeResult } from "./health-checks.js";

const healthSuccess = registry.counter("etcd_server_health_success");
const healthFailures = registry.counter("etcd_server_health_failures");
export const scrapesInFlight = registry.gauge("promhttp_metric_handler_requests_in_flight");
/** The last result of each /livez and /readyz check. `checkRuns` counts the runs by result. */
const checkResults = registry.gaugeVector("etcd_server_healthcheck");
const checkRuns = registry.counterVector("etcd_server_healthchecks_total");
const scrapes = registry.counterVector("promhttp_metric_handler_requests_total");

/** Number of scrapes by HTTP status. */
export const scrapesByCode = {
  200: scrapes.with({ code: "200" }),
  500: scrapes.with({ code: "500" }),
  503: scrapes.with({ code: "503" }),
} as const;

/** The checks that have a sample in `checkResults`, as "type/name". */
const listedChecks = new Set<string>();

/** Counts the outcome of a health probe. */
export function recordProbe(result: ProbeResult): void {
  if (result.kind === "health") return (result.passed ? healthSuccess : healthFailures).inc();
  const labels = { type: result.type, name: result.name };
  const key = `${result.type}/${result.name}`;
  if (result.kind === "unlisted") {
    if (listedChecks.has(key)) checkResults.with(labels).set(1);
    return;
  }
  listedChecks.add(key);
  checkResults.with(labels).set(result.passed ? 1 : 0);
  checkRuns.with({ ...labels, status: result.passed ? "success" : "error" }).inc();
}
