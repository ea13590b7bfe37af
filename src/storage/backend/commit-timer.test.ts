import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { CommitTimer } from "./commit-timer.js";

/** Runs one interval for each element of `entries`, and returns what the timer did at the end of each. */
function run(t: TestContext, entries: readonly number[], { bytes = 1000, batchIntervalsMax = 3 } = {}): string[] {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  let action = "";
  const onPostponed = (): void => void (action = "postpone");
  const timer = new CommitTimer({ batchIntervalMs: 100, batchIntervalsMax, onPostponed }, () => (action = "commit"));
  return entries.map((count) => {
    action = "";
    for (let i = 0; i < count; i++) timer.entryEnded(bytes);
    t.mock.timers.tick(100);
    return action;
  });
}

test("commits occasional writes after one interval, and a burst after two", (t) => {
  assert.deepEqual(run(t, [1, 0, 4, 50, 0, 0]), ["commit", "", "commit", "postpone", "commit", ""]);
});

test("postpones steady writes for a bounded number of intervals", (t) => {
  assert.deepEqual(run(t, [20, 20, 20, 20]), ["postpone", "postpone", "commit", "postpone"]);
});

test("does not postpone a large transaction", (t) => {
  assert.deepEqual(run(t, [20, 20], { bytes: 1 << 20 }), ["commit", "commit"]);
});

test("keeps to an explicit interval", (t) => {
  assert.deepEqual(run(t, [20, 20], { batchIntervalsMax: 1 }), ["commit", "commit"]);
});
