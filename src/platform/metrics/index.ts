/**
 * Prometheus metrics under etcd's names. Each folder has a `metrics.ts` that makes its metrics in the registry of the
 * thread it runs on; each thread's registry prints its own text, and /metrics joins them.
 * Invariants: a name exists in `definitions` only; one thread of the process exports the process' metrics.
 *
 *   const slow = registry.counter("etcd_server_slow_apply_total");
 *   slow.inc();
 *   const applied = registry.histogramVector("etcd_server_apply_duration_seconds").with({ version, op, success });
 *   applied.observe(seconds);
 *   registry.onCollect(() => size.set(backend.sizes().total));     // what is counted elsewhere is read when asked for
 *   mergeTexts([registry.text(), await apply.metrics()]);
 */
export { bucketSets, definitions, type MetricName } from "./definitions.js";
export { GrpcSeries } from "./grpc-series.js";
export { addProcessMetrics, openFilesMax, ProcessMetrics } from "./process-metrics.js";
export { Histogram, mergeTexts, Metric, Registry, Value } from "./registry.js";

import { Registry } from "./registry.js";

/** This thread's registry. */
export const registry = new Registry();
