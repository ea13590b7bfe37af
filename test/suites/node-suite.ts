/**
 * Runs test files under node:test, one process per file or directory, and reports each outcome to its parent.
 * Usage: `node node-suite.js <concurrency> by-file|by-directory retry|no-retry <stall seconds> <files…>`.
 *
 * With `retry`, a file is run once more, alone and after all other files, if all its failures are retryable and none of
 * its members has failed (see ../support/retries.ts). Every failure of the first attempt is listed.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, relative } from "node:path";
import { run } from "node:test";
import { pathToFileURL } from "node:url";
import { inspect } from "node:util";
import { packageRoot } from "../../src/platform/base/index.js";
import { isRetryable, memberFailedLine, retryPrefix } from "../support/retries.js";
import { endedCpuMs } from "./child-cpu.js";
import { runFilesConcurrently } from "./scheduler.js";
import { StallTimer } from "./stall.js";
import { causeOf, outcomeOf, type Outcome, type RunEvent, type TestEvent } from "./tally.js";

/** A message to the parent process: a test's outcome, or the progress of a file. */
export type NodeSuiteMessage =
  | { readonly outcome: Exclude<Outcome, "uncounted"> }
  | { readonly file: string; readonly isDone: boolean };

function send(message: NodeSuiteMessage): void {
  process.send?.(message);
}

/** Tests that take longer are listed. */
const slowMs = 10_000;

/** Files that use more CPU time are listed. */
const heavyMs = 20_000;

interface TestResult {
  readonly outcome: Exclude<Outcome, "uncounted">;
  readonly name: string;
  readonly file: string | undefined;
  /** The failure message, the reason for a skip, or the duration of a slow test. Otherwise empty. */
  readonly text: string;
  readonly error: unknown;
}

function resultOf(kind: "pass" | "fail", event: TestEvent): TestResult | null {
  const outcome = outcomeOf(kind, event);
  if (outcome === "uncounted") return null;
  const name = event.file === undefined ? event.name : `${event.name} (${event.file.replace(/^.*\/dist\//, "")})`;
  const result = { outcome, name, file: event.file, error: causeOf(event.details.error) };
  if (outcome === "failed") {
    const reason = kind === "pass" ? "the file contains no tests" : inspect(result.error, { depth: 4 });
    return { ...result, text: `${name}\n${reason.replace(/^/gm, "    ")}\n` };
  }
  if (outcome === "skipped")
    return { ...result, text: `  skipped: ${name}${typeof event.skip === "string" ? `: ${event.skip}` : ""}\n` };
  const ms = event.details.duration_ms ?? 0;
  return { ...result, text: ms > slowMs ? `  slow: ${name}: ${(ms / 1000).toFixed(1)} s\n` : "" };
}

function report({ outcome, text }: TestResult): void {
  process.stdout.write(outcome === "failed" ? `✖ ${text}` : text);
  send({ outcome });
}

const [concurrency, grouping, retrying, stallSeconds, ...allFiles] = process.argv.slice(2);

/** CPU time of child processes that has been attributed to a file. */
let countedCpuMs = endedCpuMs();

function reportIfHeavy(file: string): void {
  const fileMs = endedCpuMs() - countedCpuMs;
  countedCpuMs += fileMs;
  if (fileMs > heavyMs) process.stdout.write(`  heavy: ${basename(file)}: ${(fileMs / 1000).toFixed(0)} s of CPU\n`);
}

/** Files in which a member has failed. A timeout there can be the effect of a crash. */
const filesWithFailedMember = new Set<string>();

function handleOutput(text: string, file: string): void {
  if (text.includes(memberFailedLine)) filesWithFailedMember.add(file);
  process.stdout.write(text.replaceAll(memberFailedLine, ""));
}

function handleEvent(event: RunEvent, file: string, onResult: (result: TestResult) => void): void {
  if (event.type === "test:pass" || event.type === "test:fail") {
    // node:test attributes a test that a helper registered to the helper's file.
    const data = /\.test\.m?js$/.test(event.data.file ?? "") ? event.data : { ...event.data, file };
    const result = resultOf(event.type === "test:pass" ? "pass" : "fail", data);
    if (result !== null) onResult(result);
  } else if (event.type === "test:stdout" || event.type === "test:stderr") handleOutput(event.data.message, file);
  else if (event.type === "test:diagnostic" && event.data.file !== undefined)
    process.stdout.write(`  ${event.data.message}\n`);
}

/** Each file has its own `run`: within one, node:test withholds a file's events until the files before it finish. */
async function runFile(file: string, onResult: (result: TestResult) => void): Promise<void> {
  const stalled = new AbortController();
  const timer = new StallTimer(Number(stallSeconds), () => {
    process.stdout.write(`  hung: ${basename(file)} made no progress for ${stallSeconds} s\n`);
    stalled.abort(new Error(`no progress within ${stallSeconds} s`));
  });
  send({ file, isDone: false });
  for await (const event of run({ files: [file], signal: stalled.signal }) as AsyncIterable<RunEvent>) {
    timer.progress();
    send({ file, isDone: false });
    handleEvent(event, file, onResult);
  }
  timer.stop();
  send({ file, isDone: true });
  reportIfHeavy(file);
}

/**
 * A file that mocks timers needs its own process. node:test identifies a mocked timer by its position in a queue, so
 * clearing one that an earlier file left behind would cancel an unrelated timer of the current test.
 */
const mocksTimers = (file: string): boolean => readFileSync(file, "utf8").includes("mock.timers");

/**
 * Writes one wrapper file per directory, which runs that directory's test files in one process. Each test file gets
 * its own `describe`, so that its hooks do not apply to the others. Returns the test files by wrapper.
 */
function joinByDirectory(files: readonly string[], wrapperDirectory: string): Map<string, readonly string[]> {
  const directories = new Map<string, string[]>();
  const joined = new Map<string, readonly string[]>();
  for (const file of files) {
    if (mocksTimers(file)) joined.set(file, [file]);
    else directories.set(dirname(file), [...(directories.get(dirname(file)) ?? []), file]);
  }
  for (const [directory, members] of directories) {
    const path = join(
      wrapperDirectory,
      `${relative(join(packageRoot(), "dist"), directory).replaceAll("/", "-")}.test.mjs`,
    );
    const urls = members.map((file) => JSON.stringify(pathToFileURL(file).href));
    const describes = urls.map((url) => `describe(${url}, async () => void (await import(${url})));\n`);
    writeFileSync(path, `import { describe } from "node:test";\n${describes.join("")}`);
    joined.set(path, members);
  }
  return joined;
}

/** Runs a file, and returns its results. Failures that are to be retried are listed, and all other results reported. */
async function runFirstAttempt(file: string): Promise<{ results: readonly TestResult[]; isRetried: boolean }> {
  const results: TestResult[] = [];
  await runFile(file, (result) => {
    results.push(result);
    if (result.outcome !== "failed") report(result);
  });
  const failures = results.filter(({ outcome }) => outcome === "failed");
  const mayRetry = retrying === "retry" && !filesWithFailedMember.has(file);
  const isRetried = mayRetry && failures.length > 0 && failures.every(({ error }) => isRetryable(error));
  for (const failure of failures) {
    if (isRetried) process.stdout.write(retryPrefix + failure.text);
    else report(failure);
  }
  return { results, isRetried };
}

/** Runs a file again. Tests that passed the first attempt are counted again only if they fail. */
function runSecondAttempt(file: string, first: readonly TestResult[]): Promise<void> {
  const counted = new Set(first.filter(({ outcome }) => outcome !== "failed").map(({ name }) => name));
  return runFile(file, (result) => {
    if (result.outcome === "failed" || !counted.has(result.name)) report(result);
  });
}

async function main(isByDirectory: boolean, files: readonly string[]): Promise<void> {
  const wrapperDirectory = mkdtempSync(join(tmpdir(), "etcd-ts-suite-"));
  const processes = isByDirectory
    ? joinByDirectory(files, wrapperDirectory)
    : new Map(files.map((file) => [file, [file]]));
  const laterRuns: (() => Promise<void>)[] = [];
  await runFilesConcurrently([...processes.keys()], Number(concurrency), async (file) => {
    const { results, isRetried } = await runFirstAttempt(file);
    if (isRetried) laterRuns.push(() => runSecondAttempt(file, results));
    if (results.some(({ outcome }) => outcome === "failed")) return;
    // Only a process of its own shows whether a file without results contains any tests.
    for (const member of processes.get(file)!)
      if (!results.some((result) => result.file === member)) laterRuns.push(() => runFile(member, report));
  });
  for (const laterRun of laterRuns) await laterRun();
  rmSync(wrapperDirectory, { recursive: true });
  process.disconnect?.();
}

if (process.env["BUNDLED_NODE"] === "1") await (await import("../support/bundled-node.js")).useBundledNode();
process.env["REPORT_FAILED_MEMBERS"] = "1";
// Each `run` adds listeners to the process.
process.setMaxListeners(0);
await main(grouping === "by-directory", allFiles);
