import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyProgress } from "../../apply/index.js";
import { silentLogger } from "../../platform/base/index.js";
import { Registry } from "../../platform/metrics/index.js";
import { Containment } from "./containment.js";

test("the file may exceed the quota only while half of the quota is free on the disk", () => {
  const disk = { freeBytes: 50 };
  const containment = new Containment({
    showsNames: true,
    quotaBytes: 100,
    // The limit must not depend on a response from the apply thread.
    apply: { progress: emptyProgress(), poll: () => {}, growth: () => new Promise(() => {}) },
    disk,
    registry: new Registry(),
    logger: silentLogger,
  });
  assert.equal(containment.extraBytes, 200);
  disk.freeBytes = 49;
  assert.equal(containment.extraBytes, 0);
});
