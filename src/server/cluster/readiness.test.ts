/** Tests how leader 1 finds out whether learner 4, which replaces member 3, is ready to vote. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterView } from "./cluster-view.js";
import { FakePeers } from "./fake-peers.test-support.js";
import { Readiness } from "./readiness.js";

const members = [1n, 2n, 3n, 4n].map((id) => {
  return { id, name: "m", peerURLs: [], clientURLs: [], isLearner: id === 4n, ...(id === 3n && { replacedBy: 4n }) };
});

function memberWith(localId: bigint, network: FakePeers, storedIndex = 100) {
  const downgrade = { enabled: false, targetVersion: "" };
  const view = new ClusterView(localId, { members, removedMembers: [], clusterVersion: "3.7.0", downgrade });
  const clock = { nowMs: 0 };
  const raft = { commitIndex: 100, storedIndex, node: { progress: () => [] } };
  const readiness = new Readiness({ localId, clusterId: 7n, view, network, raft, nowMs: () => clock.nowMs });
  return { readiness, raft, clock };
}

function check({ blocked = [] as bigint[], running = [2n, 3n], applied = 100 }) {
  const voters = new FakePeers(({ peer, respond }) =>
    respond(blocked.includes(peer.id) ? null : { value: { clusterId: 7n, members } }),
  );
  const learner = memberWith(4n, voters, applied);
  const network = new FakePeers(({ request, respond }) => {
    assert.equal(request.topic, "readiness");
    learner.readiness.report(request, (value) => respond({ value }));
  });
  for (const id of running) network.active.set(id, 0);
  const steps: (string | null)[] = [];
  memberWith(1n, network).readiness.check(members[3]!, (step) => steps.push(step));
  return { ...learner, steps };
}

test("a learner must reach the running voters that stay", () => {
  assert.deepEqual(check({}).steps, [null]);
  assert.deepEqual(check({ blocked: [1n, 2n] }).steps, ["reach the peer URL of 1 and 2"]);
  assert.deepEqual(check({ blocked: [3n] }).steps, [null]);
  assert.deepEqual(check({ blocked: [2n], running: [3n] }).steps, [null]);
});

test("a learner has a second to apply the committed entries (§4.2.1)", () => {
  const quick = check({ applied: 40 });
  quick.readiness.tick();
  quick.raft.storedIndex = 100;
  quick.readiness.tick();
  assert.deepEqual(quick.steps, [null]);
  const slow = check({ applied: 40 });
  slow.clock.nowMs = 1000;
  slow.readiness.tick();
  assert.deepEqual(slow.steps, ["catch up: applied 40 of 100 entries"]);
});

test("a silent learner is not ready, and one that runs etcd must complete a linearizable read", () => {
  const silent = "respond at its peer URL";
  for (const [responses, expected] of [
    [[null], silent],
    [[{ value: null }, null], silent],
    [[{ value: null }, { value: false }], null],
  ] as const) {
    const network = new FakePeers();
    const steps: (string | null)[] = [];
    memberWith(1n, network).readiness.check(members[3]!, (step) => steps.push(step));
    for (const response of responses) network.pending.pop()!.respond(response);
    assert.deepEqual(steps, [expected]);
  }
});
