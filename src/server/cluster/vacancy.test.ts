/** Tests a leader that has applied the removal of member 3, which names learner 4 as its successor. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { EntryBatch } from "../../platform/base/index.js";
import { ConfChangeType } from "../../proto/index.js";
import { readConfChange, type ConfChange, type Member } from "../../state/membership/index.js";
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
  const view = { members: new Map<bigint, Member>(), removed: new Set([3n]) };
  const replacements = { learnersMax: 4 };
  const vacancy = new Vacancy({
    view,
    raft,
    replacements,
    requests: { flush: () => {} },
    electionMs: 1000,
    nowMs: () => now,
  });
  vacancy.changed({ nodeId: 3n, context: { ...context, replaces: 3n } });
  const proposedAfter = (ms: number): ConfChange[] => {
    now += ms;
    vacancy.tick();
    return proposed.splice(0);
  };
  return { vacancy, raft, view, replacements, proposedAfter };
}

test("the leader adds the successor if the proposer of the removal does not, and retries", () => {
  const { proposedAfter } = harness();
  const addition = { id: 0n, type: ConfChangeType.AddLearnerNode, nodeId: 4n, context };
  assert.deepEqual([2900, 100, 2900, 100].map(proposedAfter), [[], [addition], [], [addition]]);
});

test("observes --max-learners once an etcd member has returned", () => {
  const { view, replacements, proposedAfter } = harness();
  view.members.set(5n, { ...member, id: 5n, peerURLs: ["http://replica:1"] });
  assert.equal(proposedAfter(3000).length, 1);
  replacements.learnersMax = 1;
  assert.deepEqual(proposedAfter(3000), []);
});

test("adds no successor on a follower, after another change or a snapshot, or if its URL is taken", () => {
  const obstacles: ((parts: ReturnType<typeof harness>) => unknown)[] = [
    ({ raft }) => (raft.isLeader = false),
    ({ raft }) => (raft.isInstalling = true),
    ({ vacancy }) => vacancy.changed({ nodeId: 2n, context: null }),
    ({ vacancy }) => vacancy.changed(null),
    ({ view }) => view.members.set(5n, { ...member, id: 5n }),
  ];
  for (const obstacle of obstacles) {
    const parts = harness();
    obstacle(parts);
    assert.deepEqual(parts.proposedAfter(3000), [], String(obstacle));
  }
});
