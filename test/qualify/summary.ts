/** Formats the results of a qualification as Markdown. */
import { availableParallelism, release, totalmem } from "node:os";
import { passedLine } from "../../scripts/release/qualification.js";
import { closingLine } from "../suites/run.js";
import type { Attempt } from "./journal.js";

export function describeHost(): string {
  const hardware = `${process.arch} with ${availableParallelism()} cores and ${Math.round(totalmem() / 2 ** 30)} GiB`;
  return `${hardware} (Linux ${release()}, Node.js ${process.version})`;
}

function rowOf({ stage, outcome, commit, seed, results, seconds, reason }: Attempt): string {
  const retries = results.reduce((sum, each) => sum + each.retries, 0);
  const result = reason === undefined ? outcome : `${outcome} (repeated: ${reason.replace(/[\s|]+/g, " ")})`;
  const tests = `${closingLine(results)}, ${retries} retried`;
  return `| ${[stage, result, commit, seed, tests, (seconds / 60).toFixed(1)].join(" | ")} |`;
}

/** Lists every attempt, including those that did not pass. `remaining` are the stages that have yet to pass. */
export function summaryOf(sources: string, attempts: readonly Attempt[], remaining: readonly string[]): string {
  const hosts = [...new Set(attempts.map(({ host }) => host))].join(", and on ");
  const minutes = Math.round(attempts.reduce((sum, { seconds }) => sum + seconds, 0) / 60);
  return `# Qualification

${remaining.length === 0 ? passedLine(sources) : `These stages have not passed: ${remaining.join(", ")}.`}

The stages ran for ${minutes} minutes on ${hosts}.
\`docs/internals/qualification.md\` says what each stage tests, and what none does. A command counts as one test.

| Stage | Result | Commit | Seed | Tests | Minutes |
|--|--|--|--|--|--|
${attempts.map(rowOf).join("\n")}
`;
}
