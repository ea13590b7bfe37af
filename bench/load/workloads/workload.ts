/**
 * A workload measures a server or cluster in one particular situation, such as a compaction or a failover. Each run
 * uses fresh processes with empty data directories and produces named results. Their medians over the runs are compared
 * with etcd's.
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { measureDuring, interferenceMsMax } from "../interference.js";
import { runLoad, type LoadResult, type LoadSettings } from "../generators.js";
import { residentMiB } from "../machine.js";
import type { Curve } from "../plot.js";
import { runForOutput } from "../programs.js";
import type { Server } from "../server.js";
import { percentileMs } from "../statistics.js";
import type { SystemUnderTest, Target } from "../system-under-test.js";

/** Results by name. NaN means that a result was not measured for this server. */
export type Readings = Readonly<Record<string, number>>;

/** A performance goal of the project, and the value that a run has reached. */
interface WorkloadGoal {
  readonly goal: string;
  readonly value: number;
  readonly min?: number;
  readonly max?: number;
}

export interface Workload<S extends SystemUnderTest = Server> {
  readonly name: string;
  readonly title: string;
  /** The server must also listen on a TLS port. */
  readonly hasTls?: boolean;
  /** The workload can run on a cluster with --mutual-tls. */
  readonly supportsMutualTls?: boolean;
  /** The workload takes most of an hour, and runs only if it is named in --only. */
  readonly isLong?: boolean;
  /** The workload is part of the default run. */
  readonly isDefault?: boolean;
  /** Additional server flags, used for both etcd-ts and etcd. */
  readonly flags?: readonly string[];
  /** Label and number of decimals of each result, in table order. */
  readonly resultRows: Readonly<Record<string, readonly [title: string, decimals: number]>>;
  readonly run: (context: WorkloadContext<S>) => Promise<Readings>;
  readonly goals: (ours: Readings, etcd: Readings) => WorkloadGoal[];
}

/** Rate of the open-loop puts whose latency shows the impact of a background operation. */
const openLoopRate = 2000;
const generatorTimeoutMs = 3_600_000;
const settleMs = 20_000;

export type LoadArguments = Readonly<Record<string, string | number>>;

/** What a workload runs against: one server or cluster, and the load generator. */
export class WorkloadContext<S extends SystemUnderTest = Server> {
  readonly server: S;
  readonly seed: number;
  /** Scale factor for sizes: 1, or less for a smoke test. */
  readonly scale: number;
  readonly #program: string;
  readonly #dir: string;
  readonly #curves: Curve[];

  constructor(server: S, { program, dir, seed, scale, curves }: WorkloadContextOptions) {
    this.server = server;
    this.#program = program;
    this.#dir = dir;
    this.#curves = curves;
    this.seed = seed;
    this.scale = scale;
  }

  /** Runs a workload on a started server or cluster, and then stops it. */
  static async run<S extends SystemUnderTest>(
    workload: Pick<Workload<S>, "run">,
    server: S,
    options: WorkloadContextOptions,
  ): Promise<Readings> {
    try {
      const readings = await workload.run(new WorkloadContext(server, options));
      await server.stop();
      return readings;
    } catch (error) {
      await server.discard();
      throw error;
    }
  }

  get isEtcd(): boolean {
    return this.server.name === "etcd";
  }

  file(name: string): string {
    return join(this.#dir, name);
  }

  /** Waits for garbage collectors to release the memory left by a burst, then returns `memory()`. */
  async settledMemory(): Promise<number> {
    await delay(settleMs);
    return this.memory();
  }

  /** Returns the resident memory of all server processes, in MiB. */
  memory(): number {
    return this.server.pids.reduce((sum, pid) => sum + residentMiB(pid).total, 0);
  }

  /** Applies the scale factor to a full-scale count. */
  scaled(count: number): number {
    return Math.max(1, Math.round(count * this.scale));
  }

  /** Adds a curve to this benchmark's plots. */
  addCurve(plot: Curve["plot"], title: string, points: Curve["points"]): void {
    this.#curves.push({ plot, title, serverKind: this.isEtcd ? "etcd" : "ours", points });
  }

  /** Runs the generator to completion and parses the JSON line that it prints. */
  async load<Printed>(settings: LoadArguments): Promise<Printed> {
    return JSON.parse(await runForOutput(this.#program, this.arguments(settings), generatorTimeoutMs)) as Printed;
  }

  arguments(settings: LoadArguments): string[] {
    const { address, pids } = this.server;
    return Object.entries({ address, pid: pids.join(), seed: this.seed, ...settings }).map(
      ([name, value]) => `${name}=${value}`,
    );
  }

  get program(): string {
    return this.#program;
  }

  /** Runs a standard load of unary calls. */
  requests(settings: Partial<LoadSettings>, target: Target = this.server): Promise<LoadResult> {
    return runLoad(this.#program, target, {
      call: "put",
      connections: 100,
      streams: 10,
      rate: 0,
      warmupMs: 1000,
      measureMs: 4000,
      keys: 500_000,
      valueBytes: 256,
      seed: this.seed,
      dir: this.#dir,
      ...settings,
    });
  }

  /** Warms up the JIT compiler. */
  async warmUp(): Promise<void> {
    await this.requests({ measureMs: 1000 });
  }

  /**
   * Returns the p99 latency, in ms, of puts at a fixed rate. Only successful puts count, because an overloaded etcd
   * rejects some. Returns NaN if none succeeded.
   */
  async putsP99(measureMs: number, settings: Partial<LoadSettings> = {}): Promise<number> {
    const { latency, failed } = await this.requests({ connections: 10, rate: openLoopRate, measureMs, ...settings });
    if (failed > 0 && !this.isEtcd) throw new Error(`${this.server.name}: ${failed} puts failed`);
    return latency!.totalCount === 0 ? Number.NaN : percentileMs(latency!, 99);
  }

  /**
   * Like `putsP99`, but for as long as `operation` lasts, which starts after the warm-up. Also returns the operation's
   * result.
   */
  async putsP99While<T>(operation: () => Promise<T>, settings: Partial<LoadSettings> = {}): Promise<[number, T]> {
    return await measureDuring(this.file("disturbed"), operation, (whileFile) =>
      this.putsP99(interferenceMsMax, { ...settings, whileFile }),
    );
  }

  remove(name: string): void {
    rmSync(this.file(name), { force: true });
  }
}

export interface WorkloadContextOptions {
  readonly program: string;
  /** Directory for a run's temporary files. */
  readonly dir: string;
  readonly seed: number;
  readonly scale: number;
  /** Receives the curves that workloads add. */
  readonly curves: Curve[];
}

/** Result rows shared by all workloads that measure the impact on puts. */
export const putResultRows = {
  calmP99: ["baseline put p99, ms", 2],
  putP99: ["put p99 during the workload, ms", 2],
} as const;

/** Goal for the impact on puts: their p99 may rise to twice the baseline or to half of etcd's, whichever is higher. */
export function putGoal(ours: Readings, etcd: Readings): WorkloadGoal {
  const allowed = Math.max(2 * ours["calmP99"]!, 0.5 * (etcd["putP99"] ?? 0) || 0);
  return { goal: "put p99 relative to its limit (at most)", value: ours["putP99"]! / allowed, max: 1 };
}

/** Returns the ratio of etcd-ts's result to etcd's. */
export function ratioToEtcd(name: string, ours: Readings, etcd: Readings): number {
  return ours[name]! / etcd[name]!;
}
