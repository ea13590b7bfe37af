/** Tests how the leader serves forwarded lease RPCs, with a fake apply thread. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { InternalOp } from "../../apply/index.js";
import { LeaseHarness } from "./lease-harness.test-support.js";

const renewRequest = { topic: "renewLease", id: 0x1_0000_0005n } as const;

test("the leader returns a renewed lease's TTL, and reports a missing lease only once that is confirmed", () => {
  const harness = new LeaseHarness();
  const responses: unknown[] = [];
  harness.event(5, 20);
  harness.peers.renew({ ...renewRequest, id: 5n }, (response) => responses.push(response));
  assert.deepEqual(responses.splice(0), [{ value: 20 }]);
  assert.equal(harness.keeper.renewedCount, 1);
  harness.peers.renew(renewRequest, (response) => responses.push(response));
  assert.equal(responses.length, 0, "a previous leader may have granted it");
  harness.barriers.pop()!(null);
  assert.deepEqual(responses, [{ value: null }]);
});

test("a renewal waits for an in-flight revoke, and gets null once leadership is lost", () => {
  const harness = new LeaseHarness();
  const responses: unknown[] = [];
  harness.event(5, 2);
  harness.event(6, 2);
  harness.advance(2200);
  for (const id of [5n, 6n]) harness.peers.renew({ ...renewRequest, id }, (response) => responses.push([id, response]));
  assert.equal(responses.length, 0);
  harness.event(5, 0);
  harness.barriers.pop()!(null);
  assert.deepEqual(responses.splice(0), [[5n, { value: null }]]);
  harness.isLeader = false;
  harness.keeper.leadershipChanged(false);
  assert.deepEqual(responses.splice(0), [[6n, null]]);
  harness.peers.renew(renewRequest, (response) => responses.push(response));
  assert.deepEqual(responses, [null]);
});

test("returns the TTL from the leader's clock, and the keys from the apply thread at the commit index", () => {
  const harness = new LeaseHarness();
  const responses: unknown[] = [];
  harness.event(5, 20);
  harness.advance(1500);
  const request = { topic: "leaseTimeToLive", id: 5n, withKeys: false } as const;
  harness.peers.timeToLive(request, (response) => responses.push(response));
  assert.deepEqual(responses.splice(0), [{ value: { ttl: 18, grantedTtl: 20, keys: [] } }]);
  harness.peers.timeToLive({ ...request, withKeys: true }, (response) => responses.push(response));
  const { op, id, number: token, minAppliedIndex } = harness.calls.at(-1)!;
  assert.deepEqual([op, id, minAppliedIndex], [InternalOp.Keys, 5, harness.commit]);
  const [a, b] = [Buffer.from("a"), Buffer.from("b")];
  harness.peers.handleLeaseKeys({ type: "leaseKeys", token, keys: [a], isLast: false });
  assert.equal(responses.length, 0);
  harness.peers.handleLeaseKeys({ type: "leaseKeys", token, keys: [b], isLast: true });
  assert.deepEqual(responses, [{ value: { ttl: 18, grantedTtl: 20, keys: [a, b] } }]);
});

test("does not confirm a forwarded renewal of a lease whose revoke has been applied", () => {
  const harness = new LeaseHarness();
  const responses: unknown[] = [];
  harness.event(1, 20);
  harness.onNextPoll = () => harness.event(1, 0);
  harness.peers.renew({ topic: "renewLease", id: 1n }, (response) => responses.push(response));
  harness.barriers[0]?.(null);
  assert.deepEqual(responses, [{ value: null }]);
});
