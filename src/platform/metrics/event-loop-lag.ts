/**
 * Supplies the values of prom-client's `nodejs_eventloop_lag_*` statistics. prom-client would sample every 10 ms, which
 * wakes an idle member ten times as often as its heartbeats do, and would count that interval as lag.
 */
import { monitorEventLoopDelay } from "node:perf_hooks";
import type { Gauge, Registry } from "prom-client";

/** Every pause longer than this is seen. It is half of the default election timeout. */
const sampleIntervalMs = 500;
/** The `eventLoopMonitoringPrecision` that keeps prom-client from sampling. */
export const neverSampleMs = 2 ** 31 - 1;

export class EventLoopLag {
  readonly #histogram = monitorEventLoopDelay({ resolution: sampleIntervalMs });
  /** The statistics of the last period, in seconds. */
  #statistics = { min: 0, max: 0, mean: 0, stddev: 0, p50: 0, p90: 0, p99: 0 };

  /** `registry` must contain prom-client's default metrics. */
  constructor(registry: Registry) {
    this.#histogram.enable();
    for (const name of ["min", "max", "mean", "stddev", "p50", "p90", "p99"] as const) {
      const gauge = registry.getSingleMetric(`nodejs_eventloop_lag_${name}_seconds`) as Gauge;
      Object.assign(gauge, { collect: () => gauge.set(this.#statistics[name]) });
    }
  }

  /** Ends the period that the next scrape reports. A period without samples is extended instead. */
  endPeriod(): void {
    const histogram = this.#histogram;
    if (histogram.count === 0) return;
    const lag = (nanoseconds: number): number => Math.max(0, nanoseconds / 1e9 - sampleIntervalMs / 1000);
    this.#statistics = {
      min: lag(histogram.min),
      max: lag(histogram.max),
      mean: lag(histogram.mean),
      stddev: histogram.stddev / 1e9,
      p50: lag(histogram.percentile(50)),
      p90: lag(histogram.percentile(90)),
      p99: lag(histogram.percentile(99)),
    };
    histogram.reset();
  }
}
