/** Tests that watchers keep up with a member that applies as many writes as it can. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventsOf, WatchHarness } from "./harness.test-support.js";

const value = "v".repeat(10_000);

/** Runs one turn of 50 ms that applies about as many bytes as a turn can. */
function busyTurn(harness: WatchHarness): void {
  harness.watches.beginTurn();
  harness.run(() => {
    for (let i = 0; i < 50; i++) harness.put(`k${i}`, value);
  });
  harness.now += 50;
  harness.watches.work();
  harness.watches.flush();
  for (const callId of harness.clients.keys()) harness.read(callId);
}

test("watchers with previous values stay synced in a turn of large updates", async () => {
  const harness = await WatchHarness.open({ allowsBursts: true });
  const clients = [1, 2, 3].map((callId) => harness.open(callId));
  for (const callId of [1, 2, 3]) harness.create(callId, { key: "k", end: "l", prevKv: true });
  busyTurn(harness);
  harness.settle();
  for (const client of clients) client.drainResponses();
  busyTurn(harness);
  for (const client of clients) {
    const responses = client.drainResponses();
    assert.equal(eventsOf(responses).length, 50);
    assert.deepEqual(responses.map(({ events }) => events.length).slice(8), [1, 14, 14, 13]);
  }
});

test("a watcher that cannot be sent the collected events gets all of them later", async () => {
  const harness = await WatchHarness.open();
  const client = harness.open(1);
  client.slow = true;
  harness.create(1, { key: "k", end: "l" });
  const expected: string[] = [];
  harness.run(() => {
    for (let i = 0; i < 45; i++) expected.push(`k@${harness.put("k", value)}`);
  });
  assert.equal(harness.watches.slowWatchers, 1);
  client.slow = false;
  harness.settle();
  assert.deepEqual(eventsOf(client.drainResponses()), expected);
});

test("collected events precede those of a revision that is too large to send at once", async () => {
  for (const [puts, bytes] of [
    [5, 2 << 20],
    [2000, 1],
  ] as const) {
    const harness = await WatchHarness.open();
    const client = harness.open(1);
    harness.create(1, { key: "k", end: "l" });
    harness.run(() => {
      for (let i = 0; i < 6; i++) harness.put("k", value);
      harness.txn(() => {
        for (let i = 0; i < puts; i++) harness.putOne(`k${i}`, "v".repeat(bytes));
      });
    });
    harness.settle();
    const revisions = client.drainResponses().flatMap(({ events }) => events.map(({ kv }) => kv!.modRevision));
    assert.deepEqual(revisions, [2, 3, 4, 5, 6, 7, ...Array.from({ length: puts }, () => 8)]);
  }
});

for (const isCached of [true, false])
  test(`a watcher that is behind outruns the writes, ${isCached ? "with" : "without"} a warm page cache`, async () => {
    let faults = 0;
    const majorPageFaults = (): number => (isCached ? 0 : faults++);
    const harness = await WatchHarness.open({ allowsBursts: true, msPerClockRead: 1, majorPageFaults });
    const fetches: ((hasWaited: boolean) => void)[] = [];
    harness.backend.prefetchRecords = (_revisions, finish) => fetches.push(finish) > 0;
    for (let turn = 0; turn < 5; turn++) busyTurn(harness);
    harness.open(1);
    harness.create(1, { key: "k", end: "l", prevKv: true, startRevision: 2 });
    for (let turn = 0; turn < 20 && harness.watches.slowWatchers > 0; turn++) {
      for (const finish of fetches.splice(0)) finish(true);
      busyTurn(harness);
    }
    assert.equal(harness.watches.slowWatchers, 0);
  });

test("a watcher that is far behind gets more than one time slice of a busy turn", async () => {
  const harness = await WatchHarness.open({ allowsBursts: true, msPerClockRead: 1 });
  for (let i = 0; i < 20_000; i++) harness.put("other", "v");
  harness.open(1);
  harness.create(1, { key: "k", end: "l", startRevision: 2 });
  // With one slice per turn, it would take 40 turns to reach the first of these writes.
  for (let turn = 0; turn < 10 && harness.watches.slowWatchers > 0; turn++) busyTurn(harness);
  assert.equal(harness.watches.slowWatchers, 0);
});
