import assert from "node:assert/strict";
import { test } from "node:test";
import { settingsOf } from "./tune.js";

test("the grid omits combinations that a member would reject", () => {
  const grid = { heartbeats: [100, 300], elections: [500, 1500], snapshotCounts: [1, 2] };
  const pairs = settingsOf(grid).map(({ heartbeatMs, electionMs }) => `${heartbeatMs}/${electionMs}`);
  assert.deepEqual(pairs, ["100/500", "100/500", "100/1500", "100/1500", "300/1500", "300/1500"]);
});
