/**
 * `npm run mutants`: applies each mutation from mutations.ts to a copy of the compiled server and runs seeds until one
 * fails. Prints a table, and exits with an error if a mutation is not detected within the given number of seeds.
 * If a mutation names a test, that test runs instead of the seeds.
 *
 *   npm run mutants                       all mutations, up to 500 seeds each
 *   npm run mutants -- --seeds 2000 vote  mutations whose names contain "vote"
 *   npm run mutants -- --first 1          ignores the recorded seeds, to measure how many each mutation needs
 */
import { setImmediate } from "node:timers/promises";
import { parseArgs } from "node:util";
import { isDetectedByTest } from "./mutant-test.js";
import { MutatedTree } from "./mutated-tree.js";
import type { Mutation } from "./mutation.js";
import { mutations } from "./mutations.js";
import { workerExited, runSeeds, type SeedSummary } from "./seed-runner.js";

const print = (line: string): void => void process.stdout.write(`${line}\n`);

function row({ name, rule, undetectable }: Mutation, { done, failures, simulatedMs }: SeedSummary): string {
  const [first] = failures;
  const found =
    first?.kind.split("\n")[0]!.slice(0, 60) ??
    (undetectable === undefined ? "**not found**" : `undetectable: ${undetectable}`);
  return `| ${name} | ${rule} | ${found} | ${done} | ${(simulatedMs / 60_000).toFixed(1)} |`;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    seeds: { type: "string", default: "500" },
    first: { type: "string" },
    workers: { type: "string" },
  },
});

// Exit normally on a signal, so that the exit handlers kill the workers and delete the copy.
for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => process.exit(1));
const chosen = mutations.filter(
  ({ name }) => positionals.length === 0 || positionals.some((part) => name.includes(part)),
);
const tree = new MutatedTree("mutants", { forTests: chosen.some(({ test }) => test !== undefined) });
print("| mutation | rule | detected as | seeds | simulated minutes |");
print("| --- | --- | --- | --- | --- |");
let missed = 0;
let foundCount = 0;
for (const mutation of chosen) {
  const { name, rule, test } = mutation;
  if (test !== undefined) {
    const isFound = isDetectedByTest(tree, mutation, test);
    // The test blocked the event loop, so a signal may be waiting for its handler.
    await setImmediate();
    if (isFound) foundCount++;
    else missed++;
    print(`| ${name} | ${rule} | ${isFound ? `${test.file}.test.ts` : "**not found**"} | | |`);
    continue;
  }
  const undo = tree.apply(mutation);
  const run = {
    firstSeed: Number(values.first ?? mutation.firstSeed ?? 1),
    count: Number(values.seeds),
    isLong: false,
    workerFile: tree.simulationModule("seed-worker"),
    untilFailure: true,
    ...(values.workers === undefined ? {} : { workers: Number(values.workers) }),
  };
  const summary = await runSeeds(run);
  undo();
  if (summary.failures.some(({ kind }) => kind === workerExited))
    throw new Error(`${mutation.name}: the mutated server does not run`);
  if (summary.failures.length > 0) foundCount++;
  else if (mutation.undetectable === undefined) missed++;
  print(row(mutation, summary));
}
print(`${foundCount} of ${chosen.length} mutations found, ${missed} missed`);
process.exitCode = missed === 0 ? 0 : 1;
