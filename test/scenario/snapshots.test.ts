/** Tests compaction and snapshots, as docs/internals/raft.md and §5 of Ongaro's thesis describe them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyConfState } from "../../src/proto/index.js";
import type { Message, Snapshot } from "../../src/raft/index.js";
import { led, started, T, type Scene } from "./cluster.js";
import { appendsTo, entriesOf, kindsOf, noBytes, only, pick } from "./messages.js";

function snapshotAt(index: number, term: number, voters = [1n, 2n, 3n]): { snapshot: Snapshot } {
  return { snapshot: { index, term, confState: { ...emptyConfState, voters }, data: noBytes } };
}

const acknowledged = (messages: readonly Message[]): unknown[] => pick(messages, "acknowledgment", "index").flat();

/** Returns a cluster whose leader has compacted up to entry 4, of which the isolated member 3 has only entry 1. */
function compacted(): Scene {
  const scene = led();
  scene.cluster.isolate(3n);
  scene.cluster.replicate("a", "b", "c");
  scene.one.compact();
  return scene;
}

/** Returns a cluster whose leader is sending the snapshot at entry 4 to member 3. */
function transferring(): Scene {
  const scene = compacted();
  const sent = scene.one.respondTo(3n, "rejection", { prevIndex: 4, hintIndex: 1, hintTerm: 1 });
  assert.deepEqual([kindsOf(sent), scene.one.progressOf(3n).mode], [["snapshot"], "snapshot"]);
  return scene;
}

test("compaction drops entries from memory, and keeps the term of the last one", () => {
  const { cluster, one } = led();
  one.propose("a", "bb", "ccc", "dddd");
  cluster.settle();
  const { log } = one.node;
  assert.deepEqual(
    [0, 2, 4, 5].map((index) => log.bytesAfter(index)),
    [10, 9, 4, 0],
  );
  for (const index of [3, 2, 3]) one.node.compact(index);
  assert.deepEqual([log.prevIndex, log.lastIndex, log.bytesAfter(0)], [3, 5, 7]);
  assert.deepEqual(
    [2, 3, 5, 6].map((index) => log.termAt(index)),
    [-1, 1, 1, -1],
  );
  assert.deepEqual([log.indexBeforeNewest(Infinity), log.indexBeforeNewest(0), log.indexBeforeNewest(0, 4)], [3, 5, 4]);
});

test("compacting an entry that is not applied fails an assertion", () => {
  const { cluster, one } = led();
  one.isApplyStalled = true;
  cluster.replicate("a");
  assert.throws(() => one.node.compact(2));
});

test("a follower that needs compacted entries receives one snapshot, and continues from it (§5.1)", () => {
  const { cluster, one, three } = compacted();
  cluster.heal();
  cluster.tick(3);
  cluster.replicate("after");
  assert.equal(only(cluster.traffic, "snapshot").length, 1);
  assert.deepEqual([three.node.log.prevIndex, three.values, one.progressOf(3n).mode], [4, ["", "after"], "pipelining"]);
  three.restart();
  assert.deepEqual([three.node.appliedIndex, three.node.log.lastIndex], [4, 5]);
});

test("a snapshot at or below the commit index is ignored", () => {
  const { cluster, two } = led();
  cluster.replicate("a", "b");
  for (const index of [2, 3])
    assert.deepEqual(acknowledged(two.respondTo(1n, "snapshot", snapshotAt(index, 1, [2n]))), [3]);
  assert.deepEqual([two.terms, two.snapshotsInstalled, two.node.confState.voters], [[1, 1, 1], 0, [1n, 2n, 3n]]);
});

test("a snapshot whose last entry is already compacted is ignored", () => {
  const { cluster, two } = led();
  cluster.replicate("a", "b");
  two.node.compact(3);
  assert.deepEqual(acknowledged(two.respondTo(1n, "snapshot", snapshotAt(2, 1))), [3]);
  assert.deepEqual([two.node.log.lastIndex, two.snapshotsInstalled], [3, 0]);
});

test("a snapshot whose configuration lacks the member is ignored", () => {
  const { three } = led();
  assert.deepEqual(acknowledged(three.respondTo(1n, "snapshot", snapshotAt(9, 1, [1n, 2n]))), [1]);
  assert.deepEqual([three.terms, three.node.confState.voters], [[1], [1n, 2n, 3n]]);
});

test("a learner and an outgoing voter accept a snapshot, and adopt its configuration", () => {
  for (const members of [{ learners: [3n] }, { votersOutgoing: [1n, 3n] }]) {
    const { three } = led();
    const confState = { ...emptyConfState, voters: [1n, 2n], ...members };
    const sent = three.respondTo(1n, "snapshot", { snapshot: { index: 9, term: 1, confState, data: noBytes } });
    assert.deepEqual([acknowledged(sent), three.node.confState], [[9], confState]);
  }
});

test("a snapshot whose last entry is in the Raft log only commits that entry (§5.1)", () => {
  const { one } = started({ logs: [[1, 1, 1]] });
  assert.deepEqual(acknowledged(one.respondTo(2n, "snapshot", { term: 2, ...snapshotAt(2, 1) })), [2]);
  assert.deepEqual([one.terms, one.values, one.snapshotsInstalled], [[1, 1, 1], ["1/1", "2/1"], 0]);
});

test("a snapshot that conflicts with the Raft log replaces all of it, and is acknowledged once durable (§5.1)", () => {
  const { one } = started({ logs: [[1, 1, 1, 1, 1]] });
  one.respondTo(2n, "heartbeat", { commit: 1 });
  one.receive(2n, "append", { prevIndex: 5, prevTerm: 1, entries: entriesOf(6, 1) });
  one.flush();
  one.receive(3n, "snapshot", { term: 2, ...snapshotAt(3, 2) });
  const { node } = one;
  assert.deepEqual([one.take(), node.log.prevIndex, node.log.lastIndex], [[], 3, 3]);
  assert.deepEqual([node.commitIndex, node.applyingIndex, node.appliedIndex], [3, 3, 3]);
  assert.ok(node.durableIndex <= 1);
  one.completeWrite();
  assert.ok(node.durableIndex <= 1, "the earlier write holds replaced entries");
  assert.ok(one.take().every((m) => m.to !== 3n));
  assert.deepEqual([acknowledged(one.drain()), node.durableIndex], [[3], 3]);
  assert.deepEqual([one.disk.hardState.term, one.disk.hardState.commit], [2, 3]);
});

test("no entry after a snapshot is applied before the snapshot is durable, even ahead of the WAL", () => {
  const { two } = led();
  two.isWalStalled = two.isAheadOfWal = true;
  two.receive(1n, "snapshot", snapshotAt(9, 1));
  two.respondTo(1n, "append", { prevIndex: 9, prevTerm: 1, entries: entriesOf(10, 1), commit: 10 });
  assert.deepEqual([two.node.commitIndex, two.node.applyingIndex], [10, 9]);
  two.completeWrite();
  two.work();
  assert.deepEqual([two.node.durableIndex, two.values], [9, ["", "10/1"]]);
});

test("a member does not campaign while a snapshot's write is in flight", () => {
  const { two } = led();
  two.isWalStalled = true;
  two.receive(1n, "snapshot", snapshotAt(9, 1));
  two.node.campaign();
  two.flush();
  two.node.campaign();
  two.tick(5 * T);
  assert.deepEqual(two.standing, ["follower", 1, 1n]);
  two.completeWrite();
  two.node.campaign();
  assert.equal(two.node.role, "preCandidate");
});

test("the outcome of a change that a snapshot covers is ignored", () => {
  const { cluster, three } = led();
  three.isApplyStalled = true;
  cluster.reconfigure("learner", 9n);
  three.respondTo(1n, "snapshot", snapshotAt(20, 1));
  assert.equal(three.node.hasPendingConfChange, false);
  three.applyNext();
  assert.deepEqual(
    [three.state.confState.learners, three.node.confState.learners, three.node.appliedIndex],
    [[9n], [], 20],
  );
});

test("a silent follower is sent no snapshot, and a failed transfer is repeated only at the next check", () => {
  const { cluster, one } = compacted();
  const attempts = (): number => only(cluster.traffic, "snapshot").length;
  cluster.heal();
  cluster.member(3n).crash();
  one.node.unreachable(3n);
  cluster.replicate("d");
  one.compact();
  cluster.tick(2 * T);
  assert.equal(attempts(), 0);
  cluster.member(3n).restart();
  cluster.loses = (m) => m.kind === "snapshot";
  cluster.tick();
  assert.equal(attempts(), 1);
  cluster.replicate("e");
  assert.equal(attempts(), 1, "a proposal starts no transfer");
  cluster.tick();
  assert.equal(attempts(), 2);
});

test("during a transfer, the follower is sent heartbeats, but no append and no second snapshot", () => {
  const { one } = transferring();
  one.propose("d");
  one.tick();
  one.node.unreachable(3n);
  one.receive(3n, "heartbeatResponse", { receivedIndex: 1, receivedTerm: 1, hasGap: true });
  one.receive(3n, "acknowledgment", { index: 3 });
  const sent = one.respondTo(3n, "rejection", { prevIndex: 4, hintIndex: 1, hintTerm: 1 });
  assert.deepEqual([kindsOf(sent.filter((m) => m.to === 3n)), one.progressOf(3n).mode], [["heartbeat"], "snapshot"]);
});

test("an acknowledgment from which the Raft log can continue ends the wait for a transfer", () => {
  const { one } = transferring();
  one.propose("d");
  assert.deepEqual(appendsTo(3n, one.respondTo(3n, "acknowledgment", { index: 4 })), ["4: 5"]);
  one.node.snapshotEnded(3n, 1, null);
  assert.equal(one.progressOf(3n).mode, "pipelining");
});

test("after a delivered snapshot, the stream waits as for a probe at the snapshot's index", () => {
  const { one } = transferring();
  one.propose("d");
  one.node.snapshotEnded(3n, 1, 4);
  assert.deepEqual([appendsTo(3n, one.drain()), one.progressOf(3n).mode], [[], "probing"]);
  one.tick();
  assert.deepEqual(appendsTo(3n, one.respondTo(3n, "heartbeatResponse")), ["4:"]);
  assert.deepEqual(appendsTo(3n, one.respondTo(3n, "acknowledgment", { index: 4 })), ["4: 5"]);
});

test("the end of a transfer of another term, or to another member, changes nothing", () => {
  const { one } = transferring();
  const before = one.node.progress();
  one.node.snapshotEnded(3n, 0, 4);
  for (const to of [2n, 9n]) one.node.snapshotEnded(to, 1, 4);
  assert.deepEqual([one.drain(), one.node.progress()], [[], before]);
});

test("a follower that crashes before a delivered snapshot is durable receives another", () => {
  const { cluster, three } = compacted();
  three.isWalStalled = true;
  cluster.heal();
  cluster.tick(3);
  assert.equal(only(cluster.traffic, "snapshot").length, 1, "a slow write causes no second transfer");
  three.restart();
  three.isWalStalled = false;
  cluster.tick();
  assert.deepEqual([only(cluster.traffic, "snapshot").length, three.state.index], [2, 4]);
});
