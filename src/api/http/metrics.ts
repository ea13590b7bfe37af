/** Metrics of the HTTP thread. */
import { registry } from "../../platform/metrics/index.js";

export const healthSuccess = registry.counter("etcd_server_health_success");
export const healthFailures = registry.counter("etcd_server_health_failures");
export const scrapesInFlight = registry.gauge("promhttp_metric_handler_requests_in_flight");
/** The last result of each /livez and /readyz check. `checkRuns` counts the runs by result. */
export const checkResults = registry.gaugeVector("etcd_server_healthcheck");
export const checkRuns = registry.counterVector("etcd_server_healthchecks_total");
const scrapes = registry.counterVector("promhttp_metric_handler_requests_total");

/** Number of scrapes by HTTP status. */
export const scrapesByCode = {
  200: scrapes.with({ code: "200" }),
  500: scrapes.with({ code: "500" }),
  503: scrapes.with({ code: "503" }),
} as const;
