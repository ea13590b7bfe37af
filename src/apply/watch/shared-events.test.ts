import assert from "node:assert/strict";
import { test } from "node:test";
import { gatewayCallBit } from "../../platform/native/index.js";
import { eventsOf, WatchHarness } from "./harness.test-support.js";

test("an event is in the reply batch once with its previous value, once without, and once for each gateway stream", async () => {
  const harness = await WatchHarness.open();
  const valueBytes = 10_000;
  harness.put("a", "old");
  const callIds = [gatewayCallBit, ...Array.from({ length: 40 }, (_, i) => i + 1), gatewayCallBit + 1];
  const clients = callIds.map((callId) => harness.open(callId));
  callIds.forEach((callId, i) => harness.create(callId, { key: "a", watchId: BigInt(100 * i), prevKv: i % 2 === 0 }));
  harness.put("a", "v".repeat(valueBytes));
  harness.settle();
  assert.equal(Math.floor(harness.batchBytes / valueBytes), 4);
  assert.equal(harness.counts.ranges, clients.length / 2);
  for (const [i, { responses }] of clients.entries()) {
    const { watchId, events } = responses[1]!;
    assert.equal(watchId, BigInt(100 * i));
    assert.deepEqual(
      events.map(({ kv, prevKv }) => [kv?.value.length, prevKv?.value.length]),
      [[valueBytes, i % 2 === 0 ? 3 : undefined]],
    );
  }
});

test("watchers with the same first event and as many events do not share different ones", async () => {
  const harness = await WatchHarness.open();
  const clients = [harness.open(1), harness.open(2)];
  harness.create(1, { key: "a", end: "c" });
  harness.create(2, { key: "b", end: "d" });
  for (const keys of ["bac", "bca"]) harness.txn(() => keys.split("").forEach((key) => harness.putOne(key, "v")));
  harness.settle();
  assert.deepEqual(
    clients.map(({ responses }) => eventsOf(responses).join()),
    ["b@2,a@2,b@3,a@3", "b@2,c@2,b@3,c@3"],
  );
});

/** Puts values of 10 kB in one turn, while clients watch them without reading. */
async function burst({ streams, puts }: { streams: number; puts: number }): Promise<WatchHarness> {
  const harness = await WatchHarness.open({ allowsBursts: true });
  for (let callId = 1; callId <= streams; callId++) {
    harness.open(callId).slow = true;
    harness.create(callId, { key: "a" });
  }
  for (let i = 0; i < puts; i++) harness.put("a", "v".repeat(10_000));
  harness.settle();
  return harness;
}

test("a burst of events is encoded once, although no client has had time to read", async () => {
  const { clients, batchBytes } = await burst({ streams: 3, puts: 200 });
  for (const { responses } of clients.values()) assert.equal(eventsOf(responses).length, 200);
  assert.ok(batchBytes < 2_100_000, `${batchBytes} bytes`);
});

test("bursts are limited to 4 MiB for a stream, and to 16 MiB for all", async () => {
  const unreadMiB = async (streams: number): Promise<number> => {
    const { clients } = await burst({ streams, puts: 600 });
    return [...clients.values()].reduce((sum, { unreadBytes }) => sum + unreadBytes, 0) >> 20;
  };
  assert.deepEqual([await unreadMiB(1), await unreadMiB(10)], [4, 16]);
});

test("a burst ends after 1,024 unread responses", async () => {
  const harness = await burst({ streams: 1, puts: 0 });
  while (harness.watches.slowWatchers === 0) {
    harness.put("a", "v".repeat(2000));
    harness.turn();
  }
  assert.equal(harness.clients.get(1)!.responses.length, 1024);
});
