/** Tests leadership transfer, in the section "Elections" of docs/internals/raft.md and §3.10 of Ongaro's thesis. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { none } from "../../src/raft/index.js";
import { change } from "./changes.js";
import { led, T } from "./cluster.js";
import { only, pick } from "./messages.js";

test("the target campaigns without a pre-vote, and members with a live leader vote for it", () => {
  const { cluster, one, two, three } = led();
  one.node.transferLeadership(3n);
  cluster.settle();
  assert.deepEqual(pick(cluster.traffic, "voteRequest", "isPreVote", "isTransfer"), [
    [false, true],
    [false, true],
  ]);
  assert.deepEqual(three.standing, ["leader", 2, 3n]);
  assert.deepEqual([one.node.vote, two.node.vote, one.node.transferee], [3n, 3n, none]);
});

test("TimeoutNow is sent only once the target has acknowledged the last entry", () => {
  const { cluster, one, two } = led();
  cluster.isolate(2n);
  cluster.replicate("a");
  one.node.transferLeadership(2n);
  cluster.settle();
  assert.deepEqual(only(cluster.traffic, "timeoutNow"), []);
  cluster.heal();
  cluster.tick();
  assert.deepEqual(
    [two.standing, two.terms],
    [
      ["leader", 2, 2n],
      [1, 1, 2],
    ],
  );
  assert.equal(one.propose("b"), "ok");
  cluster.settle();
  assert.deepEqual(one.values, ["", "a", "", "b"]);
});

test("an etcd member can request the leadership", () => {
  const { cluster, one, two } = led();
  one.receive(2n, "transferRequest");
  cluster.settle();
  assert.deepEqual(two.standing, ["leader", 2, 2n]);
});

test("during a transfer, the leader refuses its own and forwarded proposals instead of queuing them", () => {
  const { cluster, one, two } = led();
  cluster.loses = (m) => m.kind === "timeoutNow";
  one.node.transferLeadership(3n);
  assert.equal(two.propose("forwarded"), "ok");
  cluster.settle();
  assert.equal(one.propose("own"), "transferring");
  assert.equal(one.node.propose(change("learner", 4n)), "transferring");
  assert.equal(one.receive(2n, "proposal"), "transferring");
  cluster.tick(T);
  cluster.replicate("later");
  assert.deepEqual(one.values, ["", "later"]);
});

test("a transfer ends after T ticks, whenever it starts, and a repeated request does not extend it", () => {
  for (const ticksBefore of [0, T - 2]) {
    const { cluster, one } = led();
    cluster.tick(ticksBefore);
    cluster.isolate(3n);
    one.node.transferLeadership(3n);
    cluster.tick(T - 1);
    one.node.transferLeadership(3n);
    assert.equal(one.node.transferee, 3n);
    cluster.tick();
    assert.deepEqual([one.node.transferee, one.propose("a")], [none, "ok"]);
  }
});

test("a request for another target replaces the transfer, and gets T ticks of its own", () => {
  const { cluster, one } = led();
  cluster.loses = (m) => m.kind === "timeoutNow";
  one.node.transferLeadership(3n);
  cluster.tick(T - 1);
  one.node.transferLeadership(2n);
  cluster.tick(T - 1);
  assert.equal(one.node.transferee, 2n);
  assert.equal(only(cluster.traffic, "timeoutNow").at(-1)!.to, 2n);
});

test("a request for the leader itself ends the transfer", () => {
  const { one } = led();
  for (const to of [3n, 1n]) one.node.transferLeadership(to);
  assert.deepEqual([one.node.transferee, one.propose("a")], [none, "ok"]);
});

test("a transfer ends when its target is removed", () => {
  const { cluster, one } = led();
  cluster.isolate(3n);
  one.node.propose(change("remove", 3n));
  one.node.transferLeadership(3n);
  assert.equal(one.node.transferee, 3n);
  cluster.settle();
  assert.deepEqual([one.node.confState.voters, one.node.transferee, one.propose("a")], [[1n, 2n], none, "ok"]);
});

test("no transfer starts to a learner, an unknown member or the leader itself", () => {
  const { one } = led({ learners: [4n] });
  for (const to of [4n, 9n, 1n]) {
    one.node.transferLeadership(to);
    assert.deepEqual([one.node.transferee, one.drain()], [none, []]);
  }
});

test("a learner ignores TimeoutNow (§4.2.1)", () => {
  const four = led({ learners: [4n] }).cluster.member(4n);
  assert.deepEqual(four.respondTo(1n, "timeoutNow"), []);
  assert.deepEqual(four.standing, ["follower", 1, 1n]);
});
