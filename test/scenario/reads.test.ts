/** Tests reads, in the section "Proposals and reads" of docs/internals/raft.md and §6.4 of Ongaro's thesis. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeReadContext } from "../../src/raft/index.js";
import { inRole, led, started, type ClusterOptions } from "./cluster.js";
import { kindsOf, only, pick } from "./messages.js";

test("a read has the commit index of its arrival, and is confirmed by a quorum of heartbeat responses", () => {
  const { cluster, one } = led({ learners: [4n] });
  cluster.replicate("a");
  cluster.loses = (m) => m.kind === "heartbeat" && m.to !== 4n;
  one.read("r");
  cluster.replicate("b");
  assert.deepEqual([one.node.commitIndex, one.reads.size], [3, 0], "the learner's response does not count");
  cluster.isolate(3n);
  cluster.tick();
  assert.deepEqual([...one.reads], [["r", 2]], "the next tick repeats the round");
});

test("the reads of one group share a round of heartbeats, and are confirmed in order", () => {
  const { cluster, one } = led();
  for (const name of ["a", "b", "c"]) one.read(name);
  cluster.settle();
  assert.deepEqual(pick(cluster.traffic, "heartbeat", "to"), [[2n], [3n]]);
  assert.deepEqual([...one.reads.keys()], ["a", "b", "c"]);
});

test("a response counts for the reads that arrived before its round was sent, and for no later one", () => {
  const { one } = led();
  const rounds = ["a", "b", "c"].map((name) => {
    one.read(name);
    return only(one.take(), "heartbeat")[0]!.context;
  });
  one.read("d");
  one.respondTo(2n, "heartbeatResponse", { context: rounds[1]! });
  assert.deepEqual([...one.reads.keys()], ["a", "b"]);
  for (const context of [rounds[0]!, rounds[1]!, null, Uint8Array.of(1), encodeReadContext(2 ** 40)]) {
    one.receive(3n, "heartbeatResponse", { context });
    one.drain();
  }
  assert.deepEqual([...one.reads.keys()], ["a", "b"]);
});

test("a leader keeps a limited number of pending reads, and drops further ones", () => {
  const { cluster, one } = led();
  for (let i = 0; i < 20_000; i++) one.read(`${i}`);
  cluster.settle();
  assert.deepEqual([one.reads.has("0"), one.reads.has("19999")], [true, false]);
});

test("a follower returns a heartbeat's context unchanged", () => {
  const context = Buffer.from("any length at all");
  assert.deepEqual(pick(led().two.respondTo(1n, "heartbeat", { context }), "heartbeatResponse", "context"), [
    [context],
  ]);
});

test("a deposed leader confirms no read", () => {
  const { cluster, one, two, three } = led();
  cluster.isolate(1n);
  for (const { node } of [two, three]) node.leaderExited();
  cluster.settle();
  cluster.replicate("a");
  cluster.heal();
  one.read("stale");
  cluster.settle();
  assert.deepEqual([one.node.role, one.reads.size], ["follower", 0]);
});

test("a re-elected leader has forgotten its reads and its streams", () => {
  const { cluster, one } = led();
  cluster.replicate("a");
  const matches = (): number[] => one.node.progress().map(({ match }) => match);
  assert.deepEqual(matches(), [2, 2, 2]);
  cluster.isolate(1n);
  one.read("of term 1");
  cluster.settle();
  cluster.loses = (m) => m.kind === "acknowledgment";
  cluster.reelect(1n);
  assert.deepEqual(
    [one.standing, matches()],
    [
      ["leader", 2, 1n],
      [3, 0, 0],
    ],
  );
  cluster.heal();
  one.read("of term 2");
  cluster.tick(2);
  assert.deepEqual([...one.reads], [["of term 2", 3]]);
});

test("a read waits for the new leader's empty entry, and has at least its index", () => {
  const { cluster, one, two } = started({ logs: [[1, 1], [1, 1], [1]] });
  cluster.loses = (m) => m.kind === "acknowledgment";
  cluster.campaign(1n);
  one.read("own");
  two.read("forwarded");
  cluster.tick();
  assert.deepEqual([...one.reads, ...two.reads], []);
  cluster.heal();
  cluster.tick();
  assert.deepEqual([one.reads.get("own"), two.reads.get("forwarded")], [3, 3]);
});

test("a follower forwards its own read with its term, and another member's request unchanged", () => {
  const { cluster, two, three } = led();
  two.read("own");
  assert.deepEqual(pick(two.take(), "readRequest", "from", "to", "readerTerm"), [[2n, 1n, 1]]);
  const forwarded = two.respondTo(3n, "readRequest", { context: Buffer.from("of 3"), readerTerm: 0 });
  assert.deepEqual(pick(forwarded, "readRequest", "from", "to", "readerTerm"), [[3n, 1n, 0]]);
  cluster.deliver(forwarded[0]!);
  cluster.settle();
  assert.deepEqual([[...two.reads], [...three.reads]], [[], [["of 3", 1]]]);
});

test("a member without a leader drops reads", () => {
  for (const one of [started().one, inRole("preCandidate"), inRole("candidate")]) {
    one.read("own");
    assert.deepEqual(one.respondTo(3n, "readRequest"), []);
    assert.deepEqual(kindsOf(one.respondTo(2n, "heartbeat", { term: 5 })), ["heartbeatResponse"]);
    assert.equal(one.reads.size, 0);
  }
});

/** Returns whether a read at member 2 is confirmed while every heartbeat is lost. */
function needsNoRound(options: ClusterOptions): boolean {
  const { cluster, two } = led(options);
  cluster.loses = (m) => m.kind === "heartbeat";
  two.read("r");
  cluster.settle();
  const isConfirmed = two.reads.size === 1;
  assert.equal(only(cluster.traffic, "heartbeat").length === 0, isConfirmed);
  cluster.heal();
  cluster.tick();
  assert.deepEqual([...two.reads], [["r", 1]]);
  return isConfirmed;
}

test("a follower's request replaces the round only if that follower and the leader are a quorum", () => {
  assert.equal(needsNoRound({ voters: [1n, 2n, 3n] }), true);
  assert.equal(needsNoRound({ voters: [1n], learners: [2n] }), true);
  assert.equal(needsNoRound({ voters: [1n, 2n, 3n, 4n] }), false);
  assert.equal(needsNoRound({ voters: [1n, 3n, 4n], learners: [2n] }), false);
});

test("a request that states another term, or none, needs a round", () => {
  const { one } = led({ term: 4 });
  for (const readerTerm of [0, 4, 6])
    assert.deepEqual(kindsOf(one.respondTo(2n, "readRequest", { readerTerm })), ["heartbeat", "heartbeat"]);
});

test("a follower's request confirms no other read", () => {
  const { cluster, one, two } = led();
  cluster.loses = (m) => m.kind === "heartbeat";
  one.read("own");
  two.read("forwarded");
  cluster.settle();
  assert.deepEqual([[...one.reads.keys()], [...two.reads.keys()]], [[], ["forwarded"]]);
});

test("a sole voter confirms a read without a message or a write", () => {
  const { one } = led({ voters: [1n], learners: [2n] });
  one.read("r");
  assert.deepEqual([one.take(), one.writes, [...one.reads]], [[], [], [["r", 1]]]);
});

test("a restarted sole voter serves no read before its first commit, so reads see acknowledged writes", () => {
  const { cluster, one } = led({ voters: [1n] });
  one.propose("x", "y");
  cluster.settle();
  one.restart();
  assert.equal(one.node.commitIndex, 1, "the commit index in the WAL is stale");
  one.node.campaign();
  one.flush();
  one.completeWrite();
  assert.equal(one.node.role, "leader");
  one.read("r");
  one.flush();
  assert.equal(one.reads.size, 0);
  one.work();
  assert.deepEqual([...one.reads], [["r", 4]]);
});
