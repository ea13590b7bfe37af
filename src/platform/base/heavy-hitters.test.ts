import assert from "node:assert/strict";
import { test } from "node:test";
import { heaviestOf, HeavyHitters } from "./heavy-hitters.js";

test("among 100,000 keys, a summary stays within its capacity and its error bound", () => {
  const capacity = 128;
  const summary = new HeavyHitters<number>(capacity);
  const exact = new HeavyHitters<number>(Infinity);
  for (let i = 0; i < 100_000; i++) {
    for (const each of [summary, exact]) {
      each.add(i, 1 + (i % 7));
      if (i % 5 === 0) each.add(i < 70_000 ? -1 : -2, 3);
    }
    assert.ok(summary.amounts.size <= capacity);
  }
  for (const [key, amount] of exact.amounts) {
    const error = amount - (summary.amounts.get(key) ?? 0);
    assert.ok(error >= 0 && error <= (2 * summary.total) / capacity);
  }
  assert.deepEqual(
    heaviestOf([summary])
      .slice(0, 2)
      .map(([key]) => key),
    [-1, -2],
  );
});
