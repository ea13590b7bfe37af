/** The measurements of one server on one store in one run. Each starts the members, and kills them at its end. */
import { appendFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { MemoryCgroup } from "../../../test/support/index.js";
import { cpuSecondsOf, residentMiB } from "../machine.js";
import {
  dueIn,
  latencyReadings,
  phaseOf,
  phaseReadings,
  searchRate,
  throughput,
  type Operation,
  type Period,
  type Readings,
  type Span,
} from "./analysis.js";
import type { Generator, Sample, Updates } from "./generator.js";
import type { Options } from "./options.js";
import { operationMsMax, type Store } from "./store.js";

/** Maximum number of updates in flight at a fixed rate. Further updates wait in the generator until their timeout. */
const inFlightMax = 2000;
const saturationInFlight = 256;
const p99MsMax = 25;
const memorySampleMs = 250;
/** Time under load before a short measurement, in which the generator connects. */
const leadMsMax = 1000;

interface Schedule {
  /** The period of fixed length in which the operations start. */
  readonly window: Period;
  /** The window, extended until the last operation has ended. */
  readonly whole: Period;
  readonly spans: readonly Span[];
}

export class Trial {
  readonly #store: Store;
  readonly #generator: Generator;
  readonly #options: Options;
  /** Identifies the trial in diagnostic output. */
  readonly #label: string;

  constructor(store: Store, generator: Generator, options: Options, label: string) {
    this.#store = store;
    this.#generator = generator;
    this.#options = options;
    this.#label = label;
  }

  get #leadMs(): number {
    return Math.min(leadMsMax, this.#options.warmupMs);
  }

  latency({ defragments }: { defragments: boolean }): Promise<Readings> {
    return this.#runWarm(() => this.#measureLatency(defragments));
  }

  /** Measures latency under the memory limit. Returns null if this process may not set one. */
  async limitedLatency(members: number): Promise<Readings | null> {
    const limitBytes = Math.round(this.#options.limitGiB * 2 ** 30);
    const cgroups = Array.from({ length: members }, () => MemoryCgroup.create(limitBytes) ?? []).flat();
    try {
      if (cgroups.length < members) return null;
      // A page that is already cached would not count toward the limit.
      this.#store.evict();
      this.#store.verifyAtStart();
      return await this.#store.run(() => this.#measureLatency(false), { cgroups });
    } finally {
      this.#store.evict();
      for (const cgroup of cgroups) cgroup.remove();
    }
  }

  /** Times the start after a kill of a member that was under load, and had finished a compaction since its own start. */
  async restart(): Promise<Readings> {
    const [store, { rate, warmupMs }] = [this.#store, this.#options];
    const compactAndContinue = async (): Promise<void> => {
      await delay(this.#leadMs);
      await this.#compact(await store.revision());
      await delay(warmupMs);
    };
    if (!store.wasKilled) await store.run(() => this.#update(rate, compactAndContinue));
    store.evict();
    return await store.run(async (startMs) => {
      await store.stop();
      return { "cold restart, s": startMs / 1000 };
    });
  }

  highestRate(): Promise<Readings> {
    const { stepMs, warmupMs } = this.#options;
    return this.#runWarm(async () => {
      await this.#update(this.#options.rate, () => delay(warmupMs));
      const { passed, failed } = await searchRate(this.#options, async (rate) => {
        const [{ samples }, { window, whole, spans }] = await this.#update(rate, async () => {
          await delay(this.#leadMs);
          return await this.#runSchedule(stepMs);
        });
        this.#recordSlow(dueIn(samples, whole), spans);
        const p99 = latencyReadings("window", dueIn(samples, window))["window: p99, ms"] ?? Number.NaN;
        this.#log(`p99 of ${p99} ms at ${rate} updates/s`);
        return p99 < p99MsMax;
      });
      return { "highest rate with p99 under 25 ms, /s": passed, "lowest rate that exceeded it, /s": failed };
    });
  }

  /** Compares saturated throughput during a compaction with that before and after it, which cancels out a drift. */
  compaction(): Promise<Readings> {
    const { stepMs, warmupMs } = this.#options;
    const wait = async (ms: number): Promise<Period> => {
      const startMs = Date.now();
      await delay(ms);
      return { startMs, endMs: Date.now() };
    };
    return this.#runWarm(async () => {
      const first = await this.#store.revision();
      const [{ samples }, { before, revision, during, after }] = await this.#update(0, async () => {
        await delay(warmupMs + stepMs / 2);
        const before = await wait(stepMs / 2);
        const revision = await this.#store.revision();
        const during = await this.#time("compaction", () => this.#compact(revision));
        return { before, revision, during, after: await wait(stepMs / 2) };
      });
      if (during.error !== undefined) throw new Error(during.error);
      const [without, compacting] = [throughput(samples, [before, after]), throughput(samples, [during])];
      return {
        "updates/s without a compaction": without,
        "updates/s during a compaction": compacting,
        "during, relative to without": compacting / without,
        "compacted revisions": revision - first,
        "compaction: duration, s": (during.endMs - during.startMs) / 1000,
        "failed updates": samples.filter(({ hasFailed }) => hasFailed).length,
      };
    });
  }

  #runWarm(measure: () => Promise<Readings>): Promise<Readings> {
    this.#store.warm();
    this.#store.verifyAtStart();
    return this.#store.run(measure);
  }

  async #measureLatency(defragments: boolean): Promise<Readings> {
    const { rate, warmupMs, windowMs } = this.#options;
    this.#log(`member process IDs: ${this.#store.pids.join()}`);
    const [updates, [schedule, usage]] = await this.#update(rate, async (pid) => {
      await delay(warmupMs);
      return await this.#measureUsage(pid, () => this.#runSchedule(windowMs));
    });
    const samples = dueIn(updates.samples, schedule.whole);
    const succeeded = samples.filter(({ hasFailed }) => !hasFailed).length;
    const fileMB = this.#store.fileBytes / 1e6;
    const defragmentation = defragments ? await this.#defragment() : null;
    const all = [...samples, ...(defragmentation?.samples ?? [])];
    const spans = [...schedule.spans, ...(defragmentation === null ? [] : [defragmentation.span])];
    this.#recordSlow(all, spans);
    return {
      ...latencyReadings("window", dueIn(samples, schedule.window)),
      ...phaseReadings(all, spans),
      ...latencyReadings("all without defragmentation", samples),
      ...(defragments && latencyReadings("all with defragmentation", all)),
      "failed operations": spans.filter(({ error }) => error !== undefined).length,
      "watch events": updates.events,
      "watch events without a previous value": updates.withoutPrevious,
      "watches canceled by the server": Number(updates.isWatchCanceled),
      "CPU per update, µs": (1e6 * usage.cpuSeconds) / succeeded,
      "generator's CPU per update, µs": (1e6 * usage.generatorSeconds) / samples.length,
      "bytes written to the device per update": usage.writtenBytes / succeeded,
      "peak anonymous memory of a member, MiB": usage.anonymousMiB,
      "peak resident memory of a member, MiB": usage.residentMiB,
      "file size, MB": fileMB,
      ...(defragments && { "file size after defragmentation, MB": this.#store.fileBytes / 1e6 }),
    };
  }

  /** Defragments under a new load, so that updates that are still queued from other phases cannot wait for it. */
  async #defragment(): Promise<{ samples: Sample[]; span: Span }> {
    const [{ samples }, span] = await this.#update(this.#options.rate, async () => {
      await delay(this.#leadMs);
      return await this.#time("defragmentation", () => this.#store.call("Maintenance/Defragment"));
    });
    return { samples: dueIn(samples, span), span };
  }

  /** Starts the operations at fixed fractions of the window, and waits for the window and, by default, for them to end. */
  async #runSchedule(windowMs: number): Promise<Schedule> {
    const [store, generator] = [this.#store, this.#generator];
    let compactTo = await store.revision();
    const startMs = Date.now();
    const cutoff = this.#options.isWindowOnly ? [delay(windowMs)] : [];
    const at = (fraction: number, operation: Operation, run: () => Promise<unknown>): Promise<Span> =>
      delay(fraction * windowMs).then(() => this.#time(operation, () => Promise.race([run(), ...cutoff])));
    const msMax = (): number =>
      cutoff.length === 0 ? operationMsMax : Math.max(0, startMs + windowMs - Date.now()) + 100;
    const list = (): Promise<unknown> => generator.run("list", store.generatorFlags, msMax());
    const compact = async (): Promise<void> => {
      const revision = compactTo;
      compactTo = await store.revision();
      await this.#compact(revision);
    };
    const [, ...spans] = await Promise.all([
      delay(windowMs),
      at(0.1, "list", list),
      at(0.25, "compaction", compact),
      at(0.4, "snapshot", () => generator.run("snapshot", { address: store.leaderAddress }, msMax())),
      at(0.6, "list", list),
      at(0.75, "compaction", compact),
    ]);
    const endMs = startMs + windowMs;
    return { window: { startMs, endMs }, whole: { startMs, endMs: Math.max(endMs, Date.now()) }, spans };
  }

  #compact(revision: number): Promise<unknown> {
    return this.#store.call("KV/Compact", { revision: String(revision), physical: true });
  }

  /** Times an operation. Its failure is a result, because an overloaded server rejects operations. */
  async #time(operation: Operation, run: () => Promise<unknown>): Promise<Span> {
    const startMs = Date.now();
    try {
      await run();
      return { operation, startMs, endMs: Date.now() };
    } catch (error) {
      const { message } = error as Error;
      this.#log(`${operation} failed: ${message}`);
      return { operation, startMs, endMs: Date.now(), error: message };
    }
  }

  /** Sends updates while `during` runs, and checks the number of watch events. A rate of 0 saturates the server. */
  async #update<Result>(rate: number, during: (pid: number) => Promise<Result>): Promise<[Updates, Result]> {
    const flags = { ...this.#store.generatorFlags, rate, "in-flight": rate === 0 ? saturationInFlight : inFlightMax };
    const [updates, result] = await this.#generator.updateWhile(flags, this.#store.dir, during);
    this.#store.checkRunning();
    const { samples, events, isWatchCanceled, firstError } = updates;
    const succeeded = samples.filter(({ hasFailed }) => !hasFailed).length;
    if (firstError !== "") this.#log(`${samples.length - succeeded} updates failed, the first with: ${firstError}`);
    if (isWatchCanceled) this.#log("the server canceled the watch");
    else if (rate > 0 && events < succeeded) throw new Error(`${events} watch events for ${succeeded} updates`);
    return [updates, result];
  }

  /** Returns the result of `run`, and the resources that were used during it. */
  async #measureUsage<Result>(generatorPid: number, run: () => Promise<Result>) {
    const { pids } = this.#store;
    const counters = () => [cpuSecondsOf(pids), cpuSecondsOf([generatorPid]), this.#store.deviceBytesWritten()];
    const before = counters();
    const peak = { anonymousMiB: 0, residentMiB: 0 };
    const running = run();
    const ended = running.then(() => true);
    do {
      for (const { anonymous, total } of pids.map((pid) => residentMiB(pid))) {
        peak.anonymousMiB = Math.max(peak.anonymousMiB, anonymous);
        peak.residentMiB = Math.max(peak.residentMiB, total);
      }
    } while (!(await Promise.race([ended, delay(memorySampleMs, false)])));
    const [cpuSeconds = 0, generatorSeconds = 0, writtenBytes = 0] = counters().map((value, i) => value - before[i]!);
    return [await running, { cpuSeconds, generatorSeconds, writtenBytes, ...peak }] as const;
  }

  #recordSlow(samples: readonly Sample[], spans: readonly Span[]): void {
    const { slowFile, slowMs } = this.#options;
    if (slowFile === undefined) return;
    const slow = samples
      .filter(({ latencyMs }) => latencyMs > slowMs)
      .sort((a, b) => a.dueMs - b.dueMs)
      .map((sample) => ({ due: new Date(sample.dueMs).toISOString(), ...sample, phase: phaseOf(sample, spans) }));
    const lines = [...spans, ...slow].map((record) => `${JSON.stringify({ trial: this.#label, ...record })}\n`);
    appendFileSync(slowFile, lines.join(""));
  }

  #log(message: string): void {
    console.error(`${this.#label}: ${message}`);
  }
}
