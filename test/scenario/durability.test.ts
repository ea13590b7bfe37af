/** Tests the sections "Inputs and outputs" and "Durability" of docs/internals/raft.md. § refers to Ongaro's thesis. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng, silentLogger } from "../../src/platform/base/index.js";
import { emptyConfState } from "../../src/proto/index.js";
import { none, RaftNode, RaftStateError, type RecoveredState } from "../../src/raft/index.js";
import { change } from "./changes.js";
import { led, started, T } from "./cluster.js";
import type { Member } from "./member.js";
import { appendsTo, entriesOf, indexesOf, kindsOf, pick, proposal } from "./messages.js";

/** Passes entries of term 1 to a follower of member 1, in a group of their own. */
function appendTo(follower: Member, prevIndex: number, count = 1, commit = 1): void {
  const entries = entriesOf(prevIndex + 1, ...Array.from({ length: count }, () => 1));
  assert.equal(follower.receive(1n, "append", { prevIndex, prevTerm: 1, entries, commit }), "ok");
  follower.flush();
}

test("a group of inputs costs one write and one acknowledgment", () => {
  const { cluster, one, two } = led({ appendBytesMax: 1 });
  for (const value of ["a", "b", "c"]) one.propose(value);
  assert.deepEqual([one.outbox, one.writes], [[], []], "appends and writes wait for flush");
  for (const m of one.take()) cluster.deliver(m);
  two.flush();
  for (const { writes } of [one, two])
    assert.deepEqual(
      writes.map(({ entries }) => indexesOf(entries)),
      [[2, 3, 4]],
    );
  assert.deepEqual(pick(two.drain(), "acknowledgment", "index"), [[4]]);
});

test("a leader sends its appends before it starts its own write (§10.2.1)", (t) => {
  const { one } = led();
  const write = one.write.bind(one);
  let sentBefore: string[] = [];
  t.mock.method(one, "write", (...args: Parameters<Member["write"]>) => {
    sentBefore = kindsOf(one.outbox);
    return write(...args);
  });
  one.propose("a");
  one.flush();
  assert.deepEqual(sentBefore, ["append", "append"]);
});

test("a vote request and a vote wait until the term and the vote are durable (§3.8)", () => {
  const { cluster, one, two } = started({ preVote: false });
  one.node.campaign();
  assert.deepEqual([one.take(), one.node.awaitsWrite], [[], true]);
  one.completeWrite();
  cluster.deliver(one.take()[0]!);
  assert.deepEqual([two.take(), two.node.awaitsWrite], [[], true]);
  two.completeWrite();
  assert.deepEqual([kindsOf(two.take()), two.node.awaitsWrite], [["voteResponse"], false]);
  for (const { disk } of [one, two]) assert.deepEqual(disk.hardState, { term: 1, vote: 1n, commit: 0 });
});

test("a candidate wins only after its own vote is durable (§3.8)", () => {
  const sole = started({ voters: [1n] }).one;
  sole.node.campaign();
  const { one } = started({ preVote: false });
  one.node.campaign();
  for (const from of [2n, 3n]) one.receive(from, "voteResponse");
  for (const member of [sole, one]) {
    assert.deepEqual([member.take(), member.node.role], [[], "candidate"]);
    member.work();
    assert.deepEqual(member.standing, ["leader", 1, 1n]);
  }
});

test("acknowledgments, rejections and pre-vote responses wait for every earlier write", () => {
  const { two } = led();
  appendTo(two, 1);
  two.receive(1n, "append", { prevIndex: 9, prevTerm: 1 });
  two.flush();
  two.node.stepDown();
  two.receive(3n, "voteRequest", { term: 2, isPreVote: true, lastIndex: 2, lastTerm: 1 });
  assert.deepEqual(two.take(), []);
  two.completeWrite();
  assert.deepEqual(kindsOf(two.take()).sort(), ["acknowledgment", "rejection", "voteResponse"]);
});

test("a response waits for the writes before it, but not for later ones", () => {
  const { two } = led();
  for (const prevIndex of [1, 2, 3]) appendTo(two, prevIndex);
  two.completeWrite();
  assert.deepEqual([pick(two.take(), "acknowledgment", "index"), two.node.durableIndex], [[[2]], 2]);
  two.node.durable(two.writes.at(-1)!.number + 5);
  assert.deepEqual([pick(two.take(), "acknowledgment", "index").at(-1), two.node.durableIndex], [[4], 4]);
});

test("pre-vote requests, heartbeat responses, proposals and read requests wait for no write", () => {
  const { two } = led();
  appendTo(two, 1);
  two.receive(3n, "heartbeat", { term: 2 });
  two.propose("a");
  two.read("r");
  assert.deepEqual(kindsOf(two.take()).sort(), ["heartbeatResponse", "proposal", "readRequest"]);
  two.node.campaign();
  assert.deepEqual(pick(two.take(), "voteRequest", "isPreVote"), [[true], [true]]);
});

test("a leader whose WAL hangs still replicates, confirms reads and transfers its leadership", () => {
  const { cluster, one, two, three } = led();
  one.isWalStalled = true;
  cluster.replicate("a");
  cluster.tick(2 * T);
  two.read("r");
  cluster.settle();
  assert.deepEqual([two.values, two.reads.get("r")], [["", "a"], 2]);
  one.node.transferLeadership(3n);
  cluster.settle();
  assert.equal(three.node.role, "leader");
});

test("while the WAL hangs, repeated messages add no write, and one response of each kind waits", () => {
  const { two } = led();
  two.isWalStalled = true;
  appendTo(two, 1, 3);
  for (let i = 0; i < 100; i++) {
    two.respondTo(1n, "append", { prevIndex: 1 + (i % 3), prevTerm: 1 });
    two.respondTo(1n, "append", { prevIndex: 10 + i, prevTerm: 1 });
    two.respondTo(3n, "voteRequest");
  }
  assert.equal(two.writes.length, 1);
  two.completeWrite();
  const sent = two.take();
  assert.deepEqual(kindsOf(sent).sort(), ["acknowledgment", "rejection", "voteResponse"]);
  assert.deepEqual([pick(sent, "acknowledgment", "index"), pick(sent, "rejection", "prevIndex")], [[[4]], [[109]]]);
});

test("a candidate whose WAL hangs does not start over, so its writes do not pile up", () => {
  const { one } = started({ preVote: false });
  one.isWalStalled = true;
  for (let i = 0; i < 10 * T; i++) {
    one.tick();
    assert.deepEqual(one.drain(), []);
  }
  assert.deepEqual([one.standing, one.writes.length], [["candidate", 1, none], 1]);
});

test("a pre-vote response does not replace a vote that waits for the same write", () => {
  const { one } = started();
  one.receive(2n, "voteRequest", { term: 1 });
  const sent = one.respondTo(2n, "voteRequest", { term: 2, isPreVote: true });
  assert.deepEqual(pick(sent, "voteResponse", "term", "isPreVote"), [
    [1, false],
    [2, true],
  ]);
});

test("of the acknowledgments that wait for one write, that of the latest term is kept", () => {
  const { two } = led();
  two.receive(1n, "append", { prevIndex: 1, prevTerm: 1, entries: entriesOf(2, 1, 1, 1) });
  two.receive(1n, "append", { term: 3, prevIndex: 1, prevTerm: 1, entries: entriesOf(2, 3) });
  assert.deepEqual(pick(two.drain(), "acknowledgment", "term", "index"), [[3, 2]]);
});

test("the host may send the acknowledgment for a write with entries, and Raft then does not", () => {
  const { two } = led();
  two.sendsAcknowledgments = true;
  appendTo(two, 1, 2);
  assert.deepEqual(pick(two.writes[0]!.acknowledgments, "acknowledgment", "to", "term", "index"), [[1n, 1, 3]]);
  assert.deepEqual(kindsOf(two.drain()), ["acknowledgment"]);
  two.receive(3n, "append", { term: 2, prevIndex: 3, prevTerm: 1 });
  two.flush();
  assert.deepEqual([two.writes[0]!.acknowledgments, kindsOf(two.drain())], [[], ["acknowledgment"]]);
});

test("a change of the commit index alone is written only when the host asks for it, and once", () => {
  const { cluster } = led();
  cluster.replicate("a");
  for (const member of cluster.members) {
    assert.deepEqual([member.node.commitIndex, member.disk.hardState.commit], [2, 1]);
    member.node.saveCommit();
    member.node.saveCommit();
    assert.deepEqual(
      member.writes.map(({ hardState, entries }) => [hardState, entries]),
      [[{ term: 1, vote: 1n, commit: 2 }, []]],
    );
    member.tick();
    member.flush();
    assert.equal(member.node.awaitsWrite, false);
  }
});

test("no response waits for a write of the commit index alone", () => {
  const { two } = led();
  two.node.saveCommit();
  two.receive(1n, "append", { prevIndex: 1, prevTerm: 1, commit: 1 });
  assert.deepEqual([kindsOf(two.take()), two.writes.length], [["acknowledgment"], 1]);
});

test("a leader counts itself only up to its durable index (§10.2.1)", () => {
  const { cluster, one } = led();
  one.isWalStalled = true;
  cluster.isolate(3n);
  cluster.replicate("a");
  assert.deepEqual([one.node.commitIndex, one.progressOf(1n).match, one.node.awaitsWrite], [1, 1, true]);
  one.completeWrite();
  one.flush();
  assert.deepEqual([one.node.commitIndex, one.progressOf(1n).match, one.node.awaitsWrite], [2, 2, false]);
});

test("followers can commit an entry before the leader's write, which applies it only if the host asks (§10.2.1)", () => {
  const { cluster, one } = led();
  one.isWalStalled = true;
  cluster.replicate("a");
  assert.deepEqual([one.node.commitIndex, one.node.durableIndex, one.values, one.node.awaitsWrite], [2, 1, [""], true]);
  one.isAheadOfWal = true;
  cluster.settle();
  assert.deepEqual(one.values, ["", "a"]);
});

test("a configuration change is not applied ahead of the WAL, nor is anything after it", () => {
  const { cluster, one } = led();
  one.isWalStalled = one.isAheadOfWal = true;
  one.propose("a");
  one.node.propose(change("learner", 4n));
  cluster.settle();
  cluster.replicate("b");
  assert.deepEqual([one.node.commitIndex, one.node.applyingIndex], [4, 2]);
  one.completeWrite();
  cluster.settle();
  assert.deepEqual([one.node.durableIndex, one.node.appliedIndex], [3, 4]);
});

test("replacing entries moves the durable index back, and their write in flight does not advance it", () => {
  const { one } = started({ logs: [[1, 1, 1]] });
  one.receive(2n, "append", { prevIndex: 3, prevTerm: 1, entries: entriesOf(4, 1) });
  one.flush();
  one.receive(3n, "append", { term: 2, prevIndex: 1, prevTerm: 1, entries: entriesOf(2, 2, 2, 2), commit: 4 });
  one.flush();
  assert.equal(one.node.durableIndex, 1);
  one.completeWrite();
  one.flush();
  assert.deepEqual([one.node.durableIndex, one.node.applyingIndex], [1, 1]);
  one.work();
  assert.deepEqual([one.node.durableIndex, one.values], [4, ["1/1", "2/2", "3/2", "4/2"]]);
});

test("an entry that is replaced and then restored is durable only with its last write", () => {
  const { one } = started();
  for (const [term, entryTerm, commit] of [
    [1, 1, 0],
    [2, 2, 0],
    [3, 1, 1],
  ] as const) {
    assert.equal(one.receive(2n, "append", { term, entries: entriesOf(1, entryTerm), commit }), "ok");
    one.flush();
  }
  const positions = one.writes.slice().map(() => {
    one.completeWrite();
    one.flush();
    return [one.node.durableIndex, one.node.applyingIndex];
  });
  assert.deepEqual(positions, [
    [0, 0],
    [0, 0],
    [1, 1],
  ]);
});

test("a leader that crashes before its write gets the entry back from its successor", () => {
  const { cluster, one } = led();
  one.isWalStalled = true;
  cluster.replicate("a");
  one.restart();
  one.isWalStalled = false;
  assert.deepEqual(one.terms, [1]);
  cluster.tick(2 * T);
  assert.deepEqual([one.terms, one.node.appliedIndex], [[1, 1, 2], 3]);
});

test("a sole voter commits a proposal when it is durable, and never copies its bytes", () => {
  const { one } = led({ voters: [1n], learners: [2n] });
  const batch = proposal("a", "bb", "ccc");
  assert.equal(one.node.propose(batch), "ok");
  assert.deepEqual([appendsTo(2n, one.take()), one.node.commitIndex], [["1: 2 3 4"], 1]);
  const [written] = one.writes[0]!.entries;
  assert.deepEqual([written!.term, written!.firstIndex], [1, 2]);
  assert.equal(written!.bytes, batch.bytes);
  one.completeWrite();
  one.node.flush();
  assert.deepEqual([one.node.commitIndex, one.writes], [4, []]);
  assert.equal(one.node.takeCommitted(false)[0]!.bytes, batch.bytes);
});

test("writes and applies overlap (§10.2.1)", () => {
  const { one } = led({ voters: [1n] });
  for (const values of [["a"], ["b"], ["c", "d"]]) {
    one.propose(...values);
    one.flush();
  }
  assert.equal(one.writes.length, 3);
  for (let i = 0; i < 2; i++) one.completeWrite();
  one.flush();
  assert.deepEqual([one.node.commitIndex, one.node.applyingIndex, one.node.appliedIndex], [3, 3, 1]);
  one.work();
  assert.deepEqual(one.values, ["", "a", "b", "c", "d"]);
});

test("the host is given only a limited number of bytes that are not applied yet", () => {
  const { cluster, one } = led({ applyingBytesMax: 25 });
  one.isApplyStalled = true;
  one.propose(...["a", "b", "c", "d"].map((letter) => letter.repeat(10)));
  cluster.settle();
  assert.deepEqual([one.node.commitIndex, one.node.applyingIndex], [5, 3]);
  one.applyNext();
  one.flush();
  assert.equal(one.node.applyingIndex, 4);
});

test("a restart applies only the entries that the state machine lacks", () => {
  const { cluster, one } = led({ voters: [1n] });
  one.isApplyStalled = true;
  cluster.replicate("x", "y", "z");
  for (let i = 0; i < 2; i++) one.applyNext();
  one.save();
  one.restart();
  one.isApplyStalled = false;
  assert.deepEqual([one.disk.hardState.commit, one.node.commitIndex], [1, 3], "applied entries are committed");
  cluster.settle();
  assert.deepEqual(one.values, ["", "x", "y"]);
  cluster.campaign(1n);
  assert.deepEqual([one.values, one.node.term], [["", "x", "y", "z", ""], 2]);
});

function recover(state: Partial<RecoveredState>): RaftNode {
  const limits = {
    appendBytesMax: 1,
    windowAppendsMax: 1,
    windowBytesMax: 1,
    applyingBytesMax: 1,
    unappliedBytesMax: 1,
    catchUpBytesMax: Infinity,
    catchUpGraceTicks: 0,
  };
  const settings = {
    ...limits,
    id: 1n,
    electionTicks: T,
    preVote: true,
    prng: new SeededPrng(1),
    logger: silentLogger,
  };
  const hardState = { term: 2, vote: none, commit: 0 };
  const empty = { hardState, prevIndex: 0, prevTerm: 0, entries: [], appliedIndex: 0, confState: emptyConfState };
  return new RaftNode(settings, started().one, { ...empty, ...state });
}

test("a new member campaigns only after it has applied the change that makes it a voter", () => {
  const node = recover({ hardState: { term: 1, vote: none, commit: 1 }, entries: [change("add", 1n).at(1, 1)] });
  node.campaign();
  node.flush();
  assert.deepEqual([node.role, indexesOf(node.takeCommitted(false))], ["follower", [1]]);
  node.confChangeApplied(1, { ...emptyConfState, voters: [1n] });
  node.campaign();
  assert.deepEqual([node.role, node.term], ["candidate", 2]);
});

test("a member whose last entry is of a later term than its hard state starts in that term, without a vote", () => {
  const node = recover({ hardState: { term: 2, vote: 3n, commit: 0 }, entries: entriesOf(1, 3) });
  assert.deepEqual([node.term, node.vote], [3, none]);
});

test("a member needs an ID, and an election timeout of at least two ticks", () => {
  assert.throws(() => started({ voters: [none] }), /member ID/);
  assert.throws(() => started({ electionTicks: 1 }), /election timeout/);
});

test("inconsistent state from disk is rejected with RaftStateError", () => {
  const entries = entriesOf(1, 1, 2);
  assert.equal(recover({ entries, appliedIndex: 2 }).durableIndex, 2);
  const cases: Record<string, Partial<RecoveredState>> = {
    "committed entries are missing": { entries, hardState: { term: 2, vote: none, commit: 3 } },
    "applied entries are missing": { entries, appliedIndex: 3 },
    "unapplied entries are compacted": { prevIndex: 2, prevTerm: 1, appliedIndex: 1 },
    "the first entry is missing": { entries: entriesOf(2, 1) },
    "terms decrease": { entries: entriesOf(1, 2, 1) },
  };
  for (const [name, state] of Object.entries(cases)) assert.throws(() => recover(state), RaftStateError, name);
});
