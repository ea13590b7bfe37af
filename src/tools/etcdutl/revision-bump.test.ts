import assert from "node:assert/strict";
import { test } from "node:test";
import { bumpFlag, revisionAt } from "./revision-bump.js";

const nowMs = Date.UTC(2027, 0, 1);
const at = (seconds: number): number => revisionAt(`@${nowMs / 1000 + seconds}`, { nowMs, isAlone: false });

test("a number is parsed as in etcd, and a time is recognized in each form", () => {
  const parsed = ["1000", "0x10", "now", "@1", "2027-01-01T00:00:00Z"].map((text) => bumpFlag("").parse(text, 0, true));
  assert.deepEqual(parsed, [1000, 16, "now", "@1", "2027-01-01T00:00:00Z"]);
});

test("a time stands for the same revision on every host, and gains 100,000 per second", () => {
  assert.deepEqual([at(0), at(1) - at(0)], [365 * 86_400 * 100_000, 100_000]);
  assert.equal(revisionAt("2027-01-01T00:00:00Z", { nowMs: nowMs + 600_000, isAlone: false }), at(0));
  assert.equal(revisionAt("now", { nowMs, isAlone: true }), at(0));
});

test("a time that could repeat revisions, or differ between members, is rejected", () => {
  assert.throws(() => at(301), /in the future/);
  assert.throws(() => at(-86_401), /more than a day ago/);
  assert.throws(() => revisionAt("now", { nowMs, isAlone: false }), /all members need the same time/);
  assert.throws(() => revisionAt("now", { nowMs: 1000, isAlone: true }), /check the clock/);
});
