/** The threads of the load generator for one size, and the sum of their reports. */
import { availableParallelism } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import type { Histogram } from "hdr-histogram-js";
import type { EtcdClientOptions } from "../../../src/client/index.js";
import { newHistogram, recordMs } from "../statistics.js";
import type { GeneratorReport, GeneratorSettings, LoadGenerator, Samples } from "./generator.js";
import type { GeneratorCall } from "./generator.worker.js";
import type { LeaseIds } from "./keys.js";
import { apiServers, watchedResources } from "./model.js";

export type Histograms = Readonly<Record<keyof Samples, Histogram>>;

/** With this many threads, each runs one watch. */
export const threadsMax = Math.min(availableParallelism(), apiServers * watchedResources.length);

/** Maximum time to wait for requests after a failure. Those for a member that is down would wait for their timeout. */
const closeMsMax = 10_000;

/** Returns the events that each watch has yet to deliver. Once the writes have ended, all must become 0. */
export function undeliveredEvents(reports: readonly Pick<GeneratorReport, "written" | "watches">[]): number[] {
  const written = (resource: number): number => reports.reduce((sum, each) => sum + each.written[resource]!, 0);
  return reports.flatMap(({ watches }) => watches.map(({ resource, events }) => written(resource) - events));
}

export class Load {
  readonly #workers: readonly Worker[];
  readonly #calls = new Map<number, (result: unknown) => void>();
  readonly #histograms: Histograms[] = [];
  #nextId = 0;
  /** Set when a thread has crashed. All calls then return at once. */
  #crash: string | null = null;
  /** The latest report of each thread. */
  reports: readonly GeneratorReport[] = [];

  constructor(nodes: number, endpoints: readonly EtcdClientOptions[], leaseIds: LeaseIds) {
    const threads = Math.min(nodes, threadsMax);
    this.#workers = Array.from({ length: threads }, (_, thread) => {
      const share = Math.floor((nodes + thread) / threads);
      const workerData: GeneratorSettings = { endpoints, thread, threads, nodes: share, leaseIds };
      return new Worker(new URL("generator.worker.js", import.meta.url), { workerData })
        .on("message", ({ id, result }: { id: number; result: unknown }) => this.#calls.get(id)?.(result))
        .on("error", (error) => {
          this.#crash ??= `the load generator failed: ${error.message}`;
          for (const settle of this.#calls.values()) settle(undefined);
        });
    });
  }

  get error(): string | null {
    return this.#crash ?? this.reports.find(({ error }) => error !== null)?.error ?? null;
  }

  get bytes(): number {
    return this.reports.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Returns the time for which each thread has been running or waiting for a CPU. */
  get activeMs(): number[] {
    return this.#workers.map((worker) => worker.performance.eventLoopUtilization().active);
  }

  histogramsOf(phase: number): Histograms {
    return (this.#histograms[phase] ??= { write: newHistogram(), watch: newHistogram(), sendDelay: newHistogram() });
  }

  /** Calls a method on every thread. It never rejects; see `error`. */
  call(method: keyof LoadGenerator, argument = 0): Promise<unknown[]> {
    const callOne = (worker: Worker): Promise<unknown> =>
      new Promise((resolve) => {
        if (this.#crash !== null) return resolve(undefined);
        const id = this.#nextId++;
        this.#calls.set(id, (result) => {
          this.#calls.delete(id);
          resolve(result);
        });
        worker.postMessage({ id, method, argument } satisfies GeneratorCall);
      });
    return Promise.all(this.#workers.map(callOne));
  }

  /** Updates the reports and the histograms. */
  async collect(): Promise<void> {
    const reports = await this.call("report");
    if (this.#crash !== null) return;
    this.reports = reports as GeneratorReport[];
    for (const [phase, samples] of this.reports.flatMap((each) => [...each.samples])) {
      const histograms = this.histogramsOf(phase);
      for (const kind of ["write", "watch", "sendDelay"] as const)
        for (const ms of samples[kind]) recordMs(histograms[kind], ms);
    }
  }

  /** Ends the threads after their requests have returned, so that no write follows the cleanup. */
  async close(): Promise<void> {
    await Promise.race([this.call("stop"), delay(closeMsMax, undefined, { ref: false })]);
    await Promise.all(this.#workers.map((worker) => worker.terminate()));
  }
}
