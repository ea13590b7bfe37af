/**
 * Runs test files under node:test, one process per file or directory, and reports each outcome to its parent.
 * Usage: `node node-suite.js <concurrency> by-file|by-directory <stall seconds> <files…>`.
 *
 * A file with failures runs once more, alone, after all others, because real processes can be late on a busy machine.
 * Tests that pass only then are listed.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, relative } from "node:path";
import { run } from "node:test";
import { pathToFileURL } from "node:url";
import { inspect } from "node:util";
import { packageRoot } from "../../src/platform/base/index.js";
import { endedCpuMs } from "./ended-cpu.js";
import { StallTimer } from "./stall.js";
import { outcomeOf, type Outcome, type TestEvent } from "./tally.js";

/** What this process tells its parent: a test's outcome, and which files run. */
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

/** The assertion or error itself, not node:test's wrapping of it. */
function causeOf(error: unknown): unknown {
  return error instanceof Error && error.cause !== undefined ? error.cause : error;
}

/** What became of a test. */
interface End {
  readonly outcome: Exclude<Outcome, "uncounted">;
  readonly name: string;
  readonly file: string | undefined;
  /** Why it failed, or how long it took if that was long. */
  readonly text: string;
}

function endOf(kind: "pass" | "fail", event: TestEvent & { details: { duration_ms?: number } }): End | null {
  const outcome = outcomeOf(kind, event);
  if (outcome === "uncounted") return null;
  const name = event.file === undefined ? event.name : `${event.name} (${event.file.replace(/^.*\/dist\//, "")})`;
  const end = { outcome, name, file: event.file };
  if (outcome === "failed") {
    const why = kind === "pass" ? "the file holds no test" : inspect(causeOf(event.details.error), { depth: 4 });
    return { ...end, text: `${name}\n${why.replace(/^/gm, "    ")}\n` };
  }
  const ms = event.details.duration_ms ?? 0;
  return { ...end, text: ms > slowMs ? `  slow: ${name}: ${(ms / 1000).toFixed(1)} s\n` : "" };
}

function report({ outcome, text }: End): void {
  process.stdout.write(outcome === "failed" ? `✖ ${text}` : text);
  send({ outcome });
}

/** The events of node:test that are of interest here; its own types leave them `any`. */
type RunEvent =
  | { readonly type: "test:pass" | "test:fail"; readonly data: TestEvent & { details: { duration_ms?: number } } }
  | { readonly type: "test:stdout" | "test:stderr"; readonly data: { readonly message: string } }
  | { readonly type: "test:diagnostic"; readonly data: { readonly message: string; readonly file?: string } };

const [concurrency, grouping, stallSeconds, ...allFiles] = process.argv.slice(2);

/** CPU time of child processes that has been attributed to a file. */
let countedCpuMs = endedCpuMs();

function reportIfHeavy(file: string): void {
  const fileMs = endedCpuMs() - countedCpuMs;
  countedCpuMs += fileMs;
  if (fileMs > heavyMs) process.stdout.write(`  heavy: ${basename(file)}: ${(fileMs / 1000).toFixed(0)} s of CPU\n`);
}

function handleEvent(event: RunEvent, file: string, ended: (end: End) => void): void {
  if (event.type === "test:pass" || event.type === "test:fail") {
    // node:test attributes a test that a helper registered to the helper's file.
    const data = /\.test\.m?js$/.test(event.data.file ?? "") ? event.data : { ...event.data, file };
    const end = endOf(event.type === "test:pass" ? "pass" : "fail", data);
    if (end !== null) ended(end);
  } else if (event.type === "test:stdout" || event.type === "test:stderr") process.stdout.write(event.data.message);
  else if (event.type === "test:diagnostic" && event.data.file !== undefined)
    process.stdout.write(`  ${event.data.message}\n`);
}

/** Each file has its own `run`: within one, node:test withholds a file's events until the files before it finish. */
async function runFile(file: string, ended: (end: End) => void): Promise<void> {
  const stalled = new AbortController();
  const timer = new StallTimer(Number(stallSeconds), () => {
    process.stdout.write(`  hung: ${basename(file)} made no progress for ${stallSeconds} s\n`);
    stalled.abort();
  });
  send({ file, isDone: false });
  for await (const event of run({ files: [file], signal: stalled.signal }) as AsyncIterable<RunEvent>) {
    timer.progress();
    send({ file, isDone: false });
    handleEvent(event, file, ended);
  }
  timer.stop();
  send({ file, isDone: true });
  reportIfHeavy(file);
}

async function runFiles(files: readonly string[], ended: (end: End) => void): Promise<void> {
  const queue = files.values();
  const worker = async (): Promise<void> => {
    for (const file of queue) await runFile(file, ended);
  };
  await Promise.all(Array.from({ length: Number(concurrency) }, worker));
}

/** Writes a file for each directory of `files`, which runs these in one process; each keeps the hooks that it sets. */
function joinByDirectory(files: readonly string[], into: string): Map<string, readonly string[]> {
  const directories = new Map<string, string[]>();
  for (const file of files) directories.set(dirname(file), [...(directories.get(dirname(file)) ?? []), file]);
  const joined = new Map<string, readonly string[]>();
  for (const [directory, own] of directories) {
    const path = join(into, `${relative(join(packageRoot(), "dist"), directory).replaceAll("/", "-")}.test.mjs`);
    const texts = own.map((file) => JSON.stringify(pathToFileURL(file).href));
    const describes = texts.map((url) => `describe(${url}, async () => void (await import(${url})));\n`);
    writeFileSync(path, `import { describe } from "node:test";\n${describes.join("")}`);
    joined.set(path, own);
  }
  return joined;
}

async function main(isByDirectory: boolean, files: readonly string[]): Promise<void> {
  const into = mkdtempSync(join(tmpdir(), "etcd-ts-suite-"));
  const processes = isByDirectory ? joinByDirectory(files, into) : new Map(files.map((file) => [file, [file]]));
  const counted = new Set<string>();
  const late = new Map<string, string[]>();
  await runFiles([...processes.keys()], (end) => {
    const { outcome, name, file, text } = end;
    if (file !== undefined) counted.add(file);
    if (outcome !== "failed" || file === undefined) return report(end);
    process.stdout.write(`once more: ${text}`);
    // A process that ended early, or could not load a file, says little of the others.
    for (const own of processes.get(file) ?? [file]) late.set(own, [...(late.get(own) ?? []), name]);
  });
  rmSync(into, { recursive: true });
  for (const file of files) {
    const [failed, isNew] = [late.get(file), !counted.has(file)];
    if (failed === undefined && !isNew) continue;
    await runFile(file, (end) => {
      if (isNew || end.outcome === "failed" || failed?.includes(end.name) === true) report(end);
    });
  }
  process.disconnect?.();
}

// Each `run` adds listeners to the process.
process.setMaxListeners(0);
await main(grouping === "by-directory", allFiles);
