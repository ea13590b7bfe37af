/** Records every attempt at a stage, for all commits. */
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { ReleaseError } from "../../scripts/release/host.js";
import type { Checkout } from "../../scripts/release/qualification.js";
import { randomSeed } from "../../src/platform/base/seed.test-support.js";
import type { SuiteResult } from "../suites/run-suite.js";

const outcomes = ["interrupted", "passed", "failed"] as const;

export interface Attempt extends Checkout {
  readonly stage: string;
  readonly seed: number;
  /** A description of the machine. A run may continue on another one. */
  readonly host: string;
  /** An attempt is recorded as interrupted before it starts. */
  readonly outcome: (typeof outcomes)[number];
  /** The user's reason for repeating a failed stage. */
  readonly reason: string | undefined;
  readonly seconds: number;
  readonly results: readonly SuiteResult[];
}

function readAttempts(path: string): Attempt[] {
  const text = readFileSync(path, "utf8");
  try {
    const attempts = JSON.parse(text) as Attempt[];
    if (attempts.every(({ outcome, results }) => outcomes.includes(outcome) && Array.isArray(results))) return attempts;
  } catch {
    // The text is not a list of objects.
  }
  throw new ReleaseError(`${path} is corrupt; restore it, or delete it to run all stages again`);
}

export class Journal {
  readonly #path: string;
  readonly #attempts: Attempt[];

  constructor(path: string) {
    this.#path = path;
    this.#attempts = existsSync(path) ? readAttempts(path) : [];
  }

  /** Returns the attempts at a stage with these sources, oldest first. */
  attemptsAt(stage: string, sources: string): Attempt[] {
    return this.#attempts.filter((each) => each.stage === stage && each.sources === sources);
  }

  /** A stage keeps its seed until it passes, also on later commits, so that a fix meets the seed that needed it. */
  nextSeed(stage: string, sources: string): number {
    const last = this.attemptsAt(stage, sources).at(-1) ?? this.#attempts.findLast((each) => each.stage === stage);
    return last === undefined || last.outcome === "passed" ? randomSeed() : last.seed;
  }

  append(attempt: Attempt): void {
    this.#attempts.push(attempt);
    writeFileSync(`${this.#path}.new`, JSON.stringify(this.#attempts, null, 2), { flush: true });
    renameSync(`${this.#path}.new`, this.#path);
  }

  replaceLast(attempt: Attempt): void {
    this.#attempts.pop();
    this.append(attempt);
  }
}
