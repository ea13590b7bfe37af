/**
 * A trial measures what a server or a cluster does beside, or under, something particular: each on fresh processes with
 * empty folders. It gives named figures; medians of turns are compared with the real etcd's.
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

/** Figures by name; NaN: not measured of this server. */
export type Readings = Readonly<Record<string, number>>;

/** A goal of the project, from medians. */
interface WorkloadGoal {
  readonly goal: string;
  readonly value: number;
  readonly min?: number;
  readonly max?: number;
}

export interface Workload<S extends SystemUnderTest = Server> {
  readonly name: string;
  readonly title: string;
  /** It needs a port with TLS. */
  readonly hasTls?: boolean;
  /** It takes most of an hour, and runs only when it is named. */
  readonly isLong?: boolean;
  /** Options of the server, of both sides'. */
  readonly flags?: readonly string[];
  /** Titles of the figures and their decimals, in the order of the table. */
  readonly resultRows: Readonly<Record<string, readonly [title: string, decimals: number]>>;
  readonly run: (context: WorkloadContext<S>) => Promise<Readings>;
  readonly goals: (ours: Readings, etcd: Readings) => WorkloadGoal[];
}

/** Puts in open loop: what disturbances are measured by. */
const openLoopRate = 2000;
const generatorTimeoutMs = 3_600_000;
const settleMs = 20_000;

export type LoadArguments = Readonly<Record<string, string | number>>;

/** One server or cluster with the generator. */
export class WorkloadContext<S extends SystemUnderTest = Server> {
  readonly server: S;
  readonly seed: number;
  /** 1, or less for a run that only shows that it works. */
  readonly scale: number;
  readonly #program: string;
  readonly #dir: string;
  readonly #curves: Curve[];

  private constructor(server: S, { program, dir, seed, scale, curves }: WorkloadContextOptions) {
    this.server = server;
    this.#program = program;
    this.#dir = dir;
    this.#curves = curves;
    this.seed = seed;
    this.scale = scale;
  }

  /** Runs one trial on what was started for it, and ends that. */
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

  /** Resident memory of the whole process or processes, in MiB, when collectors have had time to give back what a burst has left. */
  async settledMemory(): Promise<number> {
    await delay(settleMs);
    return this.memory();
  }

  /** The same now. */
  memory(): number {
    return this.server.pids.reduce((sum, pid) => sum + residentMiB(pid).total, 0);
  }

  /** So many at full scale. */
  scaled(count: number): number {
    return Math.max(1, Math.round(count * this.scale));
  }

  /** Keeps a curve for the pictures of this run. */
  addCurve(plot: Curve["plot"], title: string, points: Curve["points"]): void {
    this.#curves.push({ plot, title, serverKind: this.isEtcd ? "etcd" : "ours", points });
  }

  /** Runs the generator to its end and reads the line that it prints. */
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

  /** A usual load of unary calls. */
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

  /** Code that is compiled as it runs is compiled by then. */
  async warmUp(): Promise<void> {
    await this.requests({ measureMs: 1000 });
  }

  /** p99 in ms of puts that come at a fixed rate. Of those that succeed, if any, for an overloaded etcd refuses some. */
  async putsP99(measureMs: number, settings: Partial<LoadSettings> = {}): Promise<number> {
    const { latency, failed } = await this.requests({ connections: 10, rate: openLoopRate, measureMs, ...settings });
    if (failed > 0 && !this.isEtcd) throw new Error(`${this.server.name}: ${failed} puts failed`);
    return latency!.totalCount === 0 ? Number.NaN : percentileMs(latency!, 99);
  }

  /** The same while a disturbance lasts, which begins after the warm-up; and what came of that. */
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
  /** For files of a run. */
  readonly dir: string;
  readonly seed: number;
  readonly scale: number;
  /** Gets what trials draw. */
  readonly curves: Curve[];
}

/** The figures of every trial that disturbs puts. */
export const putResultRows = {
  calmP99: ["baseline put p99, ms", 2],
  putP99: ["put p99 during the workload, ms", 2],
} as const;

/** A disturbance may raise puts' p99 to twice what it is without, or to half of etcd's. */
export function putGoal(ours: Readings, etcd: Readings): WorkloadGoal {
  const allowed = Math.max(2 * ours["calmP99"]!, 0.5 * (etcd["putP99"] ?? 0) || 0);
  return { goal: "put p99 relative to its limit (at most)", value: ours["putP99"]! / allowed, max: 1 };
}

/** Ours as a multiple of etcd's. */
export function ratioToEtcd(name: string, ours: Readings, etcd: Readings): number {
  return ours[name]! / etcd[name]!;
}
