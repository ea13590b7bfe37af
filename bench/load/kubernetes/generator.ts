/** One thread of the load generator. It writes the objects of its own nodes, and runs some of the watches. */
import { clientText, EtcdClient, Watch, type EtcdClientOptions } from "../../../src/client/index.js";
import { EventType, type WatchResponse } from "../../../src/proto/index.js";
import { endOf, resourcePrefix, type LeaseIds } from "./keys.js";
import { apiServers, compactionPeriodSeconds, resources, watchedResources, writesPerSecondOf } from "./model.js";
import { Objects, requestTimeoutMs } from "./objects.js";
import { clockMs, eventProblem, stampOf } from "./values.js";

export interface GeneratorSettings {
  /** The options of a client for each endpoint. */
  readonly endpoints: readonly EtcdClientOptions[];
  readonly thread: number;
  readonly threads: number;
  /** Number of nodes of this thread. */
  readonly nodes: number;
  readonly leaseIds: LeaseIds;
}

/** Durations in ms. All count from the time at which a write was due. */
export type Samples = Readonly<Record<"write" | "watch" | "sendDelay", number[]>>;

export interface GeneratorReport {
  /** The samples since the previous report, by phase. All other numbers are totals. */
  readonly samples: ReadonlyMap<number, Samples>;
  /** Size of the values that were written or received. */
  readonly bytes: number;
  /** Number of acknowledged writes of the timed load, for each of `resources`. */
  readonly written: readonly number[];
  /** Each watch, with an index into `resources`. */
  readonly watches: readonly { readonly resource: number; readonly events: number }[];
  /** The first failure. It stops the writes. */
  readonly error: string | null;
  /** Whether the writes have stopped because too many were in flight. */
  readonly isBacklogged: boolean;
}

/** The load stops when the writes of this many seconds are in flight, which spares an overloaded cluster. */
export const backlogSecondsMax = 5;
/** At a low rate, a few writes that happen to coincide are no backlog. */
const backlogWritesMin = 20;
/** Number of requests that all threads together have in flight while they fill the store. */
const bulkRequests = 64;

export class LoadGenerator {
  readonly #settings: GeneratorSettings;
  readonly #objects: readonly Objects[];
  readonly #written = resources.map(() => 0);
  readonly #watches: { resource: number; events: number }[] = [];
  readonly #pending = new Set<Promise<void>>();
  readonly #writesPerSecond: number;
  #samples = new Map<number, Samples>();
  #receivedBytes = 0;
  #error: string | null = null;
  #isBacklogged = false;
  #isStopped = false;
  /** Index of the current phase, or -1 before the first. */
  #phase = -1;

  constructor(settings: GeneratorSettings) {
    const { endpoints, nodes } = settings;
    const connect = (_: unknown, server: number): EtcdClient => new EtcdClient(endpoints[server % endpoints.length]!);
    this.#settings = settings;
    this.#writesPerSecond = writesPerSecondOf(nodes);
    this.#objects = resources.map((each) => new Objects(each, Array.from({ length: apiServers }, connect), settings));
  }

  /** Connects, and creates the objects. */
  async createObjects(): Promise<void> {
    await this.#track(async () => {
      for (const client of this.#objects.flatMap(({ clients }) => clients)) {
        if (this.#isStopped) return;
        const deadline = performance.now() + requestTimeoutMs;
        await client.connect({ deadline });
        await client.authenticate(deadline);
      }
    });
    for (const objects of this.#objects) await this.#putInBulk(objects, objects.count);
  }

  /** Writes the history that one compaction removes, as fast as the cluster accepts it. */
  async createHistory(): Promise<void> {
    for (const objects of this.#objects) {
      const rate = this.#settings.nodes * objects.resource.writesPerNodeSecond;
      await this.#putInBulk(objects, Math.round(rate * compactionPeriodSeconds));
    }
  }

  /** Starts this thread's share of the watches, and resolves when they are established. */
  async watch(startRevision: number): Promise<void> {
    const { thread, threads } = this.#settings;
    const all = watchedResources.flatMap((_, resource) =>
      this.#objects[resource]!.clients.map((client) => ({ resource, client })),
    );
    for (const { resource, client } of all.filter((_, i) => i % threads === thread)) {
      await new Promise<void>((onCreated) => {
        this.#follow(resource, client, startRevision, onCreated)
          .catch((error: unknown) => this.#fail(`the watch on ${resources[resource]!.name} failed`, error))
          .finally(onCreated);
      });
    }
  }

  /** Starts the next phase. The first one starts the timed writes. */
  beginPhase(): void {
    if (++this.#phase === 0) this.#offer(clockMs() + this.#gapMs());
  }

  /** Stops writing, and resolves when no request is in flight. The watches continue. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#pending);
  }

  report(): GeneratorReport {
    const samples = this.#samples;
    this.#samples = new Map();
    return {
      samples,
      bytes: this.#objects.reduce((sum, { sentBytes }) => sum + sentBytes, this.#receivedBytes),
      written: this.#written,
      watches: this.#watches,
      error: this.#error,
      isBacklogged: this.#isBacklogged,
    };
  }

  async #putInBulk(objects: Objects, puts: number): Promise<void> {
    const tasks = objects.bulkPuts(puts);
    const work = async (): Promise<void> => {
      for (const task of tasks) {
        if (this.#isStopped) return;
        await this.#track(task);
      }
    };
    await Promise.all(Array.from({ length: Math.ceil(bulkRequests / this.#settings.threads) }, work));
  }

  /** Starts every write that is due, whether or not earlier ones have returned, and waits for the next. */
  #offer(firstDueMs: number): void {
    const backlogMax = Math.max(backlogWritesMin, backlogSecondsMax * this.#writesPerSecond);
    let dueMs = firstDueMs;
    for (const nowMs = clockMs(); dueMs <= nowMs && !this.#isStopped; dueMs += this.#gapMs()) {
      void this.#track(this.#write.bind(this, dueMs));
      if (this.#pending.size > backlogMax) this.#isBacklogged = this.#isStopped = true;
    }
    if (!this.#isStopped) setTimeout(() => this.#offer(dueMs), dueMs - clockMs());
  }

  /** Returns the time to the next write of a Poisson process. */
  #gapMs(): number {
    return (-1000 * Math.log(1 - Math.random())) / this.#writesPerSecond;
  }

  async #write(dueMs: number): Promise<void> {
    const phase = this.#phase;
    let draw = Math.random() * writesPerSecondOf(1);
    const resource = Math.max(
      0,
      resources.findIndex(({ writesPerNodeSecond }) => (draw -= writesPerNodeSecond) < 0),
    );
    this.#samplesOf(phase).sendDelay.push(clockMs() - dueMs);
    await this.#objects[resource]!.write(dueMs, phase);
    this.#samplesOf(phase).write.push(clockMs() - dueMs);
    this.#written[resource]!++;
  }

  async #follow(resource: number, client: EtcdClient, startRevision: number, onCreated: () => void): Promise<void> {
    const prefix = resourcePrefix(resources[resource]!);
    const range = { key: Buffer.from(prefix), rangeEnd: Buffer.from(endOf(prefix)) };
    const state = { resource, events: 0, lastRevision: startRevision - 1 };
    this.#watches.push(state);
    const watch = new Watch(client, { ...range, startRevision, prevKv: true, progressNotify: true });
    for await (const response of watch.responses()) {
      if (response.canceled) throw new Error(response.cancelReason || "its revision has been compacted");
      if (response.created) onCreated();
      this.#receive(response, state);
    }
  }

  #receive({ events }: WatchResponse, state: { events: number; lastRevision: number }): void {
    const nowMs = clockMs();
    for (const event of events) {
      const problem = eventProblem(event, state.lastRevision);
      if (problem !== null) throw new Error(`the event of revision ${event.kv?.modRevision} ${problem}`);
      const { modRevision, value } = event.kv!;
      state.lastRevision = modRevision;
      state.events++;
      this.#receivedBytes += value.length + (event.prevKv?.value.length ?? 0);
      if (event.type !== EventType.PUT) continue;
      const { dueMs, phase } = stampOf(value);
      this.#samplesOf(phase).watch.push(nowMs - dueMs);
    }
  }

  #samplesOf(phase: number): Samples {
    let samples = this.#samples.get(phase);
    if (samples === undefined) this.#samples.set(phase, (samples = { write: [], watch: [], sendDelay: [] }));
    return samples;
  }

  /** Runs a request for which `stop` waits. It never rejects. */
  #track(request: () => Promise<void>): Promise<void> {
    const pending = request()
      .catch((error: unknown) => this.#fail("a request failed", error))
      .then(() => void this.#pending.delete(pending));
    this.#pending.add(pending);
    return pending;
  }

  #fail(what: string, error: unknown): void {
    this.#error ??= `${what}: ${clientText(error)}`;
    this.#isStopped = true;
  }
}
