/** Tests when a follower forwards a call to the leader again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "../../state/membership/index.js";
import { LeaderCalls } from "./leader-calls.js";

test("only a call that allows it is forwarded again while an attempt is in flight", () => {
  let now = 0;
  const calls = new LeaderCalls({
    nowMs: () => now,
    timeoutMs: 7000,
    raft: { isLeader: false, leader: 2n },
    // The calls do not read the member.
    view: { members: new Map([[2n, {} as Member]]) },
  });
  const attempts: string[] = [];
  const callOf = (name: string) => ({
    runLocally: () => assert.fail("ran on a follower"),
    forward: () => void attempts.push(`${name} at ${now}`),
    fail: assert.ifError,
  });
  const renewal = { ...callOf("renewal"), resendMs: 2000 };
  calls.begin(renewal);
  calls.begin(callOf("promotion"));
  for (now = 1000; now <= 3000; now += 1000) calls.tick();
  assert.equal(calls.end(renewal), true);
  assert.equal(calls.end(renewal), false, "the second response is ignored");
  calls.tick();
  assert.deepEqual(attempts, ["renewal at 0", "promotion at 0", "renewal at 2000"]);
});

test("a call that allows it is forwarded to a new leader at once", () => {
  const raft = { isLeader: false, leader: 2n };
  // The calls read only the member's ID.
  const members = new Map([2n, 3n].map((id) => [id, { id } as Member]));
  const calls = new LeaderCalls({ nowMs: () => 0, timeoutMs: 7000, raft, view: { members } });
  const attempts: string[] = [];
  const callOf = (name: string) => ({
    runLocally: () => assert.fail("ran on a follower"),
    forward: ({ id }: Member) => void attempts.push(`${name} to ${id}`),
    fail: assert.ifError,
  });
  calls.begin({ ...callOf("renewal"), resendMs: 2000 });
  calls.begin(callOf("promotion"));
  for (raft.leader of [0n, 3n, 3n]) calls.tick();
  assert.deepEqual(attempts, ["renewal to 2", "promotion to 2", "renewal to 3"]);
});
