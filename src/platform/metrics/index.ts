/**
 * Prometheus metrics, under etcd's names. Each directory has a `metrics.ts` that creates its metrics in the registry of
 * the thread that it runs on. Each registry renders its own text, and /metrics merges the texts of all threads.
 *
 * Invariants: every metric name is declared in `definitions`. Only one thread exports each process-wide metric.
 *
 *   const slow = registry.counter("etcd_server_slow_apply_total");
 *   slow.inc();
 *   const applied = registry.histogramVector("etcd_server_apply_duration_seconds").with({ version, op, success });
 *   applied.observe(seconds);
 *   registry.onCollect(() => size.set(backend.sizes().total));     // reads an external value at each scrape
 *   mergeTexts([registry.text(), await apply.metrics()]);
 */
export { addCapacityMetrics } from "./capacity-metrics.js";
export { bucketSets, definitions, type MetricDefinition } from "./definitions.js";
export { GrpcSeries } from "./grpc-series.js";
export { addProcessMetrics, addressSpaceBytesMax, openFilesMax, ProcessMetrics } from "./process-metrics.js";
export { Histogram, mergeTexts, Metric, Registry, Value } from "./registry.js";

import { Registry } from "./registry.js";

/** This thread's registry. */
export const registry = new Registry();
