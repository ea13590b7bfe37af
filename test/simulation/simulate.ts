/**
 * `npm run simulate`: runs many seeds in parallel, or replays one. See `usage` below. A failing seed is shrunk to a
 * short history, and its scenario and an SVG of its trace are written to .build/simulation/.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { packageRoot } from "../../src/platform/base/index.js";
import { generateScenario, longRun, shortRun } from "./generate-scenario.js";
import { unreachedModules } from "./module-reach.js";
import { seedsToReachAll, unreachedBranches } from "./rare-branches.js";
import { renderSvg } from "./render-svg.js";
import { runHosts, runScenario } from "./run-scenario.js";
import type { Scenario } from "./scenario.js";
import { runSeeds, type SeedSummary } from "./seed-runner.js";
import { shrink } from "./shrink.js";

const outDir = join(packageRoot(), ".build", "simulation");
const runsToShrink = 400;
const seedMax = 2 ** 32 - 1;

const usage = `usage: npm run simulate -- [options]

Runs whole clusters on a simulated network, disk and clock, and checks their correctness.

  (no options)       run 1,000 short seeds, starting at a random one
  --seeds N          number of seeds to run
  --first SEED       first seed
  --long             simulate an hour per seed instead of a few seconds
  --workers N        number of worker processes (default: one per core)
  --scenario FILE    replay a saved scenario
  --no-shrink        save failing scenarios without shrinking them
  --no-coverage      run faster, without checking which branches and modules are reached
  --help             show this help

SEED=81247 npm run simulate replays that one seed exactly (add --long for its long run).
A failing scenario is shrunk and saved with its trace as .build/simulation/seed-N.json and .svg.`;

const print = (line: string): void => void process.stdout.write(`${line}\n`);

function commit(): string {
  try {
    const git = (...args: string[]): string =>
      execFileSync("git", args, { cwd: packageRoot(), encoding: "utf8", stdio: ["ignore", "pipe", "ignore"] }).trim();
    const changed = git("status", "--porcelain", "src", "test/simulation") !== "";
    return `${git("rev-parse", "--short", "HEAD")}${changed ? " with changes" : ""}`;
  } catch {
    return "unknown";
  }
}

function summaryLines(summary: SeedSummary): string[] {
  const { done, simulatedMs, cpuMs, events, counts, faultCounts, branchCounts, failures } = summary;
  const hours = (simulatedMs / 3_600_000).toFixed(2);
  const perSeed = (cpuMs / Math.max(1, done)).toFixed(0);
  const counted = (each: Readonly<Record<string, number>>): string =>
    Object.entries(each)
      .map(([name, value]) => `${value} ${name}`)
      .join(", ");
  return [
    `${done} seeds, ${hours} simulated hours, ${perSeed} ms CPU per seed, ${events} events`,
    counted(counts),
    `faults: ${counted(faultCounts)}`,
    ...(Object.keys(branchCounts).length > 0 ? ["rare branches:"] : []),
    ...Object.entries(branchCounts).map(([name, count]) => `${String(count).padStart(10)}  ${name}`),
    failures.length === 0 ? "all passed" : `FAILED: ${failures.map(({ seed }) => seed).join(", ")}`,
  ];
}

/** Returns a callback that prints progress periodically and each failure immediately. */
function progress(total: number): (summary: SeedSummary) => void {
  const isTty = process.stdout.isTTY;
  let printed = Date.now();
  let failuresPrinted = 0;
  return ({ done, simulatedMs, failures }) => {
    for (; failuresPrinted < failures.length; failuresPrinted++) {
      const { seed, message } = failures[failuresPrinted]!;
      print(`${isTty ? "\r" : ""}FAILED seed ${seed}: ${message.split("\n")[0]}`);
    }
    const now = Date.now();
    if (now - printed < (isTty ? 200 : 10_000) && done < total) return;
    printed = now;
    const line = `${done}/${total} seeds, ${(simulatedMs / 3_600_000).toFixed(2)} simulated hours, ${failures.length} failed`;
    if (isTty) process.stdout.write(`\r${line}${done === total ? "\n" : ""}`);
    else print(line);
  };
}

/** Saves a failing scenario and an SVG of its trace. */
async function saveFailure(scenario: Scenario, name: string): Promise<void> {
  mkdirSync(outDir, { recursive: true });
  const { trace } = await runScenario(scenario, true);
  const path = join(outDir, name);
  writeFileSync(`${path}.json`, `${JSON.stringify(scenario, null, 2)}\n`);
  writeFileSync(`${path}.svg`, renderSvg(scenario, trace!));
  print(`saved ${path}.json and ${path}.svg`);
}

function sizeOf({ members, durationMs, ...lists }: Scenario): string {
  const counted = (["faults", "operations", "leases", "watches", "compactions"] as const).flatMap((name) => {
    const count = lists[name]?.length ?? 0;
    return count === 0 ? [] : [`${count} ${name}`];
  });
  return [`${members} members`, ...counted, `${durationMs} ms`].join(", ");
}

/** Runs one scenario, and shrinks and saves it if it fails. Returns whether it passed. */
async function runOne(scenario: Scenario, mayShrink: boolean): Promise<boolean> {
  const { failure, simulatedMs, events, counts } = await runScenario(scenario);
  print(`${(simulatedMs / 1000).toFixed(1)} simulated seconds, ${events} events, ${JSON.stringify(counts)}`);
  if (failure === null) {
    print(`seed ${scenario.seed} passed`);
    return true;
  }
  print(`FAILED seed ${scenario.seed}: ${failure.message}`);
  if (mayShrink) {
    print("shrinking");
    const small = await shrink(
      scenario,
      async (candidate) => (await runScenario(candidate)).failure?.kind === failure.kind,
      {
        runsMax: runsToShrink,
        progress: (smaller, runs) => print(`  ${runs}: ${sizeOf(smaller)}`),
      },
    );
    await saveFailure(small, `seed-${scenario.seed}`);
  } else await saveFailure(scenario, `seed-${scenario.seed}`);
  return false;
}

/** Runs both simulations of a seed. If that of the hosts fails, prints what has happened. Returns whether both passed. */
async function runSeed(seed: number, isLong: boolean, mayShrink: boolean): Promise<boolean> {
  if (!(await runOne(generateScenario(seed, isLong ? longRun : shortRun), mayShrink))) return false;
  const { failure, events } = await runHosts(seed);
  if (failure !== null) print([...events, `FAILED seed ${seed} on hosts: ${failure.message}`].join("\n"));
  return failure === null;
}

interface Options {
  readonly count: number;
  readonly first: number | null;
  readonly isLong: boolean;
  readonly workers: number | null;
  readonly scenario: string | null;
  readonly mayShrink: boolean;
  readonly countsBranches: boolean;
  /** The single seed to run, or null to run many. */
  readonly seed: number | null;
}

/** Invalid command-line usage. Reported without a stack trace. */
class UsageError extends Error {}

function parseInteger(name: string, text: string, lo: number, hi: number): number {
  const value = Number(text);
  if (text.trim() === "" || !Number.isInteger(value) || value < lo || value > hi)
    throw new UsageError(`${name} must be an integer from ${lo} to ${hi}, not "${text}"`);
  return value;
}

function optionsOf(args: readonly string[], env: NodeJS.ProcessEnv): Options | null {
  const { values } = parseOptions(args);
  if (values.help) return null;
  const isMissing = (text: string | undefined): text is undefined => text === undefined;
  const seed = env["SEED"];
  return {
    count: parseInteger("--seeds", values.seeds, 1, 1e9),
    first: isMissing(values.first) ? null : parseInteger("--first", values.first, 0, seedMax),
    isLong: values.long,
    workers: isMissing(values.workers) ? null : parseInteger("--workers", values.workers, 1, 1024),
    scenario: values.scenario ?? null,
    mayShrink: !values["no-shrink"],
    countsBranches: !values["no-coverage"],
    seed: isMissing(seed) ? null : parseInteger("SEED", seed, 0, seedMax),
  };
}

function parseOptions(args: readonly string[]) {
  try {
    return parseArgs({
      args: [...args],
      options: {
        help: { type: "boolean", short: "h", default: false },
        seeds: { type: "string", default: "1000" },
        first: { type: "string" },
        long: { type: "boolean", default: false },
        workers: { type: "string" },
        scenario: { type: "string" },
        "no-coverage": { type: "boolean", default: false },
        "no-shrink": { type: "boolean", default: false },
      },
    });
  } catch (error) {
    throw new UsageError(error instanceof Error ? error.message : String(error));
  }
}

function readScenario(path: string): Scenario {
  try {
    const scenario = JSON.parse(readFileSync(path, "utf8")) as Partial<Scenario>;
    for (const field of ["seed", "members", "durationMs", "faults", "operations", "weather", "limits"] as const) {
      if (scenario[field] === undefined) throw new Error(`missing field "${field}"`);
    }
    // The required fields are present. The run itself reports any other problem.
    return scenario as Scenario;
  } catch (error) {
    throw new UsageError(`cannot use the scenario ${path}: ${error instanceof Error ? error.message : String(error)}`);
  }
}

async function runMany({ count, first, isLong, workers, mayShrink, countsBranches }: Options): Promise<boolean> {
  const firstSeed = first ?? Math.floor(Math.random() * 2 ** 31);
  print(`seeds ${firstSeed} to ${firstSeed + count - 1}, commit ${commit()}`);
  const summary = await runSeeds({
    firstSeed,
    count,
    isLong,
    countsBranches,
    ...(workers === null ? {} : { workers }),
    onResult: progress(count),
  });
  for (const line of summaryLines(summary)) print(line);
  const unreached =
    countsBranches && count >= seedsToReachAll[isLong ? "long" : "short"]
      ? [...unreachedBranches(summary.branchCounts), ...unreachedModules(summary.functionCounts)]
      : [];
  for (const name of unreached) print(`FAILED: never reached: ${name}`);
  // Rerun the first failure of each kind.
  const kinds = new Map(summary.failures.toReversed().map((failure) => [failure.kind, failure]));
  for (const { seed } of kinds.values()) await runSeed(seed, isLong, mayShrink && !isLong);
  return summary.failures.length === 0 && unreached.length === 0;
}

async function main(): Promise<boolean> {
  const options = optionsOf(process.argv.slice(2), process.env);
  if (options === null) {
    print(usage);
    return true;
  }
  const { scenario, seed, isLong, mayShrink } = options;
  if (scenario !== null) {
    const read = readScenario(scenario);
    print(`scenario ${scenario}, seed ${read.seed}, commit ${commit()}`);
    return runOne(read, mayShrink);
  }
  if (seed === null) return runMany(options);
  print(`seed ${seed}, commit ${commit()}`);
  return runSeed(seed, isLong, mayShrink);
}

try {
  process.exitCode = (await main()) ? 0 : 1;
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  process.stderr.write(`simulate: ${error.message}\n\n${usage}\n`);
  process.exitCode = 2;
}
