/**
 * Runs the test files of `npm test -- PATH…` and prints every result. scripts/test-files.mjs builds them first.
 * Usage: `node --enable-source-maps run-files.js [--pattern=REGEX]… <files…>`.
 *
 * Unlike a suite, it never retries a failure. Both tiers run unless TEST_TIER is set. A skipped test is listed with
 * its reason, and a run in which no test passed fails.
 */
import { availableParallelism } from "node:os";
import { relative } from "node:path";
import { run } from "node:test";
import { inspect, parseArgs } from "node:util";
import { causeOf, outcomeOf, type Counts, type RunEvent, type TestEvent } from "./tally.js";

const { values, positionals } = parseArgs({
  options: { pattern: { type: "string", multiple: true } },
  allowPositionals: true,
});
const counts: Counts = { passed: 0, failed: 0, skipped: 0 };
/** Failures in full. They are printed last, so that they remain on the screen. */
const failures: string[] = [];

const print = (line: string): void => void process.stdout.write(`${line}\n`);
const sourceOf = (file: string): string => relative("dist", file).replace(/\.js$/, ".ts");

/** Returns whether --pattern excluded the test. Node.js 20 reports such a test as skipped. */
function isFilteredOut(kind: "pass" | "fail", { name, file, skip }: TestEvent): boolean {
  if (values.pattern === undefined || kind === "fail") return false;
  // Later versions omit the test, and report the file itself if that leaves it empty.
  return skip === "test name does not match pattern" || name === file;
}

/** Counts a result and returns its line of output, or an empty string if the result is not counted. */
function record(kind: "pass" | "fail", event: TestEvent, file: string): string {
  const outcome = outcomeOf(kind, event);
  if (outcome === "uncounted" || isFilteredOut(kind, event)) return "";
  counts[outcome]++;
  const name = event.name === file ? sourceOf(file) : event.name;
  if (outcome === "passed") return `  ✔ ${name} (${(event.details.duration_ms ?? 0).toFixed(0)} ms)\n`;
  if (outcome === "skipped") return `  - ${name} (skipped${typeof event.skip === "string" ? `: ${event.skip}` : ""})\n`;
  const reason = kind === "pass" ? "the file contains no tests" : inspect(causeOf(event.details.error), { depth: 4 });
  failures.push(`✖ ${name} (${sourceOf(file)})\n${reason.replace(/^/gm, "    ")}`);
  return `  ✖ ${name}\n`;
}

function textOf(event: RunEvent, file: string): string {
  if (event.type === "test:pass") return record("pass", event.data, file);
  if (event.type === "test:fail") return record("fail", event.data, file);
  if (event.type === "test:stdout" || event.type === "test:stderr") return event.data.message;
  return event.type === "test:diagnostic" && event.data.file !== undefined ? `    ${event.data.message}\n` : "";
}

/** The file whose name was printed last. The output of concurrent files is interleaved. */
let currentFile: string | undefined;

async function runFile(file: string): Promise<void> {
  const events = run({ files: [file], ...(values.pattern && { testNamePatterns: values.pattern }) });
  for await (const event of events as AsyncIterable<RunEvent>) {
    const text = textOf(event, file);
    if (text === "") continue;
    if (file !== currentFile) print(sourceOf(file));
    currentFile = file;
    process.stdout.write(text);
  }
}

/** Returns the files that have tests of the selected tier, and lists the others. */
async function filesOfTier(files: readonly string[]): Promise<readonly string[]> {
  const tier = process.env["TEST_TIER"];
  if (tier !== "basic" && tier !== "extended") return files;
  // Imported on demand, so that an ordinary run loads nothing from src/, which may be broken.
  const { hasTestsOf } = await import("./tiers.js");
  const selected = files.filter((file) => hasTestsOf(tier, file));
  for (const file of files) if (!selected.includes(file)) print(`${sourceOf(file)}: not run, it has no ${tier} tests`);
  return selected;
}

if (process.env["BUNDLED_NODE"] === "1") await (await import("../support/bundled-node.js")).useBundledNode();
// Each `run` adds listeners to the process.
process.setMaxListeners(0);
const queue = (await filesOfTier(positionals)).values();
const worker = async (): Promise<void> => {
  for (const file of queue) await runFile(file);
};
await Promise.all(Array.from({ length: availableParallelism() }, worker));

for (const failure of failures) print(`\n${failure}`);
if (counts.passed + counts.failed === 0) {
  print(`\nNo test ran: ${counts.skipped > 0 ? "every selected test was skipped" : "none matches the selection"}.`);
  counts.failed++;
}
print(`\n${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`);
process.exitCode = counts.failed === 0 ? 0 : 1;
