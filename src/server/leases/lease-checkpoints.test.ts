/**
 * Tests the leader's lease checkpoints and what a new leader waits for, using `LeaseKeeper` with a fake apply thread.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ErrTimeout } from "../../proto/errors/index.js";
import { LeaseHarness, peer } from "./lease-harness.test-support.js";

const checkpoint = -1;

test("the leader checkpoints the remaining TTL of long leases, and a renewal first resets the checkpoint", () => {
  const harness = new LeaseHarness();
  harness.event(7, 1000);
  harness.event(8, 300);
  harness.advance(300_100);
  assert.deepEqual(harness.checkpoints, [[7, 700]]);
  harness.onLeasesChanged = () => void results.push(harness.keeper.keepAlive(5, 7, 0));
  const results: boolean[] = [];
  assert.equal(harness.keeper.keepAlive(5, 7, 0), false, "the checkpoint may be in the log");
  harness.event(7, checkpoint, 700);
  assert.deepEqual(results, []);
  assert.equal(harness.keeper.keepAlive(6, 7, 0), false);
  assert.deepEqual(harness.checkpoints.splice(0), [
    [7, 700],
    [7, 0],
  ]);
  harness.event(7, checkpoint, 0);
  assert.deepEqual(results, [true]);
  assert.match(harness.renewals.at(-1)!, /^call 5: lease 7 for /);
  assert.equal(harness.keeper.renewedCount, 1);
  harness.advance(300_100);
  assert.deepEqual(harness.checkpoints, [[7, 700]]);
});

test("proposes a lost checkpoint of 0 again, but not after losing leadership", () => {
  const harness = new LeaseHarness();
  harness.event(7, 1000, 500);
  assert.equal(harness.keeper.keepAlive(5, 7, 0), false);
  harness.advance(2000);
  assert.equal(harness.keeper.keepAlive(5, 7, 0), false);
  assert.deepEqual(harness.checkpoints, [[7, 0]]);
  harness.advance(1000);
  assert.deepEqual(harness.checkpoints.splice(0), [
    [7, 0],
    [7, 0],
  ]);
  harness.isLeader = false;
  harness.keeper.leadershipChanged(false);
  harness.advance(400_000);
  assert.deepEqual(harness.checkpoints, []);
});

test("a new leader renews nothing until it has applied the previous leader's last checkpoint", () => {
  const harness = new LeaseHarness();
  harness.event(7, 1000);
  harness.keeper.leadershipChanged(false);
  harness.last = 20;
  harness.keeper.leadershipChanged(true);
  const results: boolean[] = [];
  harness.onLeasesChanged = () => void results.push(harness.keeper.keepAlive(5, 7, 0));
  assert.equal(harness.keeper.keepAlive(5, 7, 0), false);
  harness.applied = 10;
  harness.event(7, checkpoint, 400);
  harness.barriers.pop()!(null);
  assert.deepEqual(results, [false]);
  assert.deepEqual(harness.checkpoints, [[7, 0]]);
  harness.applied = 21;
  harness.event(7, checkpoint, 0);
  assert.deepEqual(results, [false, true]);
});

test("a new leader expires no lease and writes no checkpoint until it has applied previous leaders' entries", () => {
  const harness = new LeaseHarness();
  harness.event(7, 1000);
  harness.event(8, 5);
  harness.keeper.leadershipChanged(false);
  harness.keeper.leadershipChanged(true);
  harness.advance(310_000);
  assert.deepEqual([harness.proposed, harness.checkpoints], [[], []]);
  assert.equal(harness.barriers.length, 1, "only one barrier is in flight");
  // The barrier times out, so it is retried.
  harness.barriers.pop()!(new ErrTimeout());
  harness.advance(100);
  assert.deepEqual([harness.proposed, harness.checkpoints], [[], []]);
  harness.barriers.pop()!(null);
  harness.advance(100);
  assert.deepEqual(harness.proposed.length, 1);
  assert.deepEqual(harness.checkpoints, [[7, 691]]);
});

test("lost checkpoints do not block later ones", () => {
  const harness = new LeaseHarness();
  for (let id = 1; id <= 2500; id++) harness.event(id, 1000);
  harness.advance(300_100);
  assert.equal(harness.checkpoints.splice(0).length, 1000, "no more are proposed until these are applied");
  harness.advance(2900);
  assert.equal(harness.checkpoints.length, 0);
  harness.advance(200);
  assert.equal(harness.checkpoints.splice(0).length, 1000);
  harness.advance(3100);
  assert.equal(harness.checkpoints.splice(0).length, 500);
});

test("a new leader reports a lease's remaining TTL only after applying previous leaders' entries", () => {
  const harness = new LeaseHarness();
  harness.event(7, 1000, 400);
  harness.keeper.leadershipChanged(false);
  harness.last = 20;
  harness.keeper.leadershipChanged(true);
  harness.timeToLive(5, 7, 0, false);
  assert.equal(harness.calls.length, 0);
  harness.applied = 10;
  harness.event(7, checkpoint, 0);
  harness.barriers.pop()!(null);
  harness.flush();
  assert.deepEqual([harness.calls[0]!.callId, Math.round(harness.calls[0]!.number)], [5, 1_001_000]);
  // If the barrier times out, the call fails. If another member has become leader by then, the call is forwarded to it.
  harness.keeper.leadershipChanged(true);
  harness.timeToLive(6, 7, 0, false);
  harness.barriers.pop()!(new ErrTimeout());
  assert.deepEqual(harness.failed, [{ callId: 6, text: "etcdserver: request timed out" }]);
  harness.timeToLive(7, 7, 0, false);
  harness.isLeader = false;
  harness.leader = peer;
  harness.keeper.leadershipChanged(false);
  assert.deepEqual(
    harness.network.pending.map(({ request }) => request),
    [{ topic: "leaseTimeToLive", id: 7n, withKeys: false }],
  );
});
