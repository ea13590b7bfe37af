/** Tests the handling of Go tests that did not run, with a script in the place of the test binary. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { goTestsPass } from "../e2e/go-tests.js";
import { temporaryDirOf } from "../support/index.js";

const passes = (name: string): string => `echo "=== RUN   ${name}\n--- PASS: ${name} (0.00s)"`;
const fails = 'echo "=== RUN   TestB\n    b_test.go:1: wrong value\n--- FAIL: TestB (0.00s)"; exit 1';
const isPostponed =
  'echo "=== RUN   TestB\n    leak.go:1: Found leaked goroutined BEFORE test\n--- SKIP: TestB (0.00s)"';

/** Runs a suite in which TestB is skipped after TestA. `alone` is the script for a run of only TestB. */
function runSuite(t: TestContext, alone: string, passedMin = 1): Promise<void> {
  const script = `if [ "$2" = '-test.run=^(TestB)$' ]; then ${alone}; else ${passes("TestA")}; ${isPostponed}; fi`;
  return goTestsPass(
    { diagnostic: () => {} },
    { command: ["sh", "-c", script, "sh"], cwd: temporaryDirOf(t), passedMin, skipReasons: /failpoint/ },
  );
}

test("a Go test that was skipped because of an earlier test's leak must pass in another process", async (t) => {
  await runSuite(t, passes("TestB"), 2);
  await assert.rejects(runSuite(t, fails), /wrong value/);
  await assert.rejects(runSuite(t, isPostponed), /not run: TestB/);
});

test("a Go test may skip itself only for an expected reason", async (t) => {
  const skips = (reason: string): string =>
    `echo "=== RUN   TestB\n    b_test.go:1: ${reason}\n--- SKIP: TestB (0.00s)"`;
  await runSuite(t, skips("needs a failpoint"));
  await assert.rejects(runSuite(t, skips("not supported by this cluster")), /TestB skipped itself/);
});
