import assert from "node:assert/strict";
import { test } from "node:test";
import { askSpaceOf, rebuildRoom, spaceOf, volumeShares } from "./volume.js";

test("a file system that reports no size counts as unlimited", { skip: process.platform !== "linux" }, async () => {
  for (const { freeBytes, volumeBytes } of [spaceOf("/proc"), await askSpaceOf("/proc")]) {
    assert.deepEqual(volumeShares(volumeBytes), volumeShares(2 ** 40));
    assert.ok(freeBytes > rebuildRoom(2 ** 40, volumeBytes));
  }
});
