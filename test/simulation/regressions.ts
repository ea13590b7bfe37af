/**
 * `node regressions.js`: runs the regression scenarios in test/simulation/seeds.json and prints a line for each that
 * fails.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "../../src/platform/base/index.js";
import { runScenario } from "./run-scenario.js";
import type { Scenario } from "./scenario.js";

/** A scenario that failed in the past. */
interface RegressionScenario {
  /** Description of the bug that it exposed. */
  readonly name: string;
  /** The kind of failure that it produced. */
  readonly kind: string;
  readonly scenario: Scenario;
}

const regressions = JSON.parse(
  readFileSync(join(packageRoot(), "test", "simulation", "seeds.json"), "utf8"),
) as readonly RegressionScenario[];

for (const { name, scenario } of regressions) {
  const { failure } = await runScenario(scenario);
  if (failure === null) continue;
  process.exitCode = 1;
  process.stdout.write(`${name}: ${failure.message}\n`);
}
process.stdout.write(`${regressions.length} regression scenarios`);
