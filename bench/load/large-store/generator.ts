/** Runs the steps of the Go load generator (bench/load/clientv3/large_store.go). */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { goProgram, packageRoot } from "../../../test/support/index.js";
import { runForOutput } from "../programs.js";

type Flags = Readonly<Record<string, string | number | boolean>>;

/** The outcome of one update. A failed update has a latency of at least the timeout. */
export interface Sample {
  /** Unix time at which the update was due. */
  readonly dueMs: number;
  readonly latencyMs: number;
  readonly hasFailed: boolean;
}

export interface Updates {
  readonly samples: readonly Sample[];
  /** Number of events that the watch received. */
  readonly events: number;
  /** Number of events without a previous value, which happens if the watch falls behind a compaction. */
  readonly withoutPrevious: number;
  readonly isWatchCanceled: boolean;
  readonly firstError: string;
}

const updateTimeout = "10s";
const sampleBytes = 24;
/** Time after which an updater is killed, in case it waits for a server that never responds. */
const updaterMsMax = 3_600_000;

const argumentsOf = (flags: Flags): string[] => Object.entries(flags).map(([name, value]) => `--${name}=${value}`);

export class Generator {
  readonly #program: string;

  private constructor(program: string) {
    this.#program = program;
  }

  static async build(): Promise<Generator> {
    const program = await goProgram("clientv3-puts", join(packageRoot, "bench", "load", "clientv3"));
    if (program === null) throw new Error("Go is missing");
    return new Generator(program);
  }

  /** Runs a step to completion and returns its output. */
  run(step: "fill" | "list" | "snapshot", flags: Flags, msMax: number): Promise<string> {
    // These clients would run on other machines, so they must not take the CPU from the measured requests.
    const priority = step === "fill" ? [] : ["nice", "-n", "10"];
    const [program, ...args] = [...priority, this.#program, ...argumentsOf({ step, ...flags })];
    return runForOutput(program!, args, msMax);
  }

  /** Sends updates while `during` runs, which receives the generator's process ID. `dir` holds a temporary file. */
  async updateWhile<Result>(
    flags: Flags,
    dir: string,
    during: (pid: number) => Promise<Result>,
  ): Promise<[Updates, Result]> {
    const path = join(dir, "samples");
    const args = argumentsOf({ step: "update", timeout: updateTimeout, samples: path, ...flags });
    const running = promisify(execFile)(this.#program, args, { timeout: updaterMsMax });
    const { child } = running;
    try {
      await Promise.race([once(child.stdout!, "data"), running]);
      const result = await during(child.pid!).catch(async (error: unknown) => {
        // If the generator has exited, its own error is the cause.
        if (child.exitCode !== null) await running;
        throw error;
      });
      child.stdin!.end();
      const summary = JSON.parse((await running).stdout.trim().split("\n").at(-1)!) as Omit<Updates, "samples">;
      return [{ ...summary, samples: readSamples(path) }, result];
    } finally {
      child.kill("SIGKILL");
      rmSync(path, { force: true });
    }
  }
}

function readSamples(path: string): Sample[] {
  const bytes = readFileSync(path);
  return Array.from({ length: bytes.length / sampleBytes }, (_, i) => ({
    dueMs: bytes.readDoubleLE(i * sampleBytes),
    latencyMs: bytes.readDoubleLE(i * sampleBytes + 8),
    hasFailed: bytes.readDoubleLE(i * sampleBytes + 16) === 1,
  }));
}
