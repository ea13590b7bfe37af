/** The simulation as run in CI: short seeds and the regression scenarios. LONG=1 runs enough to reach every rare branch. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { faultEffects } from "./fault-counts.js";
import { seedsToReachAll, unreachedBranches } from "./rare-branches.js";
import { runSeeds, type SeedSummary } from "./seed-runner.js";

const seeds = Number(process.env["SIMULATION_SEEDS"] ?? (process.env["LONG"] === "1" ? seedsToReachAll.short : 250));

test(`${seeds} seeds pass`, async (t) => {
  const { failures, simulatedMs, done, faultCounts, branchCounts } = await runSeeds({
    firstSeed: 1,
    count: seeds,
    isLong: false,
  });
  t.diagnostic(`${(simulatedMs / 3_600_000).toFixed(2)} simulated hours`);
  assert.deepEqual(
    failures.map(({ seed, message }) => `SEED=${seed} npm run simulate: ${message}`),
    [],
  );
  assert.equal(done, seeds);
  // A smaller number of seeds may not trigger every kind of fault.
  if (seeds < seedsToReachAll.short) return;
  assert.deepEqual(unreachedBranches(branchCounts), [], "rare branches that were never reached");
  assert.deepEqual(
    faultEffects.filter((what) => (faultCounts[what] ?? 0) === 0),
    [],
    "faults that never took effect",
  );
});

test("regression scenarios pass", async () => {
  const file = fileURLToPath(new URL("regressions.js", import.meta.url));
  await promisify(execFile)(process.execPath, [file]);
});

test("a seed's run is deterministic", async () => {
  const run = (): Promise<SeedSummary> => runSeeds({ firstSeed: 7001, count: 5, isLong: false, workers: 1 });
  const [first, second] = [await run(), await run()];
  const facts = ({ simulatedMs, events, counts }: SeedSummary): unknown => ({ simulatedMs, events, counts });
  assert.deepEqual(facts(first), facts(second));
});
