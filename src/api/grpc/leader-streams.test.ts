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
  const look = (): void => timers.shift()!();
  streams.add(1, 8);
  streams.add(2, 8);
  streams.add(3, 8);
  assert.equal(timers.length, 1);
  look();
  hasLeader = false;
  look();
  look();
  hasLeader = true;
  look();
  hasLeader = false;
  look();
  look();
  streams.delete(2);
  assert.deepEqual(ended, []);
  look();
  assert.deepEqual(ended, [1, 3]);
  assert.equal(timers.length, 0, "no streams are left to check");
  streams.add(4, 8);
  look();
  look();
  assert.deepEqual(ended, [1, 3], "the count restarts");
});
