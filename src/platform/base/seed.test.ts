import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { chooseSeed, chooseSeeds } from "./seed.test-support.js";

function setEnvironment(t: TestContext, variables: NodeJS.ProcessEnv): void {
  const { env } = process;
  process.env = { ...variables };
  t.after(() => void (process.env = env));
}

for (const [variables, seed, seeds] of [
  [{}, 7, [1, 2, 99]],
  [{ SEED: "0" }, 0, [0]],
  [{ SEED: "40", LONG: "1" }, 40, [40, 41, 99]],
] as const) {
  test(`the seeds with ${JSON.stringify(variables)}`, (t) => {
    setEnvironment(t, variables);
    assert.deepEqual([chooseSeed(7), chooseSeeds(2, [99])], [seed, seeds]);
  });
}

test("a new seed is chosen and printed once", (t) => {
  setEnvironment(t, { SEED: "new" });
  const { mock } = t.mock.method(process.stderr, "write", () => true);
  const seed = chooseSeed();
  assert.ok(Number.isInteger(seed));
  assert.equal(chooseSeed(), seed);
  assert.deepEqual(
    mock.calls.map((call) => call.arguments[0]),
    [`SEED=${seed}\n`],
  );
});

for (const given of ["", "old", "-1", "1.5", "9".repeat(20)]) {
  test(`SEED=${given} is rejected`, (t) => {
    setEnvironment(t, { SEED: given });
    assert.throws(() => chooseSeed(), /neither a non-negative integer/);
  });
}
