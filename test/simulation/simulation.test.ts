/** The simulation as run in CI: short seeds and the regression scenarios. LONG=1 runs enough to reach every rare branch and module. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import type { TestContext } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { extendedTest, test, isLongRun } from "../../src/platform/base/test-tier.test-support.js";
import { faultEffects } from "./fault-counts.js";
import { unreachedModules } from "./module-reach.js";
import { seedsToReachAll, unreachedBranches } from "./rare-branches.js";
import { runSeeds, type SeedRun, type SeedSummary } from "./seed-runner.js";

const seeds = Number(process.env["SIMULATION_SEEDS"] ?? (isLongRun() ? seedsToReachAll.short : 180));
/** A smaller number of seeds may not trigger every kind of fault. */
const reachesAll = seeds >= seedsToReachAll.short;
const basicSeeds = Math.min(seeds, 40);

/** The runner stops a file that is silent for too long. */
function reportProgress({ done }: SeedSummary): void {
  if (done % 200 === 0) console.log(`  ${done} seeds`);
}

async function assertSeedsPass(t: TestContext, run: SeedRun): Promise<SeedSummary> {
  const summary = await runSeeds({ ...run, onResult: reportProgress });
  t.diagnostic(`${(summary.simulatedMs / 3_600_000).toFixed(2)} simulated hours`);
  assert.deepEqual(
    summary.failures.map(({ seed, message }) => `SEED=${seed} npm run simulate: ${message}`),
    [],
  );
  assert.equal(summary.done, run.count);
  return summary;
}

test(`${basicSeeds} seeds pass`, async (t) => {
  // Each worker spends seconds of CPU time on compiling, which few seeds do not repay.
  await assertSeedsPass(t, { firstSeed: 1, count: basicSeeds, isLong: false, workers: 1 });
});

extendedTest(`${seeds} seeds pass`, { skip: seeds === basicSeeds }, async (t) => {
  // The counts must cover all seeds. Otherwise, those of the basic tier need not run again.
  const skipped = reachesAll ? 0 : basicSeeds;
  const run = { firstSeed: 1 + skipped, count: seeds - skipped, isLong: false, countsBranches: reachesAll };
  const { faultCounts, branchCounts, functionCounts } = await assertSeedsPass(t, run);
  if (!reachesAll) return;
  assert.deepEqual(unreachedBranches(branchCounts), [], "rare branches that were never reached");
  assert.deepEqual(unreachedModules(functionCounts), [], "modules that were never reached");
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
