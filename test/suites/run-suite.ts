/**
 * Runs one suite in its own process group. If the suite stops making progress, or the run is interrupted, the whole
 * group is killed, including servers that tests started.
 */
import { spawn, type ChildProcess, type StdioOptions } from "node:child_process";
import { basename, join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { packageRoot } from "../../src/platform/base/index.js";
import { cachedNodeBinDir } from "../support/node-cache.js";
import { retryPrefix } from "../support/retries.js";
import { endedCpuMs } from "./child-cpu.js";
import type { NodeSuiteMessage } from "./node-suite.js";
import { stallSecondsMax, StallTimer } from "./stall.js";
import { addCargoLine, type Counts } from "./tally.js";
import type { Suite } from "./suites.js";

export interface SuiteResult {
  readonly name: string;
  readonly counts: Readonly<Counts>;
  /** Number of failures after which a test was run again. */
  readonly retries: number;
  readonly seconds: number;
  /** CPU time, including that of child processes. */
  readonly cpuSeconds: number;
  /** What went wrong besides failing tests. */
  readonly problem: string | undefined;
}

/** Leaders of the running process groups. */
const running = new Set<ChildProcess>();

function killGroup({ pid }: ChildProcess): void {
  if (pid === undefined) return;
  try {
    process.kill(-pid, "SIGKILL");
  } catch (error) {
    // ESRCH means that the group has already exited.
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}

/** Kills all running suites. Called when the run is interrupted. */
export function killRunning(): void {
  for (const child of running) killGroup(child);
}

/** Receives a suite's output. */
export type Write = (text: string) => void;

function commandOf(
  suite: Suite,
  stallSeconds: number,
): { command: string; args: readonly string[]; stdio: StdioOptions } {
  switch (suite.kind) {
    case "node": {
      const args = [
        fileURLToPath(new URL("node-suite.js", import.meta.url)),
        String(suite.concurrency),
        suite.isByDirectory ? "by-directory" : "by-file",
        suite.isRetried === true ? "retry" : "no-retry",
        String(stallSeconds),
        ...suite.files,
      ];
      const command =
        suite.nodeVersion === undefined ? process.execPath : join(cachedNodeBinDir(suite.nodeVersion), "node");
      return { command, args, stdio: ["ignore", "pipe", "pipe", "ipc"] };
    }
    case "cargo":
      return { command: "cargo", args: suite.args, stdio: ["ignore", "pipe", "pipe"] };
    case "command":
      return { command: suite.command, args: suite.args, stdio: ["ignore", "pipe", "pipe"] };
  }
}

interface Exit {
  readonly code: number | null;
  readonly isStalled: boolean;
  readonly error: Error | undefined;
}

function waitForExit(child: ChildProcess, stallSeconds: number): Promise<Exit> {
  let isStalled = false;
  const timer = new StallTimer(stallSeconds, () => {
    isStalled = true;
    killGroup(child);
  });
  for (const stream of [child.stdout!, child.stderr!]) stream.on("data", () => timer.progress());
  child.on("message", () => timer.progress());
  return new Promise((resolve) => {
    const finish = (code: number | null, error?: Error): void => {
      timer.stop();
      // A test that leaves a server behind must not disturb the next suite.
      killGroup(child);
      running.delete(child);
      resolve({ code, isStalled, error });
    };
    child.once("error", (error) => finish(null, error));
    child.once("close", (code) => finish(code));
  });
}

/** Progress of a running suite. */
interface State {
  readonly counts: Counts;
  retries: number;
  /** Test files in progress. */
  readonly files: Set<string>;
}

/** Forwards the suite's output and counts its tests, from IPC messages for node:test or from cargo's output. */
function follow(suite: Suite, child: ChildProcess, state: State, write: Write): void {
  const { counts, files } = state;
  for (const stream of [child.stdout!, child.stderr!]) stream.setEncoding("utf8").on("data", write);
  if (suite.kind === "node") {
    child.on("message", (message: NodeSuiteMessage) => {
      if ("outcome" in message) counts[message.outcome]++;
      else if (message.isDone) files.delete(message.file);
      else files.add(message.file);
    });
    createInterface(child.stdout!).on("line", (line) => (state.retries += Number(line.startsWith(retryPrefix))));
  }
  if (suite.kind === "cargo") {
    createInterface(child.stdout!).on("line", (line) => addCargoLine(counts, line));
  }
}

/** Describes a problem that the counts do not show. */
function problemOf(suite: Suite, { counts, files }: State, { code, isStalled, error }: Exit): string | undefined {
  if (error !== undefined) return `cannot run: ${error.message}`;
  const during = files.size === 0 ? "" : ` while running ${[...files].map((file) => basename(file)).join(", ")}`;
  if (isStalled) return `killed because it made no progress${during}`;
  if (code !== 0 && (suite.kind !== "node" || counts.failed === 0)) return `exited with ${code}${during}`;
  if (suite.kind !== "command" && counts.passed + counts.failed + counts.skipped === 0) return "ran no tests";
  return undefined;
}

/** CPU time already attributed to the setup and to finished suites. */
let countedCpuMs = endedCpuMs();

function environmentOf(suite: Suite): NodeJS.ProcessEnv {
  // A run started by a test, as in this runner's own tests, must not inherit that test's context or tier.
  const { NODE_TEST_CONTEXT: _, TEST_TIER: __, NODE_EXTRA_CA_CERTS: extraCas, ...env } = process.env;
  // Node 20 parses these certificates at each start, which costs 0.2 s of CPU per test file.
  if (extraCas !== undefined) env["CALLERS_EXTRA_CA_CERTS"] = extraCas;
  if (suite.tier !== null) env["TEST_TIER"] = suite.tier;
  if (suite.kind === "node" && suite.usesBundledNode === true) env["BUNDLED_NODE"] = "1";
  return { ...env, ...suite.env };
}

interface RunOptions {
  readonly stallSeconds?: number | undefined;
  /** Called as soon as a test in a test file has failed. */
  readonly onFailure?: () => void;
}

/** Runs the suite. Never throws: any problem counts as at least one failure in the result. */
export async function runSuite(
  suite: Suite,
  write: Write,
  { stallSeconds = stallSecondsMax, onFailure }: RunOptions = {},
): Promise<SuiteResult> {
  const counts: Counts = { passed: 0, failed: 0, skipped: 0 };
  const start = performance.now();
  const { command, args, stdio } = commandOf(suite, stallSeconds);
  const child = spawn(command, args, { cwd: packageRoot(), env: environmentOf(suite), stdio, detached: true });
  running.add(child);
  const state: State = { counts, retries: 0, files: new Set() };
  follow(suite, child, state, write);
  child.on("message", (message: NodeSuiteMessage) => {
    if ("outcome" in message && message.outcome === "failed") onFailure?.();
  });
  // A suite of test files stops a hung file itself and continues with the others, so its own limit is longer.
  const exit = await waitForExit(child, suite.kind === "node" ? 2 * stallSeconds : stallSeconds);
  const cpuMs = endedCpuMs();
  const cpuSeconds = (cpuMs - countedCpuMs) / 1000;
  countedCpuMs = cpuMs;
  const problem = problemOf(suite, state, exit);
  if (problem !== undefined && (suite.kind === "command" || counts.failed === 0 || exit.isStalled)) counts.failed++;
  else if (suite.kind === "command") counts.passed++;
  return {
    name: suite.name,
    counts,
    retries: state.retries,
    seconds: (performance.now() - start) / 1000,
    cpuSeconds,
    problem,
  };
}
