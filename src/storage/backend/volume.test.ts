import assert from "node:assert/strict";
import { test } from "node:test";
import { volumeSpaceAsync, freeBytesForRebuild, volumeSpaceSync, volumeShares } from "./volume.js";

test("a file system that reports no size counts as unlimited", { skip: process.platform !== "linux" }, async () => {
  for (const { freeBytes, volumeBytes } of [volumeSpaceSync("/proc"), await volumeSpaceAsync("/proc")]) {
    assert.deepEqual(volumeShares(volumeBytes), volumeShares(2 ** 40));
    assert.ok(freeBytes > freeBytesForRebuild(2 ** 40, volumeBytes));
  }
});
