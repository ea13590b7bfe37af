import assert from "node:assert/strict";
import { test } from "node:test";
import { raftMutations } from "../simulation/mutations-raft.js";
import { search } from "./search.js";
import { startStates } from "./start-states.js";
import { loadTransparentRaft } from "./transparent-raft.js";
import { isLongRun } from "../../src/platform/base/test-tier.test-support.js";

const RaftNode = await loadTransparentRaft();

for (const [name, start] of Object.entries(startStates)) {
  const depth = start.depths[isLongRun() ? 1 : 0];
  test(`${name}: every sequence of ${depth} steps is safe`, (t) => {
    const { states, counterexample } = search(start, { RaftNode, depth, checksDurability: true });
    t.diagnostic(`${states} states`);
    if (counterexample !== null) assert.fail(counterexample);
    assert.ok(states > 10_000, "the start state leaves little to explore");
  });
}

const loadMutant = (mutation: string): Promise<typeof RaftNode> =>
  loadTransparentRaft(raftMutations.find(({ name }) => name === mutation)!.edits);

test("finds a vote request that leaves before its term is durable, and reports the shortest way there", async () => {
  const mutant = await loadMutant("votes requested before the term is durable");
  const start = { prepare: () => {}, events: [{ kind: "timeout", on: [1] }] } as const;
  const { counterexample } = search(start, { RaftNode: mutant, depth: 5, checksDurability: true });
  assert.deepEqual(counterexample?.split("\n  "), [
    "durability: member 1 sends voteRequest in term 2 before its vote for itself is durable",
    "member 1: timeout",
    "member 3: voteRequest from 1, isPreVote, lastIndex 1, lastTerm 1, term 2",
    "member 1: voteResponse from 3, isGranted, isPreVote, term 2",
  ]);
});

const notEntered = "a joint configuration that the old voters have not entered";
const partlyLeft = "a joint configuration that only the new voters have left";
const snapshotInFlight = "a snapshot in flight, and an entry after it";
const snapshotForLeader = "a snapshot with a new configuration, for a deposed leader with writes in flight";

/**
 * Mutations, each with a start state and the property that it violates there. Unless that property is durability, its
 * check is off.
 */
const consequences = [
  ["votes requested before the term is durable", "a candidate whose term is not durable", "one leader per term"],
  ["vote forgotten at a restart", "two candidates without pre-vote", "one leader per term"],
  ["vote sent before it is durable", "two candidates without pre-vote", "one leader per term"],
  ["acknowledge before fsync", "a write in flight, with reports of the leader's exit", "commit by a quorum"],
  ["leader counts itself before fsync", "a write in flight, with reports of the leader's exit", "commit by a quorum"],
  ["commit of entries of old terms", "conflicting entries of earlier terms", "leader completeness"],
  ["ReadIndex without a quorum", "reads in a minority of five members", "linearizable reads"],
  ["ReadIndex before a commit in the current term", "reads while a deposed leader is running", "linearizable reads"],
  ["a follower's ReadIndex counts as a quorum", "reads in a minority of five members", "linearizable reads"],
  ["an earlier round of heartbeats confirms a read", "a second read after a change of leader", "linearizable reads"],
  ["a duplicated vote counts twice", "a duplicated message in an election among five members", "one leader per term"],
  ["elected by half", "two candidates without pre-vote", "one leader per term"],
  ["votes twice in one term", "two candidates without pre-vote", "one leader per term"],
  ["votes for a shorter log", "conflicting entries of earlier terms", "leader completeness"],
  ["half of the voters commit an entry", "a write in flight, with reports of the leader's exit", "commit by a quorum"],
  ["append without checking the preceding entry", "conflicting entries of earlier terms", "log matching"],
  ["heartbeats commit entries that a follower may lack", snapshotInFlight, "acknowledged entries stay"],
  ["a write in flight counts for replaced entries", "a deposed leader with writes in flight", "durability"],

  ["config changes overlap", "two removals in a row, and a new leader", "committed entries never change"],
  [
    "a member campaigns before it has applied a committed change",
    "a follower that has applied neither of two removals",
    "leader completeness",
  ],
  ["a configuration change is applied ahead of the WAL", "a committed promotion, followed by a removal", "durability"],
  ["Raft still counts a removed member", "the leader's own removal", "configuration"],
  ["a leader of two voters commits its own removal", "the removal of the leader of two voters", "durability"],
  [
    "the removal of the only peer is committed before the WAL records that",
    "the removal of the follower of two voters",
    "durability",
  ],
  ["one half of a joint configuration decides", notEntered, "linearizable reads"],
  ["commits ignore the old voters of a joint configuration", notEntered, "committed entries never change"],
  ["elections ignore the old voters of a joint configuration", notEntered, "one leader per term"],
  ["reads ignore the old voters of a joint configuration", notEntered, "linearizable reads"],
  ["commits ignore the new voters of a joint configuration", partlyLeft, "commit by a quorum"],
  ["elections ignore the new voters of a joint configuration", partlyLeft, "one leader per term"],
  ["reads ignore the new voters of a joint configuration", partlyLeft, "linearizable reads"],

  ["snapshot acknowledged before its mark is durable", snapshotInFlight, "acknowledged entries stay"],
  ["entries are applied before the snapshot that precedes them is durable", snapshotInFlight, "apply in order"],
  ["a write in flight counts for entries that a snapshot has replaced", snapshotForLeader, "durability"],
  ["the configuration from before a snapshot is kept", snapshotForLeader, "configuration"],
] as const;

for (const [mutation, from, property] of consequences) {
  test(`finds that "${mutation}" violates "${property}"`, async () => {
    const start = startStates[from];
    const options = {
      RaftNode: await loadMutant(mutation),
      depth: start.depths[0],
      checksDurability: property === "durability",
    };
    assert.match(search(start, options).counterexample ?? "no counterexample", new RegExp(`^${property}: `));
  });
}
