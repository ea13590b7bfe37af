/** Runs the stages that the checked-out sources have yet to pass, and records their results. */
import { spawnSync } from "node:child_process";
import { appendFileSync, existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { ReleaseError, writeFile } from "../../scripts/release/host.js";
import { readCheckout, summaryPath, type Checkout } from "../../scripts/release/qualification.js";
import { runSuite, type SuiteResult } from "../suites/run-suite.js";
import { resultLine } from "../suites/run.js";
import { runConcurrently } from "../suites/scheduler.js";
import { Journal, type Attempt } from "./journal.js";
import { programsIn, releaseStage, suitesOf, type Stage } from "./stage.js";
import { describeHost, summaryOf } from "./summary.js";

const isPass = ({ counts }: SuiteResult): boolean => counts.passed > 0 && counts.failed + counts.skipped === 0;

const isInstalled = (program: string): boolean => spawnSync("sh", ["-c", 'command -v "$0"', program]).status === 0;

export class Qualification {
  readonly #root: string;
  readonly #stages: readonly Stage[];
  readonly #print: (line: string) => void;
  readonly #checkout: Checkout;
  /** The directory for the release of these sources, and for the output of the stages. */
  readonly #directory: string;
  readonly #journal: Journal;

  constructor(root: string, stages: readonly Stage[], print: (line: string) => void) {
    this.#root = root;
    this.#stages = stages;
    this.#print = print;
    this.#checkout = readCheckout(root);
    this.#directory = join(root, ".build", "qualify", this.#checkout.sources);
    mkdirSync(this.#directory, { recursive: true });
    this.#journal = new Journal(join(this.#directory, "..", "journal.json"));
  }

  /**
   * Runs the named stages, or all if there are no names, and returns whether they have passed. A stage that has failed
   * runs again only with `retryReason`.
   */
  async run(names: readonly string[], retryReason?: string): Promise<boolean> {
    // In `--retry checks`, the name of the stage has taken the place of the reason.
    if (retryReason?.trim() === "" || this.#stages.some(({ name }) => name === retryReason))
      throw new ReleaseError('--retry needs a reason, such as --retry="the disk was full"');
    const pending = this.#select(names).filter(({ name }) => this.#isPending(name));
    const missing = pending.flatMap(({ needs = [] }) => needs).filter((program) => !isInstalled(program));
    if (missing.length > 0) throw new ReleaseError(`install these programs first: ${[...new Set(missing)].join(", ")}`);
    for (const stage of pending) {
      const { name, isSourceOnly = false } = stage;
      const hasFailed = this.#outcomeOf(name) === "failed";
      if (hasFailed && retryReason === undefined) this.#printEarlierFailure(name);
      else if (!isSourceOnly && name !== releaseStage && this.#outcomeOf(releaseStage) !== "passed")
        this.#print(`== ${name} cannot run without the release.`);
      else await this.#runStage(stage, hasFailed ? retryReason : undefined);
    }
    this.#summarize();
    return pending.every(({ name }) => this.#outcomeOf(name) === "passed");
  }

  #select(names: readonly string[]): readonly Stage[] {
    const known = this.#stages.map(({ name }) => name);
    const unknown = names.find((name) => !known.includes(name));
    if (unknown !== undefined) throw new ReleaseError(`"${unknown}" is not one of ${known.join(", ")}`);
    const named = this.#stages.filter(({ name }) => names.length === 0 || names.includes(name));
    const needsRelease = named.some(({ isSourceOnly }) => isSourceOnly !== true);
    return this.#stages.filter((stage) => named.includes(stage) || (needsRelease && stage.name === releaseStage));
  }

  #attemptsAt(name: string): Attempt[] {
    return this.#journal.attemptsAt(name, this.#checkout.sources);
  }

  #outcomeOf(name: string): Attempt["outcome"] | undefined {
    return this.#attemptsAt(name).at(-1)?.outcome;
  }

  /** The release is built again if its programs are missing, as on a machine that has only a copy of the journal. */
  #isPending(name: string): boolean {
    return this.#outcomeOf(name) !== "passed" || (name === releaseStage && !existsSync(programsIn(this.#directory)));
  }

  async #runStage(stage: Stage, reason: string | undefined): Promise<void> {
    const { name, minutes, concurrency = 2 } = stage;
    const seed = this.#journal.nextSeed(name, this.#checkout.sources);
    const suites = suitesOf(stage, this.#stages, { seed, directory: this.#directory });
    const logPath = this.#logPath(name, this.#attemptsAt(name).length + 1);
    this.#print(`== ${name}: SEED=${seed}, budget ${minutes} minutes, output in ${logPath}`);
    const startMs = performance.now();
    const results: SuiteResult[] = [];
    const attempt = (outcome: Attempt["outcome"]): Attempt => {
      return {
        ...this.#checkout,
        stage: name,
        seed,
        host: describeHost(),
        outcome,
        reason,
        seconds: (performance.now() - startMs) / 1000,
        results,
      };
    };
    this.#journal.append(attempt("interrupted"));
    let hasFailed = false;
    // A failure is recorded at once, so that an interruption cannot erase it.
    const record = (isFailure: boolean): void => {
      hasFailed ||= isFailure;
      this.#journal.replaceLast(attempt(hasFailed ? "failed" : "interrupted"));
    };
    await runConcurrently(suites, concurrency, async (suite) => {
      const result = await runSuite(suite, (text) => appendFileSync(logPath, text), { onFailure: () => record(true) });
      this.#printResult(result);
      results.push(result);
      record(!isPass(result));
      return result;
    });
    if (readCheckout(this.#root).sources !== this.#checkout.sources)
      throw new ReleaseError(`the sources have changed during the stage ${name}`);
    if (results.every(isPass)) this.#journal.replaceLast(attempt("passed"));
  }

  #logPath(name: string, attempt: number): string {
    return join(this.#directory, `${name}-${attempt}.log`);
  }

  #printEarlierFailure(name: string): void {
    this.#print(`== ${name} has failed; see ${this.#logPath(name, this.#attemptsAt(name).length)}`);
    this.#print(`Commit a fix or, if the machine was the cause, run: npm run qualify -- --retry="REASON" ${name}`);
  }

  #printResult(result: SuiteResult): void {
    const line = resultLine(result);
    this.#print(result.counts.skipped === 0 ? line : `${line.replace(/^ok {2}/, "FAIL")}: no test may be skipped`);
  }

  #summarize(): void {
    const names = this.#stages.map(({ name }) => name);
    const remaining = names.filter((name) => this.#outcomeOf(name) !== "passed");
    const attempts = names.flatMap((name) => this.#attemptsAt(name));
    const summary = summaryOf(this.#checkout.sources, attempts, remaining);
    this.#print(`\n${summary}`);
    if (remaining.length > 0) return;
    writeFile(join(this.#root, summaryPath), summary);
    this.#print(`Commit ${summaryPath} before you tag the release.`);
  }
}
