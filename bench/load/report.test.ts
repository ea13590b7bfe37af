import assert from "node:assert/strict";
import { test } from "node:test";
import { comparisonCells } from "./report.js";

test("computes a ratio for each run, and shows medians with ranges", () => {
  // The ratio of the medians would be 1.
  assert.deepEqual(comparisonCells([1, 2, 9], [2, 4, 1], 0), ["2 (1–9)", "2 (1–4)", "0.50 × (0.50–9.00)"]);
});

test("leaves out failed runs", () => {
  assert.deepEqual(comparisonCells([Number.NaN, 3], [1, 6], 0), ["3", "4 (1–6)", "0.50 ×"]);
  assert.deepEqual(comparisonCells([3], [Number.NaN], 0), ["3", "–", "–"]);
});
