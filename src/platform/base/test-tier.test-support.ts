/**
 * The two tiers of tests (docs/internals/testing.md). `npm test` runs the basic tier, which needs only Node, Rust
 * and this repository; `npm run test:extended` runs the rest. The runner sets TEST_TIER. Without it, as
 * when files are named by path, the tests of both tiers run.
 */
import { test as nodeTest } from "node:test";

export type Tier = "basic" | "extended";

/** Returns whether this process runs the tests of `tier`. */
export function runsTier(tier: Tier): boolean {
  return (process.env["TEST_TIER"] ?? tier) === tier;
}

/** Returns node:test's own function, so that a test is attributed to the file that registers it. */
function registerIn(tier: Tier): typeof nodeTest {
  const ignore = (): Promise<void> => Promise.resolve();
  return runsTier(tier) ? nodeTest : Object.assign(ignore, nodeTest);
}

/** Registers a test of the basic tier. Replaces node:test's `test` in a file that also has extended tests. */
export const test = registerIn("basic");

/** Registers a test of the extended tier. */
export const extendedTest = registerIn("extended");

/** Returns whether this run includes the long tests, and the long variants of other tests. */
export const isLongRun = (): boolean => process.env["LONG"] === "1";

/** The `skip` option that marks a test as long. */
export const skipUnlessLong = !isLongRun() && "needs LONG=1";

/** Throws in the basic tier, so that a misclassified test fails instead of building `program` or being skipped. */
export function requireExtendedTier(program: string): void {
  if (runsTier("extended")) return;
  throw new Error(
    `npm test must not need ${program}: register the test with extendedTest or etcdTest, ` +
      "or add its file to test/suites/tiers.ts",
  );
}
