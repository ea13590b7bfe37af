/** Tests a leader that has applied the removal of member 3, which names learner 4 as its successor. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { EntryBatch } from "../../platform/base/index.js";
import { ConfChangeType } from "../../proto/index.js";
import { readConfChange, type ConfChange, type Member } from "../../state/membership/index.js";
import { ClusterView } from "./cluster-view.js";
import { Vacancy } from "./vacancy.js";

const member: Member = { id: 4n, name: "", peerURLs: ["http://m3:1"], clientURLs: [], isLearner: true };
const context = { member, isPromote: false, maxLearners: 4 };

function harness() {
  let now = 0;
  const proposed: ConfChange[] = [];
  const propose = ({ bytes }: EntryBatch): "ok" => {
    proposed.push(readConfChange(bytes));
    return "ok";
  };
  const raft = { isLeader: true, isInstalling: false, node: { propose } };
  const downgrade = { enabled: false, targetVersion: "" };
  const view = new ClusterView(
    1n,
    { members: [], removedMembers: [3n], clusterVersion: null, downgrade, joined: [], departed: new Set() },
    false,
  );
  view.lastChange = { nodeId: 3n, context: { ...context, replaces: 3n } };
  const replacements = { learnersMax: 4 };
  const vacancy = new Vacancy({
    view,
    raft,
    replacements,
    requests: { flush: () => {} },
    electionMs: 1000,
    nowMs: () => now,
  });
  vacancy.tick();
  const proposedAfter = (ms: number): ConfChange[] => {
    now += ms;
    vacancy.tick();
    return proposed.splice(0);
  };
  return { raft, view, members: view.members as Map<bigint, Member>, replacements, proposedAfter };
}

test("the leader adds the successor if the proposer of the removal does not, and retries", () => {
  const { proposedAfter } = harness();
  const addition = { id: 0n, type: ConfChangeType.AddLearnerNode, nodeId: 4n, context };
  assert.deepEqual([2900, 100, 2900, 100].map(proposedAfter), [[], [addition], [], [addition]]);
});

test("the successor of a replacement's new member continues that replacement", () => {
  const { view, members, proposedAfter } = harness();
  members.set(2n, { ...member, id: 2n, peerURLs: ["http://m2:1"], isLearner: false });
  view.lastChange = null;
  view.lastChange = { nodeId: 3n, context: { ...context, replaces: 2n, onlyIfLearner: true } };
  const [addition] = [0, 3000].flatMap(proposedAfter);
  assert.deepEqual(addition?.context, { ...context, replaces: 2n });
  view.lastChange = addition!;
  members.set(4n, member);
  assert.deepEqual([0, 3000].flatMap(proposedAfter), []);
});

test("another member's rejoin does not cancel the addition", () => {
  const { view, members, proposedAfter } = harness();
  const other = { ...context, member: { ...member, id: 6n, peerURLs: ["http://m5:1"] } };
  view.lastChange = { nodeId: 5n, context: { ...other, replaces: 5n } };
  members.set(6n, other.member);
  view.lastChange = { nodeId: 6n, context: other };
  view.lastChange = { nodeId: 6n, context: { ...other, isPromote: true } };
  assert.deepEqual(
    [0, 3000].flatMap(proposedAfter).map(({ nodeId }) => nodeId),
    [4n],
  );
});

test("observes --max-learners once an etcd member has returned", () => {
  const { members, replacements, proposedAfter } = harness();
  members.set(5n, { ...member, id: 5n, peerURLs: ["http://replica:1"] });
  assert.equal(proposedAfter(3000).length, 1);
  replacements.learnersMax = 1;
  assert.deepEqual(proposedAfter(3000), []);
});

test("adds no successor on a follower, after another change or a snapshot, or if its URL is taken", () => {
  const obstacles: ((parts: ReturnType<typeof harness>) => unknown)[] = [
    ({ raft }) => (raft.isLeader = false),
    ({ raft }) => (raft.isInstalling = true),
    ({ view }) => (view.lastChange = { nodeId: 2n, context: null }),
    ({ view }) => (view.lastChange = null),
    ({ members }) => members.set(5n, { ...member, id: 5n }),
  ];
  for (const obstacle of obstacles) {
    const parts = harness();
    obstacle(parts);
    assert.deepEqual([0, 3000].flatMap(parts.proposedAfter), [], String(obstacle));
  }
});
