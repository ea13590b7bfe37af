/** Regression tests for watch bugs that etcd has had, by issue number. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import { LmdbBackend, lmdbBackendDefaults } from "../../storage/backend/index.js";
import { eventsOf, revisionOf, WatchHarness, type Client } from "./harness.test-support.js";

/** More than any test sends to a client. Stops a test in which the server sends without end. */
const sentMax = { responses: 2_000, bytes: 256 << 20 };
/** More turns than any test needs for the watches to become idle. */
const turnsMax = 2_000;

/** Runs one turn, and checks that no client was sent too much. */
function turn(harness: WatchHarness): void {
  harness.turn();
  for (const { sizes } of harness.clients.values()) {
    const bytes = sizes.reduce((sum, size) => sum + size, 0);
    assert.ok(sizes.length <= sentMax.responses, `${sizes.length} responses`);
    assert.ok(bytes <= sentMax.bytes, `${bytes} bytes of responses`);
  }
}

/** Runs turns until no work is left, calling `afterTurn` after each. */
function settle(harness: WatchHarness, afterTurn = (): void => {}): void {
  const awaitsWritable = (): boolean =>
    [...harness.clients.values()].some(({ writableRequested, slow }) => writableRequested && !slow);
  let turns = 0;
  do {
    turn(harness);
    afterTurn();
    assert.ok(++turns <= turnsMax, "watches did not become idle");
  } while (harness.watches.hasWork || awaitsWritable());
}

const open = async (): Promise<{ harness: WatchHarness; client: Client }> => {
  const harness = await WatchHarness.open();
  return { harness, client: harness.open(1) };
};

test("etcd#15220: a progress response never overtakes events", async () => {
  const { harness, client } = await open();
  harness.create(1, { key: "a" });
  for (let i = 0; i < 50; i++) {
    harness.put("a");
    harness.progress(1);
  }
  settle(harness);
  let received = 0;
  for (const response of client.drainResponses().slice(1)) {
    if (response.events.length > 0) received = Number(response.events.at(-1)!.kv!.modRevision);
    else assert.equal(revisionOf(response), received);
  }
  // A watcher that lags because of a slow client gets no progress response at all.
  client.slow = true;
  for (let i = 0; i < 100; i++) harness.put("a", "x".repeat(10_000));
  harness.progress(1);
  settle(harness);
  assert.ok(client.drainResponses().every((response) => response.events.length > 0));
});

test("etcd#15220: no progress response while a watcher of the stream is catching up", async () => {
  const { harness, client } = await open();
  for (let i = 0; i < 3000; i++) harness.put("a");
  harness.create(1, { key: "b" });
  harness.create(1, { key: "a", startRevision: 2 });
  for (let turns = 0; harness.watches.hasWork; turns++) {
    harness.progress(1);
    turn(harness);
    assert.ok(turns < 1000);
  }
  assert.ok(client.drainResponses().every((response) => response.watchId !== -1n));
  harness.progress(1);
  settle(harness);
  assert.deepEqual(
    client.drainResponses().map((each) => [each.watchId, revisionOf(each)]),
    [[-1n, 3001]],
  );
});

test("etcd#15220: a watch on an idle key from a past revision gets a progress response", async () => {
  const { harness, client } = await open();
  for (let i = 0; i < 10; i++) harness.put("b");
  harness.create(1, { key: "a", startRevision: 2 });
  settle(harness);
  harness.progress(1);
  settle(harness);
  assert.deepEqual(
    client.drainResponses().map((each) => [each.watchId, revisionOf(each)]),
    [
      [0n, 11],
      [-1n, 11],
    ],
  );
});

for (const bug of ["15271", "20221"]) {
  test(`etcd#${bug}: after a snapshot is installed a watch of a future revision still waits for it`, async () => {
    const { harness, client } = await open();
    harness.put("a");
    harness.create(1, { key: "a", startRevision: 8 });
    harness.create(1, { key: "a" });
    const watches = harness.store.changeListener;
    harness.store.changeListener = undefined;
    for (let i = 0; i < 4; i++) harness.put("a");
    harness.store.changeListener = watches;
    harness.watches.restored();
    settle(harness);
    for (let i = 0; i < 4; i++) harness.put("a");
    settle(harness);
    const responses = client.drainResponses().slice(2);
    assert.deepEqual(eventsOf(responses.filter((each) => each.watchId === 0n)), ["a@8", "a@9", "a@10"]);
    assert.deepEqual(
      eventsOf(responses.filter((each) => each.watchId === 1n)),
      [3, 4, 5, 6, 7, 8, 9, 10].map((revision) => `a@${revision}`),
    );
  });
}

test("etcd#17247: events sent before a snapshot is installed are not sent again", async () => {
  const { harness, client } = await open();
  harness.create(1, { key: "a" });
  harness.put("a");
  harness.put("a");
  settle(harness);
  const watches = harness.store.changeListener;
  harness.store.changeListener = undefined;
  harness.put("a");
  harness.store.changeListener = watches;
  harness.watches.restored();
  harness.put("a");
  settle(harness);
  for (let i = 0; i < 2; i++) {
    harness.watches.restored();
    settle(harness);
  }
  assert.deepEqual(eventsOf(client.drainResponses().slice(1)), ["a@2", "a@3", "a@4", "a@5"]);
  // Nor are they repeated when one snapshot follows another.
  harness.store.changeListener = undefined;
  harness.put("a");
  harness.store.changeListener = watches;
  for (let i = 0; i < 2; i++) {
    harness.watches.restored();
    settle(harness);
  }
  assert.deepEqual(eventsOf(client.drainResponses()), ["a@6"]);
});

test("etcd#17247: events replayed while the backend commits are delivered once", async (t) => {
  const dir = createTemporaryDir();
  const onFatal = (error: Error): void => assert.fail(error);
  const backend = LmdbBackend.open({ dbPath: join(dir, "member", "lmdb"), ...lmdbBackendDefaults, onFatal });
  t.after(async () => {
    await backend.close();
    rmSync(dir, { recursive: true, force: true });
  });
  const harness = await WatchHarness.open({ backend });
  const client = harness.open(1);
  const starts = [2, 400, 1500, 2900];
  for (let i = 0; i < 3000; i++) harness.put("a", String(i));
  for (const startRevision of starts) harness.create(1, { key: "a", startRevision });
  // Records move from memory to disk while they are read in slices, and new ones are written.
  for (let i = 0; i < 200; i++) {
    turn(harness);
    if (i % 3 === 0) harness.put("a", "later");
    if (i % 5 === 0) backend.commit();
    if (i % 20 === 0) await backend.flush();
  }
  settle(harness);
  const last = harness.store.currentRevision;
  const responses = client.drainResponses();
  for (const [id, start] of starts.entries()) {
    const received = eventsOf(responses.filter((each) => each.watchId === BigInt(id)));
    assert.deepEqual(
      received,
      Array.from({ length: last - start + 1 }, (_, i) => `a@${start + i}`),
    );
  }
});

test("etcd#20221: no progress response for a watch with a future start revision", async () => {
  const harness = await WatchHarness.open({ progressIntervalMs: 100 });
  const client = harness.open(1);
  harness.create(1, { key: "a", startRevision: 4, progressNotify: true });
  harness.progress(1);
  harness.advanceTime(1000);
  assert.equal(client.drainResponses().length, 1);
  for (let i = 0; i < 3; i++) harness.put("b");
  harness.progress(1);
  harness.advanceTime(1);
  assert.deepEqual(client.drainResponses().map(revisionOf), [4]);
});

test("etcd#17529: all watchers of a slow stream eventually get their events or a compaction error", async () => {
  const { harness, client } = await open();
  client.slow = true;
  const watches = 100;
  for (let i = 0; i < watches; i++) harness.create(1, { key: "a", end: "b", prevKv: true });
  const value = "x".repeat(2000);
  const seen = new Map<bigint, number>();
  const afterTurn = (): void => drainInOrder(client, seen);
  for (let i = 0; i < 300; i++) {
    harness.put("a", value);
    turn(harness);
    afterTurn();
    if (i % 3 === 0) harness.read(1);
  }
  const unsynced = harness.watches.slowWatchers;
  assert.ok(unsynced > 0, "no watcher fell behind, so the test proves nothing");
  client.slow = false;
  settle(harness, afterTurn);
  assert.equal(seen.size, watches);
  for (const last of seen.values()) assert.equal(last, 301);
});

test("etcd#17529: no watcher of a slow stream gets far ahead while others wait", async () => {
  const { harness, client } = await open();
  client.slow = true;
  const watches = 10;
  for (let i = 0; i < watches; i++) harness.create(1, { key: "a" });
  const value = "x".repeat(2000);
  for (let i = 0; i < 2000; i++) harness.put("a", value);
  const seen = new Map<bigint, number>();
  // The client reads as fast as one watcher catches up, and no faster than new events arrive.
  for (let reads = 0; reads < 60; reads++) {
    turn(harness);
    drainInOrder(client, seen);
    harness.read(1);
    for (let i = 0; i < 100; i++) harness.put("a", value);
  }
  const received = [...seen.values()];
  assert.equal(received.length, watches);
  const [least, most] = [Math.min(...received), Math.max(...received)];
  assert.ok(least > most / 3, `one watcher reached revision ${most}, another only ${least}`);
});

test("etcd#17529: the watcher that has waited longest goes first", async () => {
  const { harness, client } = await open();
  client.slow = true;
  const watches = 5;
  for (let i = 0; i < watches; i++) harness.create(1, { key: "a" });
  for (let i = 0; i < 2000; i++) harness.put("a", "x".repeat(2000));
  const order: bigint[] = [];
  for (let reads = 0; reads < 4 * watches; reads++) {
    for (let turns = 0; turns < 50; turns++) turn(harness);
    const received = client.drainResponses().filter(({ events }) => events.length > 1);
    order.push(...received.map(({ watchId }) => watchId));
    harness.read(1);
  }
  assert.ok(order.length >= 3 * watches, String(order));
  for (let i = watches; i < order.length; i++) assert.equal(order[i], order[i - watches], String(order));
  assert.equal(new Set(order.slice(0, watches)).size, watches);
});

test("etcd#17529: among watchers that missed the same few events, the longest-waiting goes first", async () => {
  const { harness, client } = await open();
  client.slow = true;
  for (let i = 0; i < 5; i++) harness.create(1, { key: "a" });
  const received = (): { id: bigint; events: number }[] => {
    for (let i = 0; i < 3; i++) harness.put("a", "x".repeat(20_000));
    for (let turns = 0; turns < 20; turns++) turn(harness);
    const responses = client.drainResponses().filter(({ created }) => !created);
    harness.read(1);
    return responses.map(({ watchId, events }) => ({ id: watchId, events: events.length }));
  };
  const before = received().map(({ id }) => id);
  assert.equal(new Set(before).size, 5);
  assert.ok(before.length > 5, "no watcher got a second response");
  const longest = [0n, 1n, 2n, 3n, 4n].toSorted((a, b) => before.lastIndexOf(a) - before.lastIndexOf(b));
  const next = received();
  assert.ok(next.length > 0 && next.every(({ events }) => events > 1), "the watchers did not catch up from history");
  assert.deepEqual(
    next.map(({ id }) => id),
    longest.slice(0, next.length),
  );
});

/** Records the last revision that each watcher received, and checks that none is skipped or repeated. */
function drainInOrder(client: Client, seen: Map<bigint, number>): void {
  for (const response of client.drainResponses()) {
    for (const event of response.events) {
      const last = seen.get(response.watchId) ?? 1;
      assert.equal(Number(event.kv!.modRevision), last + 1, "an event is lost or repeated");
      seen.set(response.watchId, last + 1);
    }
  }
}

test("etcd#17529: a watcher blocked by a slow client and then compacted is notified exactly once", async () => {
  const { harness, client } = await open();
  client.slow = true;
  harness.create(1, { key: "a" });
  for (let i = 0; i < 100; i++) harness.put("a", "x".repeat(10_000));
  harness.compact(90);
  client.slow = false;
  settle(harness);
  const compacted = client.drainResponses().filter((response) => response.compactRevision !== 0);
  assert.deepEqual(
    compacted.map((each) => Number(each.compactRevision)),
    [90],
  );
  harness.put("a");
  settle(harness);
  assert.deepEqual(client.drainResponses(), []);
});

for (const bug of ["18089", "19179"]) {
  test(`etcd#${bug}: a watch from the compacted revision itself gets the delete made there`, async () => {
    const { harness, client } = await open();
    harness.put("k1");
    harness.put("k1");
    harness.put("k1");
    const removed = harness.remove("k1");
    if (bug === "18089") harness.put("k1");
    harness.compact(removed);
    harness.create(1, { key: "k1", startRevision: removed });
    settle(harness);
    const expected = bug === "18089" ? ["-k1@5", "k1@6"] : ["-k1@5"];
    assert.deepEqual(eventsOf(client.drainResponses().slice(1)), expected);
  });
}

test("etcd#18089: the delete is delivered even if another watcher is canceled by the compaction", async () => {
  const { harness, client } = await open();
  for (let i = 0; i < 3; i++) harness.put("k1");
  const removed = harness.remove("k1");
  harness.put("k1");
  harness.create(1, { key: "k1", startRevision: removed - 1 });
  harness.create(1, { key: "k1", startRevision: removed });
  harness.compact(removed);
  settle(harness);
  const [late, ...received] = client.drainResponses().slice(2);
  assert.deepEqual([late!.watchId, late!.compactRevision], [0n, removed]);
  assert.ok(received.every((each) => each.watchId === 1n));
  assert.deepEqual(eventsOf(received), ["-k1@5", "k1@6"]);
});

test("etcd#19179: the delete is delivered when a crash causes the compaction to run twice", async () => {
  const before = await WatchHarness.open();
  for (const key of ["k1", "k2", "k3"]) before.put(key);
  const removed = before.remove("k1");
  before.compactUnfinished(removed);
  const harness = await WatchHarness.open({ backend: before.backend });
  const client = harness.open(1);
  harness.resumeCompaction();
  harness.create(1, { key: "k", end: "l", startRevision: removed });
  harness.put("k2");
  settle(harness);
  assert.deepEqual(eventsOf(client.drainResponses().slice(1)), ["-k1@5", "k2@6"]);
});
