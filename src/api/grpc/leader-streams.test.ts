import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaderStreams } from "./leader-streams.js";

test("fails streams at the third consecutive check without a leader, then stops checking", () => {
  const timers: (() => void)[] = [];
  const ended: number[] = [];
  let hasLeader = true;
  const streams = new LeaderStreams({
    electionTimeoutMs: 1000,
    hasLeader: () => hasLeader,
    end: (callId) => ended.push(callId),
    after: (_milliseconds, run) => timers.push(run),
  });
  const runCheck = (): void => timers.shift()!();
  streams.add(1, 8);
  streams.add(2, 8);
  streams.add(3, 8);
  assert.equal(timers.length, 1);
  runCheck();
  hasLeader = false;
  runCheck();
  runCheck();
  hasLeader = true;
  runCheck();
  hasLeader = false;
  runCheck();
  runCheck();
  streams.delete(2);
  assert.deepEqual(ended, []);
  runCheck();
  assert.deepEqual(ended, [1, 3]);
  assert.equal(timers.length, 0, "no streams are left to check");
  streams.add(4, 8);
  runCheck();
  runCheck();
  assert.deepEqual(ended, [1, 3], "the count restarts");
});
