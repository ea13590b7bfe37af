/** Tests how a follower catches up from the leader's WAL, as docs/internals/raft.md describes it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { led, T, type ClusterOptions, type Scene } from "./cluster.js";
import { entriesOf, only } from "./messages.js";

const catchUpBytesMax = 25;
/** Ten bytes. */
const value = "0123456789";

/** Returns a cluster in which member 3, by default a learner, has accepted a snapshot at entry 3, and cannot install it yet. */
function installing(options: ClusterOptions = { voters: [1n, 2n], learners: [3n] }): Scene {
  const scene = led({ catchUpBytesMax, appendBytesMax: 1, ...options });
  const { cluster, one, three } = scene;
  cluster.isolate(3n);
  cluster.replicate("a", "b");
  one.compact();
  three.isApplyStalled = true;
  cluster.heal();
  cluster.tick(3);
  assert.equal(three.node.log.prevIndex, 3);
  return scene;
}

/** Writes one entry per tick. The leader keeps none of the applied ones in memory. */
function write({ cluster, one }: Scene, count: number): void {
  for (let i = 0; i < count; i++) {
    cluster.replicate(value);
    one.compact();
    cluster.tick();
  }
}

/** Returns a cluster in which member 3 waits for its installation, and lacks entries that only the WAL has. */
function paused(): Scene {
  const scene = installing();
  write(scene, 20);
  assert.ok(scene.three.node.log.lastIndex < scene.one.node.log.prevIndex);
  return scene;
}

/** Lets member 3 catch up, and returns how many snapshots it was sent in all. */
function finish({ cluster, one, three }: Scene): number {
  three.isApplyStalled = false;
  cluster.heal();
  cluster.tick(3 * T);
  assert.deepEqual([three.state.index, one.node.neededIndex], [one.state.index, Infinity]);
  return only(cluster.traffic, "snapshot").length;
}

test("a learner needs one snapshot and bounded memory, however long its installation takes", () => {
  const scene = installing();
  write(scene, 10 * T);
  assert.equal(scene.one.node.log.bytesAfter(0), 0);
  assert.ok(scene.three.node.log.bytesAfter(0) <= catchUpBytesMax + 2 * value.length);
  assert.equal(finish(scene), 1);
  assert.equal(scene.three.values.filter((each) => each === value).length, 10 * T);
});

test("the start and the end of a backlog take effect without a heartbeat", () => {
  const { cluster, one, three } = installing();
  for (let i = 0; i < 20; i++) cluster.replicate(value);
  assert.ok(three.node.log.bytesAfter(0) <= catchUpBytesMax + 2 * value.length);
  three.isApplyStalled = false;
  cluster.settle();
  assert.equal(three.state.index, one.state.index);
});

test("a voter with a backlog has every entry when the quorum needs it", () => {
  const scene = installing({});
  const { cluster, one } = scene;
  write(scene, 20);
  cluster.isolate(2n);
  cluster.replicate(value);
  assert.equal(one.node.commitIndex, one.node.log.lastIndex);
  assert.equal(finish(scene), 1);
});

test("a follower that has caught up reports no backlog, unless it restarts", () => {
  const scene = paused();
  const { cluster, one, three } = scene;
  finish(scene);
  cluster.replicate(value);
  three.isApplyStalled = true;
  write(scene, 10);
  assert.equal(three.node.log.lastIndex, one.node.log.lastIndex);
  three.restart();
  write(scene, 10);
  assert.ok(three.node.log.lastIndex < one.node.log.lastIndex - 5);
  assert.equal(finish(scene), 1);
});

test("the WAL keeps nothing for a follower that stays silent", () => {
  const scene = paused();
  scene.cluster.isolate(3n);
  write(scene, 3 * T);
  assert.notEqual(scene.one.node.neededIndex, Infinity);
  write(scene, T + 1);
  assert.equal(scene.one.node.compactedIndex, scene.one.state.index);
  assert.equal(finish(scene), 2);
});

test("a leader that is short of disk space keeps nothing, and does not wait for a backlog", () => {
  const scene = installing();
  scene.one.hasDiskSpace = false;
  write(scene, 20);
  const { lastIndex } = scene.one.node.log;
  assert.deepEqual([scene.one.node.compactedIndex, scene.three.node.log.lastIndex], [lastIndex, lastIndex]);
  assert.equal(finish(scene), 1);
});

test("a leader that is elected again continues from its WAL, with entries of both terms", () => {
  const scene = paused();
  const { cluster, one } = scene;
  one.isReadStalled = true;
  one.node.stepDown();
  one.compact();
  cluster.reelect(1n);
  write(scene, 5);
  one.isReadStalled = false;
  assert.equal(finish(scene), 1);
});

test("a read that an earlier term has started is ignored", () => {
  const scene = paused();
  const { cluster, one, three } = scene;
  one.isReadStalled = true;
  three.isApplyStalled = false;
  cluster.settle();
  const stale = one.walReads.shift()!;
  cluster.reelect(1n);
  one.node.entriesRead(stale, []);
  one.isReadStalled = false;
  assert.equal(finish(scene), 1);
});

for (const [outcome, resultAt] of [
  ["fails", () => []],
  ["returns an overwritten entry", (index: number) => entriesOf(index, 1)],
  ["returns a later entry", (index: number) => entriesOf(index + 1, 2)],
] as const) {
  test(`a snapshot takes the place of a read that ${outcome}`, () => {
    const scene = installing();
    const { cluster, one, three } = scene;
    cluster.reelect(1n);
    write(scene, 20);
    one.isReadStalled = true;
    three.isApplyStalled = false;
    cluster.settle();
    const read = one.walReads.shift()!;
    one.node.entriesRead(read, resultAt(read.firstIndex));
    assert.deepEqual(only(one.take(), "append"), []);
    assert.equal(finish(scene), 2);
  });
}
