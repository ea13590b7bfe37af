/** Runs the load of one size on a store without the benchmark's keys, and leaves the keys for the caller to delete. */
import { cpus } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { percentilePoints } from "../plot.js";
import { hasRevision } from "../running/history.js";
import type { RunningCluster } from "../running/running-cluster.js";
import { percentileMs } from "../statistics.js";
import { bytesOf, type Bytes } from "./footprint.js";
import { compactionSecondsMax, type Phase, type PhaseName, type Stop, type Trial } from "./limits.js";
import { Load, undeliveredEvents } from "./load.js";
import { compactionPeriodSeconds, recordBytesPerNode } from "./model.js";
import { highestKnown, memberLoadOf, type Observer } from "./observer.js";
import { ConsentError, type Store } from "./store.js";

export interface TrialContext {
  readonly cluster: RunningCluster;
  readonly store: Store;
  readonly observer: Observer;
  /** Whether an endpoint is on this host. */
  readonly sharesHost: boolean;
  readonly warmupMs: number;
  readonly measureMs: number;
  readonly isInterrupted: () => boolean;
  readonly showProgress: (nodes: number, text: string) => void;
}

const pollMs = 100;
/** A scrape costs the members CPU time, so they are read less often while latency is measured. */
const refreshMs = { filling: 200, timed: 1000 } as const;
/** A phase lasts until it has this many watch events, so that no limit is met for lack of samples. */
const eventsMin = 10;
/** Time without any event after which the outstanding events count as missing. */
const silenceMsMax = 30_000;

/** Ends a trial early. */
class Stopped extends Error {
  readonly stop: Stop;

  constructor(stop: Stop) {
    super(stop.kind);
    this.stop = stop;
  }
}

function hostTimes(): { idle: number; total: number } {
  const times = cpus().map((each) => each.times);
  const idle = times.reduce((sum, each) => sum + each.idle, 0);
  return { idle, total: times.reduce((sum, { user, nice, sys, irq }) => sum + user + nice + sys + irq, idle) };
}

export const runTrial = (nodes: number, context: TrialContext): Promise<Trial> => new TrialRun(nodes, context).run();

class TrialRun {
  readonly #nodes: number;
  readonly #context: TrialContext;
  readonly #load: Load;
  /** The phases without their latencies, which are complete only after the last event. */
  readonly #phases: Omit<Phase, "writes" | "writeP99Ms" | "watchP99Ms" | "sendDelayP99Ms" | "percentiles">[] = [];
  #peak: Bytes;
  /** When the timed load began, or NaN while the store is being filled. */
  #timedFromMs = Number.NaN;
  #refreshedAtMs = 0;
  #historySeconds = Number.NaN;
  #compactionSeconds = Number.NaN;

  constructor(nodes: number, context: TrialContext) {
    const endpoints = context.cluster.clients.map(({ options }) => options);
    this.#nodes = nodes;
    this.#context = context;
    this.#load = new Load(nodes, endpoints, context.store.leaseIds);
    this.#peak = context.observer.used;
  }

  async run(): Promise<Trial> {
    let stop = await this.#attempt(() => this.#runPhases());
    if (stop?.kind !== "error" && stop?.kind !== "interrupt") stop = (await this.#attempt(() => this.#drain())) ?? stop;
    await this.#load.close();
    return {
      nodes: this.#nodes,
      stop,
      phases: this.#phases.map((phase, i) => {
        const { write, watch, sendDelay } = this.#load.histogramsOf(i);
        const p99Ms = (of: typeof write): number => (of.totalCount > 0 ? percentileMs(of, 99) : Number.NaN);
        const pointsOf = (of: typeof write): Phase["percentiles"]["write"] =>
          of.totalCount > 0 ? percentilePoints(of) : [];
        return {
          ...phase,
          writes: write.totalCount,
          writeP99Ms: p99Ms(write),
          watchP99Ms: p99Ms(watch),
          sendDelayP99Ms: p99Ms(sendDelay),
          percentiles: { write: pointsOf(write), watch: pointsOf(watch) },
        };
      }),
      compactionSeconds: this.#compactionSeconds,
      verifiedEvents: this.#load.reports.flatMap(({ watches }) => watches).reduce((sum, each) => sum + each.events, 0),
      peak: this.#peak,
      historySeconds: this.#historySeconds,
    };
  }

  async #attempt(action: () => Promise<void>): Promise<Stop | null> {
    try {
      await action();
      return null;
    } catch (error) {
      if (error instanceof Stopped) return error.stop;
      return { kind: "error", message: (error as Error).message, needsConsent: error instanceof ConsentError };
    }
  }

  async #runPhases(): Promise<void> {
    const { cluster, warmupMs, measureMs } = this.#context;
    const filled = (): string => {
      const share = this.#load.bytes / (this.#nodes * recordBytesPerNode(compactionPeriodSeconds));
      return `writing the objects and five minutes of history, ${Math.min(99, Math.floor(100 * share))}%`;
    };
    await this.#during(this.#load.call("createObjects"), filled);
    const historyStart = await cluster.revision();
    await this.#during(this.#load.call("createHistory"), filled);
    const historyEnd = await cluster.revision();
    await this.#during(this.#load.call("watch", historyEnd + 1), filled);
    this.#timedFromMs = performance.now();
    await this.#phase("warm-up", (ms) => ms >= warmupMs);
    await this.#phase("steady", (ms) => ms >= measureMs);
    const isHistoryWhole = await hasRevision(cluster, historyStart);
    if (!isHistoryWhole || !(await this.#compact(historyEnd)))
      throw new Error("another client, or --auto-compaction-retention, compacted the history before the benchmark did");
  }

  /** Returns false if there was nothing left to compact. */
  async #compact(revision: number): Promise<boolean> {
    let compaction: Promise<boolean> | undefined;
    let hasEnded = false;
    await this.#phase("compaction", (ms) => {
      if (compaction === undefined) {
        const startMs = performance.now();
        compaction = this.#context.store.compact(revision, { physical: true });
        const onEnd = (): void => void (hasEnded = true);
        compaction.then(() => (this.#compactionSeconds = (performance.now() - startMs) / 1000)).then(onEnd, onEnd);
      }
      if (hasEnded || ms <= 1000 * compactionSecondsMax) return hasEnded;
      this.#compactionSeconds = ms / 1000;
      return true;
    });
    return !hasEnded || (await compaction!);
  }

  /** Runs the timed load until `isOver`, which receives the time since the start of the phase. */
  async #phase(name: PhaseName, isOver: (ms: number) => boolean): Promise<void> {
    const { observer } = this.#context;
    const load = this.#load;
    // The previous phase has just read the members.
    if (this.#phases.length === 0) await this.#refresh();
    await load.call("beginPhase");
    const { watch, write } = load.histogramsOf(this.#phases.length);
    const [{ states, term }, { activeMs, bytes }, host, startMs] = [observer, load, hostTimes(), performance.now()];
    const elapsedMs = (): number => performance.now() - startMs;
    const isBacklogged = (): boolean => load.reports.some((each) => each.isBacklogged);
    // If events never come, the check for missing ones must still be reached.
    const hasSamples = (): boolean => watch.totalCount >= eventsMin || write.totalCount >= 10 * eventsMin;
    await this.#until(
      () => isBacklogged() || (isOver(elapsedMs()) && (name === "warm-up" || hasSamples())),
      () => `${name}, ${Math.floor(elapsedMs() / 1000)} s`,
    );
    await this.#refresh();
    const [ms, hostAfter] = [elapsedMs(), hostTimes()];
    this.#phases.push({
      name,
      seconds: ms / 1000,
      elections: observer.term - term,
      bytesPerSecond: (1000 * (load.bytes - bytes)) / ms,
      generatorShare: Math.max(...load.activeMs.map((active, i) => (active - activeMs[i]!) / ms)),
      sharedHostShare: this.#context.sharesHost
        ? 1 - (hostAfter.idle - host.idle) / (hostAfter.total - host.total)
        : Number.NaN,
      members: observer.states.map((after, i) => memberLoadOf(states[i]!, after)),
    });
    if (isBacklogged()) throw new Stopped({ kind: "backlog" });
  }

  /** Ends the writes, and waits until each watch has delivered one event for each of them. */
  async #drain(): Promise<void> {
    for (const stopped = this.#load.call("stop"); !(await Promise.race([stopped, delay(pollMs, false)]));)
      await this.#collect();
    let [outstanding, progressMs] = [Infinity, 0];
    for (;;) {
      await this.#collect();
      const counts = undeliveredEvents(this.#load.reports);
      if (counts.some((count) => count < 0)) throw new Error("a watch delivered more events than there were writes");
      const left = counts.reduce((sum, count) => sum + count, 0);
      if (left === 0) return;
      if (left < outstanding) [outstanding, progressMs] = [left, performance.now()];
      if (performance.now() - progressMs > silenceMsMax) throw new Error(`${left} watch events are missing`);
      this.#context.showProgress(this.#nodes, `waiting for ${left} watch events`);
      await delay(pollMs);
    }
  }

  async #during(work: Promise<unknown>, progress: () => string): Promise<void> {
    let isDone = false;
    void work.then(() => (isDone = true));
    await this.#until(() => isDone, progress);
    await this.#collect();
  }

  /** Watches over the load until `isDone`. Throws if the load must end. */
  async #until(isDone: () => boolean, progress: () => string): Promise<void> {
    while (!isDone()) {
      this.#context.showProgress(this.#nodes, progress());
      await delay(pollMs);
      await this.#collect();
      const intervalMs = Number.isNaN(this.#timedFromMs) ? refreshMs.filling : refreshMs.timed;
      if (performance.now() - this.#refreshedAtMs >= intervalMs) await this.#refresh();
    }
  }

  async #collect(): Promise<void> {
    await this.#load.collect();
    if (this.#load.error !== null) throw new Error(this.#load.error);
    if (this.#context.isInterrupted()) throw new Stopped({ kind: "interrupt" });
  }

  async #refresh(): Promise<void> {
    const { observer } = this.#context;
    await observer.refresh();
    this.#refreshedAtMs = performance.now();
    const { used, exhausted } = observer;
    const peak = bytesOf((space) => highestKnown([this.#peak[space], used[space]]));
    // Once the compaction has begun, the database's size no longer corresponds to a length of history.
    const isCompacting = this.#phases.some(({ name }) => name === "steady");
    this.#peak = isCompacting ? { ...peak, database: this.#peak.database } : peak;
    if (!isCompacting)
      this.#historySeconds = compactionPeriodSeconds + (this.#refreshedAtMs - this.#timedFromMs) / 1000;
    if (exhausted !== undefined) throw new Stopped({ kind: "space", space: exhausted });
  }
}
