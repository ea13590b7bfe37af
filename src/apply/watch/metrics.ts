/** etcd's watch metrics: gauges and counters that are read at scrape time, and histograms of send durations. */
import type { Registry } from "../../platform/metrics/index.js";
import type { Clock } from "../../platform/base/index.js";

/** The state from which the metrics are read. */
interface MeasuredWatches {
  readonly streams: number;
  readonly watchers: number;
  readonly slowWatchers: number;
  readonly eventsSent: number;
  readonly pendingEvents: number;
}

export function attachWatchMetrics(registry: Registry, watches: MeasuredWatches): void {
  const streams = registry.gauge("etcd_debugging_mvcc_watch_stream_total");
  const watchers = registry.gauge("etcd_debugging_mvcc_watcher_total");
  const slow = registry.gauge("etcd_debugging_mvcc_slow_watcher_total");
  const events = registry.counter("etcd_debugging_mvcc_events_total");
  const pending = registry.gauge("etcd_debugging_mvcc_pending_events_total");
  registry.onCollect(() => {
    streams.set(watches.streams);
    watchers.set(watches.watchers);
    slow.set(watches.slowWatchers);
    events.set(watches.eventsSent);
    pending.set(watches.pendingEvents);
  });
}

/** Totals sent since startup. */
interface SentCounts {
  readonly responsesSent: number;
  readonly eventsSent: number;
}

/**
 * Measures the time taken to prepare responses. Responses produced together are timed as a group, and each is recorded
 * with the mean, because ten thousand watchers of one key are notified within a few milliseconds.
 */
export class SendTimes {
  readonly #clock: Clock;
  readonly #counts: SentCounts;
  readonly #responses;
  readonly #events;
  readonly #control;
  readonly #progress;
  #startedAt = 0;
  #responsesBefore = 0;
  #eventsBefore = 0;

  constructor(registry: Registry, clock: Clock, counts: SentCounts) {
    const name = "etcd_debugging_server_watch_send_loop";
    this.#clock = clock;
    this.#counts = counts;
    this.#responses = registry.histogram(`${name}_watch_stream_duration_seconds`);
    this.#events = registry.histogram(`${name}_watch_stream_duration_per_event_seconds`);
    this.#control = registry.histogram(`${name}_control_stream_duration_seconds`);
    this.#progress = registry.histogram(`${name}_progress_duration_seconds`);
  }

  /** Starts a measurement, which `eventsSent`, `controlSent` or `progressSent` ends. */
  begin(): void {
    this.#startedAt = this.#clock.now();
    this.#responsesBefore = this.#counts.responsesSent;
    this.#eventsBefore = this.#counts.eventsSent;
  }

  /** Ends the measurement of any number of event responses, possibly none. */
  eventsSent(): void {
    const responses = this.#counts.responsesSent - this.#responsesBefore;
    if (responses === 0) return;
    const seconds = this.#seconds();
    this.#responses.observeTimes(seconds / responses, responses);
    this.#events.observeTimes(seconds / (this.#counts.eventsSent - this.#eventsBefore), responses);
  }

  /** Ends the measurement of a create request, whether accepted or rejected. */
  controlSent(): void {
    this.#control.observe(this.#seconds());
  }

  /** Ends the measurement of sending a stream's periodic progress notifications. */
  progressSent(): void {
    this.#progress.observe(this.#seconds());
  }

  #seconds(): number {
    return (this.#clock.now() - this.#startedAt) / 1000;
  }
}
