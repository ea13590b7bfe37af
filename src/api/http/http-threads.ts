/**
 * Presents the HTTP thread and the further threads of the JSON gateway as one: all get the member's state, and /metrics
 * and /debug/pprof cover them all.
 * Thread: main.
 */
import type { ProfileRequest } from "../../platform/base/index.js";
import { type GatewayCounts, sumOfCounts } from "./gateway-counts.js";
import { GatewayPool } from "./gateway-pool.js";
import { GatewayThread, type GatewayThreadData } from "./gateway-thread.js";
import { HttpThread, type HttpThreadOptions } from "./http-thread.js";
import type { ServerState } from "./server-state.js";

export class HttpThreads {
  /** The HTTP thread, which alone serves metrics, health checks, watches and locks. */
  readonly first: HttpThread;
  readonly further: readonly GatewayThread[];
  readonly #options: HttpThreadOptions;
  readonly #pool: GatewayPool;
  #state: [ServerState, acceptsCalls: boolean] | undefined;
  #logsDebug: boolean;

  /** Starts the HTTP thread. Up to `furtherMax` others are started on demand. */
  constructor(furtherMax: number, options: HttpThreadOptions) {
    this.#options = options;
    this.#logsDebug = options.data.logsDebug;
    this.further = Array.from(
      { length: furtherMax },
      (_, i) => new GatewayThread(i + 1, (data) => this.#startFurther(data)),
    );
    this.first = new HttpThread({
      ...options,
      data: { reportsBusy: furtherMax > 0, ...options.data },
      metricsTexts: (counts) => this.#metricsTexts(counts),
      profiles: (request) => this.#profiles(request),
      onBusy: () => this.#pool.wake(),
    });
    this.#pool = new GatewayPool(this.first, this.further, options.logger);
  }

  setState(state: ServerState, acceptsCalls: boolean): void {
    this.#state = [state, acceptsCalls];
    for (const worker of this.#workers) worker.setState(state, acceptsCalls);
  }

  set logsDebug(logsDebug: boolean) {
    this.#logsDebug = logsDebug;
    for (const worker of this.#workers) worker.logsDebug = logsDebug;
  }

  /** Closes all connections, and waits for all threads to exit. */
  async close(): Promise<void> {
    await Promise.all([this.first.close(), this.#pool.close()]);
  }

  get #workers(): HttpThread[] {
    return [this.first, ...this.further.flatMap(({ worker }) => worker ?? [])];
  }

  #startFurther(own: GatewayThreadData): HttpThread {
    const data = { ...this.#options.data, ...own, metricsSocketPath: undefined, logsDebug: this.#logsDebug };
    const worker = new HttpThread({ ...this.#options, data, isOptional: true });
    if (this.#state !== undefined) worker.setState(...this.#state);
    return worker;
  }

  async #metricsTexts(first: GatewayCounts): Promise<readonly string[]> {
    const further = await Promise.all(this.further.map((thread) => thread.counts()));
    return this.#options.metricsTexts(further.filter((counts) => counts !== undefined).reduce(sumOfCounts, first));
  }

  async #profiles(request: ProfileRequest): Promise<readonly string[]> {
    const [others, ...further] = await Promise.all([
      this.#options.profiles(request),
      ...this.#workers.slice(1).map((worker) => worker.profile(request)),
    ]);
    return others.length === 0 ? [] : [...others, ...further.flat()];
  }
}
