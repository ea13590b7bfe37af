/**
 * Runs test files under node:test, one process per file or directory, and reports each outcome to its parent.
 * Usage: `node node-suite.js <concurrency> by-file|by-directory <stall seconds> <files…>`.
 *
 * A file with failures is retried once, alone, after all other files, because real processes can miss deadlines on a
 * busy machine. Every failure of the first attempt is listed.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, relative } from "node:path";
import { run } from "node:test";
import { pathToFileURL } from "node:url";
import { inspect } from "node:util";
import { packageRoot } from "../../src/platform/base/index.js";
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
  /** The failure message, or the duration of a slow test. Otherwise empty. */
  readonly text: string;
}

function resultOf(kind: "pass" | "fail", event: TestEvent): TestResult | null {
  const outcome = outcomeOf(kind, event);
  if (outcome === "uncounted") return null;
  const name = event.file === undefined ? event.name : `${event.name} (${event.file.replace(/^.*\/dist\//, "")})`;
  const result = { outcome, name, file: event.file };
  if (outcome === "failed") {
    const reason = kind === "pass" ? "the file contains no tests" : inspect(causeOf(event.details.error), { depth: 4 });
    return { ...result, text: `${name}\n${reason.replace(/^/gm, "    ")}\n` };
  }
  const ms = event.details.duration_ms ?? 0;
  return { ...result, text: ms > slowMs ? `  slow: ${name}: ${(ms / 1000).toFixed(1)} s\n` : "" };
}

function report({ outcome, text }: TestResult): void {
  process.stdout.write(outcome === "failed" ? `✖ ${text}` : text);
  send({ outcome });
}

const [concurrency, grouping, stallSeconds, ...allFiles] = process.argv.slice(2);

/** CPU time of child processes that has been attributed to a file. */
let countedCpuMs = endedCpuMs();

function reportIfHeavy(file: string): void {
  const fileMs = endedCpuMs() - countedCpuMs;
  countedCpuMs += fileMs;
  if (fileMs > heavyMs) process.stdout.write(`  heavy: ${basename(file)}: ${(fileMs / 1000).toFixed(0)} s of CPU\n`);
}

function handleEvent(event: RunEvent, file: string, onResult: (result: TestResult) => void): void {
  if (event.type === "test:pass" || event.type === "test:fail") {
    // node:test attributes a test that a helper registered to the helper's file.
    const data = /\.test\.m?js$/.test(event.data.file ?? "") ? event.data : { ...event.data, file };
    const result = resultOf(event.type === "test:pass" ? "pass" : "fail", data);
    if (result !== null) onResult(result);
  } else if (event.type === "test:stdout" || event.type === "test:stderr") process.stdout.write(event.data.message);
  else if (event.type === "test:diagnostic" && event.data.file !== undefined)
    process.stdout.write(`  ${event.data.message}\n`);
}

/** Each file has its own `run`: within one, node:test withholds a file's events until the files before it finish. */
async function runFile(file: string, onResult: (result: TestResult) => void): Promise<void> {
  const stalled = new AbortController();
  const timer = new StallTimer(Number(stallSeconds), () => {
    process.stdout.write(`  hung: ${basename(file)} made no progress for ${stallSeconds} s\n`);
    stalled.abort();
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
 * Writes one wrapper file per directory, which runs that directory's test files in one process. Each test file gets
 * its own `describe`, so that its hooks do not apply to the others. Returns the test files by wrapper.
 */
function joinByDirectory(files: readonly string[], wrapperDirectory: string): Map<string, readonly string[]> {
  const directories = new Map<string, string[]>();
  for (const file of files) directories.set(dirname(file), [...(directories.get(dirname(file)) ?? []), file]);
  const joined = new Map<string, readonly string[]>();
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

async function main(isByDirectory: boolean, files: readonly string[]): Promise<void> {
  const wrapperDirectory = mkdtempSync(join(tmpdir(), "etcd-ts-suite-"));
  const processes = isByDirectory
    ? joinByDirectory(files, wrapperDirectory)
    : new Map(files.map((file) => [file, [file]]));
  const counted = new Set<string>();
  const retries = new Map<string, string[]>();
  const onFirstResult = (result: TestResult): void => {
    const { outcome, name, file, text } = result;
    if (file !== undefined) counted.add(file);
    if (outcome !== "failed" || file === undefined) return report(result);
    process.stdout.write(`once more: ${text}`);
    // If a shared process exited early or failed to load a file, its other results are unreliable. Retry all its files.
    for (const member of processes.get(file) ?? [file]) retries.set(member, [...(retries.get(member) ?? []), name]);
  };
  await runFilesConcurrently([...processes.keys()], Number(concurrency), (file) => runFile(file, onFirstResult));
  rmSync(wrapperDirectory, { recursive: true });
  for (const file of files) {
    const [failed, isNew] = [retries.get(file), !counted.has(file)];
    if (failed === undefined && !isNew) continue;
    await runFile(file, (result) => {
      if (isNew || result.outcome === "failed" || failed?.includes(result.name) === true) report(result);
    });
  }
  process.disconnect?.();
}

if (process.env["BUNDLED_NODE"] === "1") await (await import("../support/bundled-node.js")).useBundledNode();
// Each `run` adds listeners to the process.
process.setMaxListeners(0);
await main(grouping === "by-directory", allFiles);
