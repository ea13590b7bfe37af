/** Runs many seeds in parallel worker processes and aggregates the results. */
import { fork, type ChildProcess } from "node:child_process";
import { availableParallelism } from "node:os";
import { fileURLToPath } from "node:url";
import type { Coverage } from "./branch-counter.js";
import type { SeedResult, SeedTask } from "./seed-worker.js";

export interface SeedRun {
  readonly firstSeed: number;
  readonly count: number;
  readonly isLong: boolean;
  readonly workers?: number;
  /** Path of the compiled worker. Mutation tests point it into their mutated copy. */
  readonly workerFile?: string;
  /** Whether to stop at the first failure. */
  readonly untilFailure?: boolean;
  /** Whether to count rare branches, which costs about 40% more CPU time. */
  readonly countsBranches?: boolean;
  readonly onResult?: (summary: SeedSummary) => void;
}

interface SeedFailure {
  readonly seed: number;
  readonly kind: string;
  readonly message: string;
}

/** The coverage is filled in at the end, if `countsBranches` is set. */
export interface SeedSummary extends Coverage {
  done: number;
  simulatedMs: number;
  cpuMs: number;
  events: number;
  readonly counts: Record<string, number>;
  /** Number of faults that took effect, by kind. */
  readonly faultCounts: Record<string, number>;
  readonly failures: SeedFailure[];
}

/** The failure kind used when a worker process exits, as opposed to a check failing. */
export const workerExited = "worker exited";

/** Number of seeds sent to a worker at a time. */
const chunkSize = 10;
/** A run has no hot spots, so inlining costs more time for compiling than it saves. */
const execArgv = [...process.execArgv, "--no-turbo-inlining", "--min-semi-space-size=32"];

class SeedRunner {
  readonly #run: SeedRun;
  readonly #summary: SeedSummary = {
    done: 0,
    simulatedMs: 0,
    cpuMs: 0,
    events: 0,
    counts: {},
    faultCounts: {},
    branchCounts: {},
    functionCounts: {},
    failures: [],
  };
  readonly #finished: (summary: SeedSummary) => void;
  readonly #workers = new Set<ChildProcess>();
  #next: number;
  #over = false;
  /** Also runs on exit, because a worker stuck in an endless seed would outlive this process. */
  readonly #killWorkers = (): void => {
    for (const worker of this.#workers) worker.kill();
  };

  constructor(run: SeedRun, finished: (summary: SeedSummary) => void) {
    this.#run = run;
    this.#finished = finished;
    this.#next = run.firstSeed;
    process.on("exit", this.#killWorkers);
    const chunks = Math.ceil(run.count / this.#chunk);
    const workers = Math.min(run.workers ?? availableParallelism(), chunks);
    for (let i = 0; i < workers; i++) this.#startWorker();
  }

  get #chunk(): number {
    return this.#run.isLong ? 1 : chunkSize;
  }

  #startWorker(): void {
    const file = this.#run.workerFile ?? fileURLToPath(new URL("seed-worker.js", import.meta.url));
    const args = this.#run.countsBranches === true ? ["--count-branches"] : [];
    const worker = fork(file, args, { execArgv, stdio: ["ignore", "inherit", "inherit", "ipc"] });
    this.#workers.add(worker);
    let expected: number[] = [];
    let results = 0;
    const sendNextTask = (): void => {
      const end = this.#run.firstSeed + this.#run.count;
      if (this.#over) return;
      if (this.#next >= end) {
        worker.send("finish");
        return;
      }
      const task: SeedTask = {
        firstSeed: this.#next,
        count: Math.min(this.#chunk, end - this.#next),
        isLong: this.#run.isLong,
      };
      expected = Array.from({ length: task.count }, (_, i) => task.firstSeed + i);
      this.#next += task.count;
      worker.send(task);
    };
    worker.on("message", (result: SeedResult | Coverage) => {
      if ("branchCounts" in result) {
        addTo(this.#summary.branchCounts, result.branchCounts);
        addTo(this.#summary.functionCounts, result.functionCounts);
        worker.disconnect();
        return;
      }
      expected.shift();
      results++;
      this.#recordResult(result);
      if (expected.length === 0) sendNextTask();
    });
    worker.on("exit", (code, signal) => {
      this.#workers.delete(worker);
      if (expected.length > 0 && !this.#over) {
        this.#recordWorkerExit(expected, `worker exited with ${code ?? signal}`);
        // If the worker produced no result at all, a replacement would fail in the same way.
        if (results === 0) this.#end();
        else if (this.#next < this.#run.firstSeed + this.#run.count) this.#startWorker();
      }
      if (this.#workers.size > 0) return;
      process.off("exit", this.#killWorkers);
      this.#finished(this.#summary);
    });
    sendNextTask();
  }

  /** Records that a worker died while running the first of `seeds`. */
  #recordWorkerExit(seeds: readonly number[], message: string): void {
    this.#summary.failures.push({ seed: seeds[0]!, kind: workerExited, message });
    this.#summary.done += seeds.length;
  }

  #recordResult({ seed, failure, simulatedMs, cpuMs, events, counts, faultCounts }: SeedResult): void {
    const summary = this.#summary;
    summary.done++;
    summary.simulatedMs += simulatedMs;
    summary.cpuMs += cpuMs;
    summary.events += events;
    addTo(summary.counts, counts);
    addTo(summary.faultCounts, faultCounts);
    if (failure !== null) summary.failures.push({ seed, ...failure });
    this.#run.onResult?.(summary);
    if (failure !== null && this.#run.untilFailure === true) this.#end();
  }

  #end(): void {
    this.#over = true;
    this.#killWorkers();
  }
}

function addTo(sums: Record<string, number>, counts: Readonly<Record<string, number>>): void {
  for (const [name, value] of Object.entries(counts)) sums[name] = (sums[name] ?? 0) + value;
}

/** Runs the seeds and resolves with the summary when all are done. */
export function runSeeds(run: SeedRun): Promise<SeedSummary> {
  return new Promise((resolve) => void new SeedRunner(run, resolve));
}
