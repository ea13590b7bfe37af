/** Worker process for seed-runner.ts. It runs the seeds that it receives one at a time and reports each result. */
import { startCountingBranches, type Coverage } from "./branch-counter.js";

const takeCoverage = process.argv.includes("--count-branches") ? await startCountingBranches() : null;
const { generateScenario, longRun, shortRun } = await import("./generate-scenario.js");
const { runHosts, runScenario } = await import("./run-scenario.js");

/** Message from the runner to a worker. "finish" instead means that no seeds are left. */
export interface SeedTask {
  readonly firstSeed: number;
  readonly count: number;
  readonly isLong: boolean;
}

/** Message from a worker to the runner, one per seed. */
export interface SeedResult {
  readonly seed: number;
  /** Null if the seed passed. */
  readonly failure: { readonly kind: string; readonly message: string } | null;
  readonly simulatedMs: number;
  readonly cpuMs: number;
  readonly events: number;
  readonly counts: Readonly<Record<string, number>>;
  /** Number of faults that took effect, by kind. */
  readonly faultCounts: Readonly<Record<string, number>>;
}

async function runSeed(seed: number, isLong: boolean): Promise<SeedResult> {
  const cpuBefore = process.cpuUsage();
  const outcome = await runScenario(generateScenario(seed, isLong ? longRun : shortRun));
  const { simulatedMs, events, counts, faultCounts } = outcome;
  const failure = outcome.failure ?? (await runHosts(seed)).failure;
  const { user, system } = process.cpuUsage(cpuBefore);
  const reported = failure === null ? null : { kind: failure.kind, message: failure.message };
  return { seed, failure: reported, simulatedMs, cpuMs: (user + system) / 1000, events, counts, faultCounts };
}

async function runTask({ firstSeed, count, isLong }: SeedTask): Promise<void> {
  for (let seed = firstSeed; seed < firstSeed + count; seed++) process.send!(await runSeed(seed, isLong));
}

async function finish(): Promise<void> {
  process.send!((await takeCoverage?.()) ?? ({ branchCounts: {}, functionCounts: {} } satisfies Coverage));
}

process.on("message", (task: SeedTask | "finish") => void (task === "finish" ? finish() : runTask(task)));
