/**
 * Runs the suites listed in suites.ts, one per CPU at a time, and prints a summary. A suite's output
 * is printed as one block when it finishes, or immediately if it is the only suite.
 *
 *   npm test                        the basic tier
 *   npm run test:extended           the extended tier
 *   npm run check                   the quick suites of the basic tier
 *   npm test -- unit tidy           the named suites, both tiers
 *   npm test -- --basic e2e         the basic tier of the named suites
 *
 * Individual test files are run by run-files.ts instead.
 *
 * The last line is `N passed, N failed, N skipped`. The exit status is 0 only if a test passed, none failed, no suite
 * hung and every test file belongs to a suite.
 */
import { availableParallelism } from "node:os";
import { givenSeed } from "../../src/platform/base/seed.test-support.js";
import { killRunning, runSuite, type SuiteResult } from "./run-suite.js";
import { runConcurrently } from "./scheduler.js";
import { allSuites, suitesOfTier, testFiles, type Suite } from "./suites.js";

/** Returns the compiled test files that belong to no suite. */
export function unassignedFiles(suites: readonly Suite[], files: readonly string[]): string[] {
  const known = new Set(suites.flatMap((suite) => (suite.kind === "node" ? suite.files : [])));
  return files.filter((file) => !known.has(file));
}

const flags = ["--basic", "--extended", "--quick"];

/** Returns the suites that the arguments select, or undefined if an argument is unknown. */
export function chosenSuites(suites: readonly Suite[], args: readonly string[]): readonly Suite[] | undefined {
  const names = args.filter((arg) => !flags.includes(arg));
  if (names.some((name) => !suites.some((suite) => suite.name === name))) return undefined;
  const isChosen = (suite: Suite): boolean =>
    names.length > 0 ? names.includes(suite.name) : suite.quick || !args.includes("--quick");
  const chosen = suites.filter(isChosen);
  if (args.includes("--extended")) return suitesOfTier(chosen, "extended");
  return names.length === 0 || args.includes("--basic") ? suitesOfTier(chosen, "basic") : chosen;
}

/** Returns a suite's line of the summary. */
export function resultLine({ name, counts, retries, seconds, cpuSeconds, problem }: SuiteResult): string {
  const { passed, failed, skipped } = counts;
  const tail = problem === undefined ? "" : `: ${problem}`;
  const mark = failed === 0 ? "ok  " : "FAIL";
  return `${mark} ${name.padEnd(18)} ${passed} passed, ${failed} failed, ${skipped} skipped, ${retries} retried, ${seconds.toFixed(1)} s, CPU ${cpuSeconds.toFixed(1)} s${tail}`;
}

/** Returns the last line of the output, which tools parse. */
export function closingLine(results: readonly SuiteResult[]): string {
  const sum = (count: (result: SuiteResult) => number): number =>
    results.reduce((total, result) => total + count(result), 0);
  return `${sum((r) => r.counts.passed)} passed, ${sum((r) => r.counts.failed)} failed, ${sum((r) => r.counts.skipped)} skipped`;
}

/** Output of the running suites, by name. */
const blocks = new Map<string, string[]>();

function printBlock(name: string): void {
  process.stdout.write(`\n== ${name}\n${blocks.get(name)!.join("")}`);
  blocks.delete(name);
}

/** Makes an interruption kill the running suites and exit. */
export function stopOnSignals(): void {
  for (const [signal, code] of [
    ["SIGINT", 130],
    ["SIGTERM", 143],
    ["SIGHUP", 129],
  ] as const) {
    process.once(signal, () => {
      killRunning();
      for (const name of blocks.keys()) printBlock(name);
      process.exit(code);
    });
  }
}

/** The first lines of each failure. They are repeated at the end, because CI may keep only the tail of the output. */
const failures: string[] = [];
const failure = /^(✖|once more:) .*\n( {4}.*\n){0,8}/gm;

async function runInBlock(suite: Suite): Promise<SuiteResult> {
  const texts: string[] = [];
  blocks.set(suite.name, texts);
  process.stdout.write(`.. ${suite.name} started\n`);
  const result = await runSuite(suite, (text) => void texts.push(text));
  failures.push(...(texts.join("").match(failure) ?? []));
  printBlock(suite.name);
  process.stdout.write(`${resultLine(result)}\n`);
  return result;
}

async function runAll(suites: readonly Suite[]): Promise<SuiteResult[]> {
  if (suites.length === 1) return [await runSuite(suites[0]!, (text) => void process.stdout.write(text))];
  return runConcurrently(suites, availableParallelism(), runInBlock);
}

/** Runs the suites that the arguments select and returns the exit status. */
export async function main(args: readonly string[]): Promise<number> {
  stopOnSignals();
  // Resolves SEED=new, so that all suites, including those in Rust, receive the same number.
  givenSeed();
  const suites = allSuites();
  const chosen = chosenSuites(suites, args);
  if (chosen === undefined) {
    process.stdout.write(`suites: ${suites.map((suite) => suite.name).join(", ")}\n0 passed, 1 failed, 0 skipped\n`);
    return 1;
  }
  const results = await runAll(chosen);
  const unassigned = unassignedFiles(suites, testFiles("."));
  for (const file of unassigned) process.stdout.write(`no suite in test/suites/suites.ts runs ${file}\n`);
  if (unassigned.length > 0) {
    const counts = { passed: 0, failed: unassigned.length, skipped: 0 };
    results.push({ name: "unassigned files", counts, retries: 0, seconds: 0, cpuSeconds: 0, problem: undefined });
  }
  process.stdout.write(`\n${failures.join("")}\n${results.map(resultLine).join("\n")}\n\n${closingLine(results)}\n`);
  const isSuccess =
    results.every(({ counts }) => counts.failed === 0) && results.some(({ counts }) => counts.passed > 0);
  return isSuccess ? 0 : 1;
}
