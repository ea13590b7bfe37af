/**
 * Runs compiled third-party Go tests against etcd-ts. Some have timeouts that are too short for a slow disk or a busy
 * machine, so tests that exceed one are retried without the others. Any other failure is final.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import type { TestContext } from "node:test";
import { isGoTestRetryable, messagesOfGoTest, retryPrefix } from "../support/retries.js";

const retriesMax = 5;
/** Minimum time between progress reports. The runner stops a test file that is silent for too long. */
const progressMsMin = 120_000;

export interface GoTests {
  /** The test binary and its arguments, possibly preceded by a wrapper command. */
  readonly command: readonly [string, ...string[]];
  /** Pattern of the test names to run. Default: all. */
  readonly only?: string;
  /** Minimum number of passed tests, including subtests. Fewer means that some tests were not found. */
  readonly passedMin: number;
  /** Matches the reasons for which a test may skip itself. By default there are none. */
  readonly skipReasons?: RegExp;
  /** Default: true. */
  readonly isRetried?: boolean;
  readonly cwd: string;
  readonly env?: Readonly<Record<string, string>>;
}

interface Outcome {
  readonly code: number | null;
  readonly passed: readonly string[];
  readonly failed: readonly string[];
  /** Tests that do not apply, such as those that need failpoints. */
  readonly skipped: readonly string[];
  /** Tests that etcd's framework did not run, because an earlier test has left goroutines behind. */
  readonly postponed: readonly string[];
  /** Whether tests have failed, and all of them may be retried. */
  readonly isRetryable: boolean;
  /** Whether all tests passed, but left goroutines in the test binary. */
  readonly hasOnlyLeaked: boolean;
  /** Output of the failed tests, followed by the end of the whole output. */
  readonly report: string;
}

const run = async ({ command, only, skipReasons, cwd, env = {} }: GoTests): Promise<Outcome> => {
  const [program, ...args] = command;
  const names = only === undefined ? [] : [`-test.run=${only}`];
  const child = spawn(program, [...args, "-test.v", ...names], {
    cwd,
    env: { PATH: process.env["PATH"] ?? "", TMPDIR: cwd, HOME: cwd, ...env },
    stdio: ["ignore", "pipe", "pipe"],
  });
  let output = "";
  let reportedAtMs = performance.now();
  const collect = (chunk: Buffer): void => {
    output += chunk.toString();
    const started = /^=== RUN +(\S+)/m.exec(chunk.toString());
    if (started === null || performance.now() - reportedAtMs < progressMsMin) return;
    reportedAtMs = performance.now();
    process.stdout.write(`  running ${started[1]}\n`);
  };
  for (const stream of [child.stdout, child.stderr]) stream.on("data", collect);
  const code = await new Promise<number | null>((resolve, reject) => {
    child.once("error", reject);
    child.once("close", resolve);
  });
  const named = (word: string): string[] =>
    [...output.matchAll(new RegExp(`^\\s*--- ${word}: (\\S+)`, "gm"))].map((match) => match[1]!);
  const failed = named("FAIL");
  // Parallel tests take turns, and a header line precedes each turn's output.
  const parts = output.split(/^(?==== [A-Z]+ )/m);
  const outputOf = (name: string): string =>
    parts.filter((part) => /^=== \w+ +(\S+)/.exec(part)?.[1] === name).join("");
  const innermost = failed.filter((name) => !failed.some((other) => other.startsWith(`${name}/`)));
  // Any other exit code means that the test binary itself has crashed.
  const isRetryable = code === 1 && failed.length > 0 && innermost.map(outputOf).every(isGoTestRetryable);
  const texts = failed.map((name) => messagesOfGoTest(outputOf(name)).slice(0, 4000)).join("");
  const report = `failed: ${failed.join(", ")}\n${texts}\n${output.slice(-2000)}`;
  const hasOnlyLeaked = /^PASS$/m.test(output) && output.includes("goroutines running after all test(s)");
  const postponed = named("SKIP").filter((name) => outputOf(name).includes("Found leaked goroutined BEFORE test"));
  const skipped = named("SKIP").filter((name) => !postponed.includes(name));
  for (const name of skipped) {
    const messages = messagesOfGoTest(outputOf(name));
    assert.ok(skipReasons?.test(messages) === true, `${name} skipped itself\n${messages.slice(-2000)}`);
  }
  return { code, passed: named("PASS"), failed, skipped, postponed, isRetryable, hasOnlyLeaked, report };
};

const topLevel = (names: readonly string[]): string[] => [...new Set(names.map((name) => name.split("/")[0]!))];

/** Runs `tests` until each has passed or does not apply, and returns the outcomes of all runs. */
async function runToCompletion(t: Pick<TestContext, "diagnostic">, tests: GoTests, retries = 0): Promise<Outcome[]> {
  const outcome = await run(tests);
  const { failed, postponed, report } = outcome;
  const mayRetry = tests.isRetried !== false && retries < retriesMax;
  // Some tests do not wait for the server that they stop, which etcd's leak check reports if they run last.
  const hasPassed = outcome.code === 0 || (retries > 0 && outcome.hasOnlyLeaked);
  assert.ok(hasPassed || (mayRetry && outcome.isRetryable), `exited with ${outcome.code}\n${report}`);
  assert.ok(postponed.length === 0 || mayRetry, `not run: ${postponed.join(", ")}`);
  for (const name of topLevel(failed)) process.stdout.write(`${retryPrefix}${name}\n`);
  if (!hasPassed) t.diagnostic(report);
  const outcomes = [outcome];
  for (const names of [topLevel(failed), topLevel(postponed).filter((name) => !failed.includes(name))]) {
    if (names.length > 0)
      outcomes.push(...(await runToCompletion(t, { ...tests, only: `^(${names.join("|")})$` }, retries + 1)));
  }
  return outcomes;
}

export const goTestsPass = async (t: Pick<TestContext, "diagnostic">, tests: GoTests): Promise<void> => {
  const outcomes = await runToCompletion(t, tests);
  const passed = new Set(outcomes.flatMap((each) => each.passed));
  const skipped = new Set(outcomes.flatMap((each) => each.skipped));
  // Without retries, the names show which faults the run has chosen.
  if (tests.isRetried === false) for (const name of passed) t.diagnostic(name);
  t.diagnostic(`${passed.size} tests passed`);
  if (skipped.size > 0) t.diagnostic(`not applicable: ${[...skipped].join(", ")}`);
  assert.ok(passed.size >= tests.passedMin, `only ${passed.size} tests passed\n${outcomes.at(-1)!.report}`);
};
