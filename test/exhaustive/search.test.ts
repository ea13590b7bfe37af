import assert from "node:assert/strict";
import { test } from "node:test";
import { mutations } from "../simulation/mutations.js";
import { search } from "./search.js";
import { startStates } from "./start-states.js";
import { loadTransparentRaft } from "./transparent-raft.js";

const RawNode = await loadTransparentRaft();

for (const [name, start] of Object.entries(startStates)) {
  const depth = start.depths[process.env["LONG"] === "1" ? 1 : 0];
  test(`${name}: every sequence of ${depth} steps is safe`, (t) => {
    const { states, counterexample } = search(start, { RawNode, depth, checksDurability: true });
    t.diagnostic(`${states} states`);
    if (counterexample !== null) assert.fail(counterexample);
    assert.ok(states > 10_000, "the start state leaves little to explore");
  });
}

const loadMutant = (mutation: string): Promise<typeof RawNode> =>
  loadTransparentRaft(mutations.find(({ name }) => name === mutation)!.edits);

test("finds a vote request that leaves before its term is durable, and reports the shortest way there", async () => {
  const mutant = await loadMutant("votes requested before the term is durable");
  const start = { prepare: () => {}, events: [{ kind: "timeout", on: [1] }] } as const;
  const { counterexample } = search(start, { RawNode: mutant, depth: 5, checksDurability: true });
  assert.deepEqual(counterexample?.split("\n  "), [
    "durability: member 1 sends MsgVote in term 2 before its vote for itself is durable",
    "member 1: timeout",
    "member 3: MsgPreVote from 1, term 2, index 1",
    "member 1: MsgPreVoteResp from 3, term 2, index 0",
  ]);
});

/** Mutations, each with a start state and the property that it violates there. The durability check is off. */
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
] as const;

for (const [mutation, from, property] of consequences) {
  test(`finds that "${mutation}" violates "${property}"`, async () => {
    const start = startStates[from];
    const options = { RawNode: await loadMutant(mutation), depth: start.depths[0], checksDurability: false };
    assert.match(search(start, options).counterexample ?? "no counterexample", new RegExp(`^${property}: `));
  });
}
