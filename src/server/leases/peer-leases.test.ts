/** Lease calls of other members at their leader, with a stand-in for apply. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { JudgedOp } from "../../apply/index.js";
import { LeaseRig } from "./lease-rig.test-support.js";

const ask = { topic: "renewLease", id: 0x1_0000_0005n } as const;

test("the leader returns a renewed lease's TTL, and reports a missing lease only once that is confirmed", () => {
  const rig = new LeaseRig();
  const answers: unknown[] = [];
  rig.event(5, 20);
  rig.peers.renew({ ...ask, id: 5n }, (answer) => answers.push(answer));
  assert.deepEqual(answers.splice(0), [{ value: 20 }]);
  assert.equal(rig.keeper.renewedCount, 1);
  rig.peers.renew(ask, (answer) => answers.push(answer));
  assert.equal(answers.length, 0, "a previous leader may have granted it");
  rig.barriers.pop()!(null);
  assert.deepEqual(answers, [{ value: null }]);
});

test("a renewal waits for an in-flight revoke, and gets null once leadership is lost", () => {
  const rig = new LeaseRig();
  const answers: unknown[] = [];
  rig.event(5, 2);
  rig.event(6, 2);
  rig.pass(2200);
  for (const id of [5n, 6n]) rig.peers.renew({ ...ask, id }, (answer) => answers.push([id, answer]));
  assert.equal(answers.length, 0);
  rig.event(5, 0);
  rig.barriers.pop()!(null);
  assert.deepEqual(answers.splice(0), [[5n, { value: null }]]);
  rig.leads = false;
  rig.keeper.leadershipChanged(false);
  assert.deepEqual(answers.splice(0), [[6n, null]]);
  rig.peers.renew(ask, (answer) => answers.push(answer));
  assert.deepEqual(answers, [null]);
});

test("returns the TTL from the leader's clock, and the keys from the apply thread at the commit index", () => {
  const rig = new LeaseRig();
  const answers: unknown[] = [];
  rig.event(5, 20);
  rig.pass(1500);
  const question = { topic: "leaseTimeToLive", id: 5n, withKeys: false } as const;
  rig.peers.timeToLive(question, (answer) => answers.push(answer));
  assert.deepEqual(answers.splice(0), [{ value: { ttl: 18, grantedTtl: 20, keys: [] } }]);
  rig.peers.timeToLive({ ...question, withKeys: true }, (answer) => answers.push(answer));
  const { op, id, number: token, minAppliedIndex } = rig.calls.at(-1)!;
  assert.deepEqual([op, id, minAppliedIndex], [JudgedOp.Keys, 5, rig.commit]);
  const [a, b] = [Buffer.from("a"), Buffer.from("b")];
  rig.peers.keysTold({ type: "leaseKeys", token, keys: [a], isLast: false });
  assert.equal(answers.length, 0);
  rig.peers.keysTold({ type: "leaseKeys", token, keys: [b], isLast: true });
  assert.deepEqual(answers, [{ value: { ttl: 18, grantedTtl: 20, keys: [a, b] } }]);
});
