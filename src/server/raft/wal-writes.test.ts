import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { MemberHarness } from "../member/member-harness.test-support.js";
import { WalWrites } from "./wal-writes.js";

test("numbers writes, and times the oldest one that is in flight", () => {
  let now = 0;
  const writes = new WalWrites(new MemberHarness(1).dependencies.wal, () => now, silentLogger);
  const state = (): unknown[] => [writes.durableToken, writes.inFlight, writes.stalledMs(now), writes.isSlow];
  assert.deepEqual(state(), [0, 0, 0, false]);
  for (const token of [1, 2, 3]) {
    now += 5;
    assert.equal(writes.start(), token);
  }
  assert.deepEqual(state(), [0, 3, 10, false]);
  writes.completed(2);
  now += 20;
  writes.completed(2);
  assert.deepEqual(state(), [2, 1, 20, false]);
  now += 1;
  assert.deepEqual(state(), [2, 1, 21, true]);
  writes.completed(3);
  assert.deepEqual(state(), [3, 0, 0, true], "the last write was slow");
  writes.completed(writes.start());
  assert.deepEqual(state(), [4, 0, 0, false]);
});
