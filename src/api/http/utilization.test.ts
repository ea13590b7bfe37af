import assert from "node:assert/strict";
import { test } from "node:test";
import { ownStatFile, Utilization } from "./utilization.js";

test("counts the CPU time of a thread, and reports none if it cannot be read", () => {
  assert.ok(new Utilization(ownStatFile()).poll() > 0);
  assert.equal(new Utilization("").poll(), 0);
});
