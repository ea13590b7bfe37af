/** Tests the requests and responses of watch streams, field by field. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcCode } from "../../proto/errors/index.js";
import { CatchUp } from "./catch-up.js";
import { defaultLongLimits, type LongLimits } from "./long-response.js";
import { eventsOf, revisionOf, textOf, WatchHarness, type Client } from "./harness.test-support.js";
import { WatchResponses } from "./watch-responses.js";

const open = async (): Promise<{ harness: WatchHarness; client: Client }> => {
  const harness = await WatchHarness.open();
  return { harness, client: harness.open(1) };
};

test("a create response has the watch ID and the store's revision, and events follow it", async () => {
  const { harness, client } = await open();
  harness.put("a");
  harness.create(1, { key: "a" });
  harness.put("a");
  harness.put("b");
  harness.remove("a");
  harness.settle();
  const created = client.next();
  assert.deepEqual(created.header, { clusterId: 1n, memberId: 2n, revision: 2, raftTerm: 5 });
  assert.ok(created.created && !created.canceled && created.watchId === 0n && created.events.length === 0);
  assert.deepEqual(client.responses.map(revisionOf), [3, 5]);
  assert.deepEqual(eventsOf(client.drainResponses()), ["a@3", "-a@5"]);
});

test("an event for a synced watcher needs no further iteration of the apply loop", async () => {
  const { harness, client } = await open();
  harness.create(1, { key: "a" });
  harness.settle();
  harness.wakes = 0;
  harness.put("a");
  harness.watches.flush();
  assert.deepEqual(eventsOf(client.drainResponses()), ["a@2"]);
  assert.equal(harness.wakes, 0);
});

test("history is sent 1,000 revisions per response, each under the last revision that it covers", async () => {
  const { harness, client } = await open();
  for (let i = 0; i < 2500; i++) harness.put("a", String(i));
  harness.create(1, { key: "a", startRevision: 2 });
  harness.settle();
  assert.ok(client.next().created);
  assert.deepEqual(
    client.responses.map((response) => [revisionOf(response), response.events.length]),
    [
      [1001, 1000],
      [2001, 1000],
      [2501, 500],
    ],
  );
  assert.deepEqual(
    eventsOf(client.drainResponses()),
    Array.from({ length: 2500 }, (_, i) => `a@${i + 2}`),
  );
});

test("a client that resumes after the revision of any header misses no event", async () => {
  const longLimits = { ...defaultLongLimits, shortEvents: 2 };
  for (const options of [{}, { fragmentBytesMax: 20_000 }, { fragmentBytesMax: 20_000, longLimits }]) {
    const harness = await WatchHarness.open(options);
    const client = harness.open(1);
    for (let i = 0; i < 100; i++)
      harness.txn(() => ["a", "b", "c"].forEach((key) => harness.putOne(key, "x".repeat(4000))));
    harness.create(1, { key: "a", end: "d", startRevision: 2, fragment: true });
    harness.settle();
    assert.ok(client.next().created);
    let received = 0;
    for (const response of client.responses) {
      received += response.events.length;
      assert.equal(revisionOf(response), 1 + Math.floor(received / 3));
    }
    assert.equal(received, 300);
  }
});

test("the response to canceling a watcher does not claim the history that it has yet to receive", async () => {
  const { harness, client } = await open();
  for (let i = 0; i < 5; i++) harness.put("a");
  harness.create(1, { key: "a", startRevision: 4 });
  harness.cancel(1, 0n);
  harness.settle();
  assert.deepEqual(client.responses.map(revisionOf), [6, 3]);
});

test("automatic IDs skip those in use, any int64 may be chosen, and duplicates are rejected", async () => {
  const { harness, client } = await open();
  const ids = [1n, 0n, 0n, -1n, -(2n ** 63n), 2n ** 63n - 1n, 1n];
  for (const watchId of ids) harness.create(1, { key: "a", watchId });
  harness.put("a");
  harness.settle();
  const responses = client.drainResponses();
  const created = responses.slice(0, ids.length);
  assert.deepEqual(
    created.map((each) => each.watchId),
    [1n, 0n, 2n, -1n, -(2n ** 63n), 2n ** 63n - 1n, -1n],
  );
  assert.equal(created.at(-1)!.cancelReason, "mvcc: duplicate watch ID provided on the WatchStream");
  assert.ok(created.at(-1)!.created && created.at(-1)!.canceled);
  assert.deepEqual(
    new Set(responses.slice(ids.length).map((each) => each.watchId)),
    new Set(created.slice(0, -1).map((each) => each.watchId)),
  );
});

test("rejects a negative start revision and an empty range, and ignores unknown requests and IDs", async () => {
  const { harness, client } = await open();
  harness.create(1, { key: "b", end: "a", startRevision: -1 });
  harness.create(1, { key: "b", end: "b" });
  harness.create(1, { key: "", end: "\0" });
  harness.cancel(1, 77n);
  harness.sendBytes(1, Uint8Array.of(0x22, 0));
  harness.sendBytes(1, new Uint8Array(0));
  harness.settle();
  assert.deepEqual(
    client
      .drainResponses()
      .map(({ watchId, created, canceled, cancelReason }) => [watchId, created, canceled, cancelReason]),
    [
      [-1n, true, true, "etcdserver: mvcc: required revision has been compacted"],
      [-1n, true, true, "mvcc: watcher range is empty"],
      [0n, true, false, ""],
    ],
  );
  assert.equal(client.end, null);
});

test("a malformed message closes the stream", async () => {
  const { harness, client } = await open();
  harness.create(1, { key: "a" });
  harness.sendBytes(1, Uint8Array.of(0x0a, 5, 1));
  harness.put("a");
  harness.settle();
  assert.equal(client.end?.code, GrpcCode.Internal);
  assert.match(client.end?.text ?? "", /^grpc: failed to unmarshal the received message/);
  assert.equal(client.drainResponses().length, 1);
  assert.equal(harness.watches.streams + harness.watches.watchers, 0);
});

test("applies filters, includes previous values, and uses one revision per transaction", async () => {
  const { harness, client } = await open();
  harness.put("a", "1");
  harness.create(1, { key: "a", end: "\0", prevKv: true });
  harness.create(1, { key: "a", filters: [0] });
  harness.create(1, { key: "a", filters: [1] });
  harness.txn(() => {
    harness.putOne("b", "2");
    harness.removeSome("a");
  });
  harness.settle();
  const [first, ...rest] = client
    .drainResponses()
    .slice(3)
    .toSorted((a, b) => Number(a.watchId - b.watchId));
  assert.deepEqual(eventsOf([first!]), ["b@3", "-a@3"]);
  assert.equal(first!.events[0]!.prevKv, undefined);
  assert.equal(textOf(first!.events[1]!.prevKv!.value), "1");
  assert.equal(first!.events[1]!.kv!.createRevision, 0);
  assert.deepEqual(
    rest.map((each) => [each.watchId, eventsOf([each])]),
    [[1n, ["-a@3"]]],
  );
});

test("filters apply to both live changes and history", async () => {
  const { harness, client } = await open();
  const filters = [[0], [1], [0, 1], []];
  for (const each of filters) harness.create(1, { key: "a", filters: each });
  harness.put("a");
  harness.remove("a");
  harness.put("a");
  for (const each of filters) harness.create(1, { key: "a", filters: each, startRevision: 2 });
  harness.settle();
  const responses = client.drainResponses();
  const received = (id: number): string[] => eventsOf(responses.filter(({ watchId }) => watchId === BigInt(id)));
  for (const first of [0, filters.length]) {
    assert.deepEqual(
      filters.map((_, i) => received(first + i)),
      [["-a@3"], ["a@2", "a@4"], [], ["a@2", "-a@3", "a@4"]],
    );
  }
});

test("a watch canceled while its stream is blocked gets nothing once it is unblocked", async () => {
  const { harness, client } = await open();
  client.slow = true;
  for (let i = 0; i < 2; i++) harness.create(1, { key: "a" });
  for (let i = 0; i < 100; i++) harness.put("a", "x".repeat(10_000));
  assert.equal(harness.watches.slowWatchers, 2);
  harness.cancel(1, 1n);
  harness.watches.flush();
  assert.ok(client.drainResponses().at(-1)!.canceled);
  client.slow = false;
  harness.settle();
  const received = client.drainResponses();
  assert.ok(received.length > 0 && received.every(({ watchId }) => watchId === 0n));
});

test("as in etcd, each previous value that a watcher requests counts as a range", async () => {
  const { harness, client } = await open();
  for (let i = 0; i < 2; i++) harness.create(1, { key: "a", prevKv: true });
  harness.create(1, { key: "a" });
  harness.put("a");
  assert.equal(harness.counts.ranges, 0, "a newly created key has no previous value");
  harness.put("a");
  harness.remove("a");
  harness.settle();
  assert.equal(harness.counts.ranges, 4);
  // It also counts if the value is compacted, and for a watcher that catches up from history.
  harness.compact(4);
  harness.create(1, { key: "a", startRevision: 4, prevKv: true });
  harness.settle();
  assert.equal(harness.counts.ranges, 5);
  assert.equal(client.responses.at(-1)!.events[0]!.prevKv, undefined);
});

test("events of an open transaction are sent only after it ends, even to a watcher that is catching up", async () => {
  const { harness, client } = await open();
  harness.put("a");
  harness.create(1, { key: "a", end: "b", startRevision: 2 });
  harness.txn(() => {
    harness.putOne("a", "1");
    harness.settle();
    assert.deepEqual(eventsOf(client.drainResponses().slice(1)), ["a@2"]);
    harness.putOne("a1", "2");
  });
  harness.settle();
  assert.deepEqual(eventsOf(client.drainResponses()), ["a@3", "a1@3"]);
});

test("fragments split between events below the limit, and all but the last are marked", async () => {
  const harness = await WatchHarness.open({ fragmentBytesMax: 1000 });
  const client = harness.open(1);
  harness.create(1, { key: "a", end: "b", fragment: true });
  harness.create(1, { key: "a", end: "b" });
  harness.txn(() => {
    for (let i = 0; i < 8; i++) harness.putOne(`a${i}`, "x".repeat(i === 4 ? 1500 : 300));
  });
  harness.settle();
  const parts = client.responses.filter((each) => each.watchId === 0n && !each.created);
  assert.deepEqual(
    parts.map((each) => [each.events.length, each.fragment]),
    [
      [3, true],
      [1, true],
      [1, true],
      [3, false],
    ],
  );
  assert.equal(eventsOf(client.drainResponses().filter((each) => each.watchId === 1n)).length, 8);
});

test("history with large values is batched into messages as full as etcd's", async () => {
  const harness = await WatchHarness.open();
  const client = harness.open(1);
  for (let i = 0; i < 6; i++) harness.put("a", "x".repeat(700_000));
  harness.create(1, { key: "a", startRevision: 2 });
  harness.create(1, { key: "a", startRevision: 2, fragment: true });
  harness.settle();
  const counts = (id: bigint): number[] =>
    client.responses.filter((each) => each.watchId === id && !each.created).map((each) => each.events.length);
  assert.deepEqual([counts(0n), counts(1n)], [[6], [2, 2, 2]]);
});

test("a compacted watch is canceled with the compact revision and no header revision, and keeps its ID", async () => {
  const { harness, client } = await open();
  for (let i = 0; i < 5; i++) harness.put("a");
  harness.compact(4);
  harness.create(1, { key: "a", startRevision: 3, watchId: 9n });
  harness.settle();
  harness.progress(1);
  harness.create(1, { key: "a", watchId: 9n });
  harness.cancel(1, 9n);
  harness.create(1, { key: "a", watchId: 9n });
  harness.settle();
  const [created, compacted, duplicate, canceled, again, ...rest] = client.drainResponses();
  assert.ok(created!.created);
  assert.ok(compacted!.canceled && !compacted!.created && compacted!.watchId === 9n && compacted!.cancelReason === "");
  assert.deepEqual([revisionOf(compacted!), Number(compacted!.compactRevision)], [0, 4]);
  assert.ok(duplicate!.canceled && duplicate!.watchId === -1n, "no progress response precedes this one");
  assert.ok(canceled!.canceled && canceled!.watchId === 9n && Number(canceled!.compactRevision) === 0);
  assert.ok(again!.created && !again!.canceled);
  assert.deepEqual(rest, []);
});

test("periodic progress goes to watchers without an event since the last tick, with up to 10% jitter", async () => {
  const harness = await WatchHarness.open({ progressIntervalMs: 1000 });
  const client = harness.open(1);
  harness.create(1, { key: "a", progressNotify: true });
  harness.create(1, { key: "b", progressNotify: true });
  harness.create(1, { key: "c", progressNotify: true, startRevision: 50 });
  harness.create(1, { key: "d" });
  harness.put("a");
  harness.settle();
  client.drainResponses();
  harness.advanceTime(990);
  assert.deepEqual(client.drainResponses(), []);
  harness.advanceTime(130);
  assert.deepEqual(
    client.drainResponses().map((each) => [each.watchId, revisionOf(each)]),
    [[1n, 2]],
  );
  harness.advanceTime(1110);
  assert.deepEqual(
    client.drainResponses().map((each) => each.watchId),
    [0n, 1n],
  );
});

test("a stalled client costs a bounded number of bytes, and misses nothing when it resumes", async () => {
  const { harness, client } = await open();
  const other = harness.open(2);
  client.slow = true;
  for (const callId of [1, 2]) harness.create(callId, { key: "a" });
  const value = "x".repeat(10_000);
  for (let i = 0; i < 1000; i++) {
    harness.put("a", value);
    harness.turn();
  }
  assert.ok(client.unreadBytes < 200_000, String(client.unreadBytes));
  assert.equal(harness.watches.slowWatchers, 1);
  assert.equal(eventsOf(other.drainResponses()).length, 1000, "other clients are not delayed");
  client.slow = false;
  harness.settle();
  assert.equal(eventsOf(client.drainResponses()).length, 1000);
  assert.equal(harness.watches.slowWatchers, 0);
});

test("catching up response by response reads each record once and reuses its buffers", async (t) => {
  const { harness, client } = await open();
  // Use two keys, so that responses and scan slices end at different records.
  for (let i = 0; i < 2000; i++) harness.put(i % 10 === 0 ? "other" : "a", "x".repeat(10_000));
  const scans = t.mock.method(harness.backend, "scanRecords");
  const visits = t.mock.method(CatchUp.prototype, "visit");
  const blocks = t.mock.method(Buffer, "allocUnsafeSlow");
  harness.create(1, { key: "a", startRevision: 1 });
  harness.settle();
  assert.equal(eventsOf(client.responses).length, 1800);
  assert.ok(client.responses.length > 50);
  // Each scan visits one extra record: the first one that it leaves to the next scan.
  assert.ok(visits.mock.callCount() <= 2000 + scans.mock.callCount(), `${visits.mock.callCount()} records were read`);
  assert.ok(blocks.mock.callCount() < 10, `${blocks.mock.callCount()} blocks were allocated`);
});

test("closes a stream that keeps sending requests without reading the responses, once memory is exhausted", async (t) => {
  const { harness, client } = await open();
  client.slow = true;
  for (let i = 0; i < 50_000; i++) {
    harness.create(1, { key: "b", end: "a" });
    if (i % 1000 === 0) harness.watches.flush();
  }
  harness.watches.flush();
  assert.equal(client.responses.length, 50_000);
  t.mock.getter(WatchResponses.prototype, "isFull", () => true);
  harness.create(1, { key: "b", end: "a" });
  harness.watches.flush();
  assert.equal(client.end?.text, "etcdserver: too many requests");
});

test("a large transaction is replayed in slices and sent in one response", async () => {
  const { harness, client } = await open();
  harness.create(1, { key: "k", end: "l" });
  harness.create(1, { key: "other" });
  harness.txn(() => {
    for (let i = 0; i < 5000; i++) harness.putOne(`k${i}`, "v");
  });
  assert.equal(client.responses.length, 0);
  harness.put("k");
  harness.put("other");
  harness.settle();
  assert.deepEqual(
    client
      .drainResponses()
      .slice(2)
      .map((each) => [each.watchId, each.events.length])
      .toSorted(([a], [b]) => Number(a as bigint) - Number(b as bigint)),
    [
      [0n, 5001],
      [1n, 1],
    ],
  );
});

/**
 * Sends a revision of many puts to three watchers. Returns what they received, the largest record and the number of
 * turns.
 */
const watchLargeRevision = async (
  longLimits: LongLimits,
): Promise<{ digests: string[]; longest: number; turns: number; counts: number[][] }> => {
  const harness = await WatchHarness.open({ longLimits });
  const many = (value: string): void => {
    for (let i = 0; i < 30_000; i++) harness.putOne(`k${i}`, value);
  };
  harness.txn(() => many("before".repeat(10)));
  const clients = [harness.open(1), harness.open(2), harness.open(3)];
  harness.create(1, { key: "k", end: "l" });
  harness.create(2, { key: "k", end: "l", prevKv: true });
  harness.create(3, { key: "k", end: "l", prevKv: true, fragment: true });
  harness.txn(() => many("after".repeat(10)));
  harness.longestRecord = 0;
  let turns = 0;
  for (; harness.watches.hasWork || turns === 0; turns++) harness.turn();
  const counts = clients.map(({ responses }) => responses.slice(1).map(({ events }) => events.length));
  return { digests: clients.map(({ digest }) => digest.digest("hex")), longest: harness.longestRecord, turns, counts };
};

test("a very large revision is built and sent in slices, and yields the same messages", async () => {
  const never = { ...defaultLongLimits, shortEvents: Infinity, shortBytes: Infinity, shortPrevious: Infinity };
  const [whole, sliced] = [await watchLargeRevision(never), await watchLargeRevision(defaultLongLimits)];
  assert.deepEqual(sliced.digests, whole.digests);
  assert.deepEqual(sliced.counts, whole.counts);
  assert.deepEqual(sliced.counts.slice(0, 2), [[30_000], [30_000]]);
  assert.equal(sliced.counts[2]!.length, 3, "fragments");
  assert.ok(whole.longest > 4 << 20, "the unsliced response is one large record");
  assert.ok(sliced.longest < 600 << 10, `${sliced.longest} bytes at a time`);
  assert.ok(sliced.turns > whole.turns + 10, `${sliced.turns} turns, but ${whole.turns} unsliced`);
});

function putMany(harness: WatchHarness): void {
  harness.txn(() => {
    for (let i = 0; i < 50_000; i++) harness.putOne(`k${i}`, "v");
  });
}

/** Opens a stream that is due one revision of 50,000 events, and another stream that watches "other". */
async function openWithMany(): Promise<{ harness: WatchHarness; client: Client; other: Client }> {
  const { harness, client } = await open();
  const other = harness.open(2);
  harness.create(1, { key: "k", end: "l" });
  harness.create(2, { key: "other" });
  putMany(harness);
  return { harness, client, other };
}

test("a watcher unaffected by a very large revision does not wait for its response to be built", async () => {
  const { harness, client, other } = await openWithMany();
  while (client.parts.length < 2) harness.turn();
  harness.put("other");
  harness.turn();
  assert.equal(client.responses.length, 1, "the long response is still being built");
  assert.deepEqual(eventsOf(other.drainResponses()), ["other@3"]);
  harness.put("k");
  harness.settle();
  assert.deepEqual(
    client.drainResponses().map(({ events }) => events.length),
    [0, 50_000, 1],
  );
});

test("a watcher unaffected by a very large revision gets new events while that revision is replayed", async () => {
  const { harness, client, other } = await openWithMany();
  for (let turns = 0; turns < 10; turns++) {
    harness.turn();
    const revision = harness.put("other");
    harness.turn();
    assert.deepEqual(eventsOf(other.drainResponses()), [`other@${revision}`]);
    assert.equal(client.parts.length, 0, "the revision is still being replayed");
  }
  harness.settle();
  assert.equal(eventsOf(client.drainResponses()).length, 50_000);
});

test("a long transaction reaches watchers that become synced during it, and those too many to move individually", async () => {
  const { harness } = await open();
  const many = Array.from({ length: 10_000 }, (_, i) => harness.open(10 + i));
  for (let i = 0; i < many.length; i++) harness.create(10 + i, { key: i < 5000 ? "k7" : `k${i}` });
  harness.settle();
  for (const each of many) each.drainResponses();
  const late = [harness.open(1), harness.open(2), harness.open(3)];
  const first = harness.put("k1");
  harness.txn(() => {
    for (let i = 0; i < 20_000; i++) {
      harness.putOne(`k${i}`, "v");
      if (i === 2000) harness.create(1, { key: "k1" });
      if (i === 4000) harness.create(2, { key: "k1", startRevision: first });
      if (i === 6000) harness.create(3, { key: "k1", startRevision: first + 2 });
      if (i % 5000 === 0) harness.turn();
    }
  });
  harness.put("k1");
  harness.settle();
  const [before, long, after] = [`k1@${first}`, `k1@${first + 1}`, `k1@${first + 2}`];
  assert.deepEqual(
    late.map((each) => eventsOf(each.drainResponses())),
    [[long, after], [before, long, after], [after]],
  );
  many.forEach((each, i) => assert.deepEqual(eventsOf(each.drainResponses()), [`k${i < 5000 ? 7 : i}@${first + 1}`]));
  assert.equal(harness.watches.slowWatchers, 0);
});

test("a watch canceled while its long response is built gets none of it, and other watches are unaffected", async () => {
  const { harness, client } = await open();
  harness.create(1, { key: "k", end: "l" });
  harness.create(1, { key: "k1" });
  putMany(harness);
  while (client.parts.length < 2) harness.turn();
  harness.cancel(1, 0n);
  harness.settle();
  const [, , canceled, other, ...rest] = client.drainResponses();
  assert.ok(canceled?.canceled && canceled.watchId === 0n);
  assert.deepEqual([other?.watchId, other?.events.length, rest], [1n, 1, []]);
  assert.deepEqual(client.parts, []);
  harness.put("k2");
  harness.create(1, { key: "k2", startRevision: 2 });
  harness.settle();
  assert.deepEqual(eventsOf(client.drainResponses()), ["k2@2", "k2@3"]);
});

test("when a turn has too many deliveries, watchers catch up in fewer responses and miss no event", async () => {
  const { harness } = await open();
  const clients = Array.from({ length: 500 }, (_, i) => harness.open(10 + i));
  for (let i = 0; i < clients.length; i++) harness.create(10 + i, { key: "a" });
  harness.settle();
  for (const client of clients) client.drainResponses();
  const first = harness.put("a");
  for (let i = 1; i < 100; i++) harness.put("a");
  assert.equal(
    harness.watches.slowWatchers,
    clients.length,
    "the turn sent some events, then made all watchers unsynced",
  );
  harness.settle();
  assert.equal(harness.watches.slowWatchers, 0);
  const wanted = Array.from({ length: 100 }, (_, i) => `a@${first + i}`);
  for (const client of clients) {
    const responses = client.drainResponses();
    assert.deepEqual(eventsOf(responses), wanted);
    assert.ok(responses.length < 20, `${responses.length} responses`);
  }
  harness.put("a");
  assert.equal(harness.watches.slowWatchers, 0, "a new turn sends events directly again");
});

test("metrics report streams, watchers, slow watchers and events sent", async () => {
  const { harness } = await open();
  harness.create(1, { key: "a" });
  harness.create(1, { key: "b", startRevision: 1 });
  harness.put("a");
  const line = (name: string): string | undefined =>
    harness.registry
      .text()
      .split("\n")
      .find((each) => each.startsWith(`etcd_debugging_mvcc_${name} `))
      ?.split(" ")[1];
  assert.equal(line("watch_stream_total"), "1");
  assert.equal(line("watcher_total"), "2");
  assert.equal(line("slow_watcher_total"), "1");
  harness.settle();
  assert.equal(line("slow_watcher_total"), "0");
  assert.equal(line("events_total"), "1");
  harness.close(1);
  harness.turn();
  assert.equal(line("watch_stream_total"), "0");
  assert.equal(line("watcher_total"), "0");
});

test("a watcher that leaves one catch-up pass and joins another gets each event once", async () => {
  for (let lead = 0; lead < 6; lead++) {
    const { harness, client } = await open();
    const other = harness.open(2);
    const last = 11_200;
    harness.put("b");
    while (harness.store.currentRevision < last) harness.put("a", "v".repeat(150));
    // Both watchers share one pass. This client does not read, so the pass holds its watcher and continues with the
    // other.
    client.slow = true;
    harness.create(1, { key: "a", startRevision: 2 });
    harness.create(2, { key: "b", startRevision: 2 });
    while (harness.watches.slowWatchers > 0 && client.unreadBytes < 128 << 10) harness.turn();
    for (let i = 0; i < 4 + lead; i++) harness.turn();
    assert.equal(harness.watches.slowWatchers, 2);
    // The watcher is now near enough for a separate pass, which runs while the first pass finishes.
    client.slow = false;
    harness.settle();
    const expected = Array.from({ length: last - 2 }, (_, i) => `a@${i + 3}`);
    assert.deepEqual(eventsOf(client.drainResponses()), expected, `after ${lead}`);
    assert.deepEqual(eventsOf(other.drainResponses()), ["b@2"]);
  }
});

/** Opens two synced watches, then exhausts the turn's send budget, so that later changes are left to catch-up. */
const busyTurn = async (): Promise<{ harness: WatchHarness; client: Client }> => {
  const { harness, client } = await open();
  const large = harness.open(2);
  harness.create(1, { key: "a" });
  harness.create(2, { key: "large" });
  harness.settle();
  for (const each of [client, large]) assert.ok(each.next().created);
  harness.put("large", "x".repeat(600_000));
  for (const key of ["b", "a", "b"]) harness.put(key);
  return { harness, client };
};

test("a synced watch is not canceled by a compaction that arrives before it catches up", async () => {
  const { harness, client } = await busyTurn();
  harness.compact(5);
  harness.settle();
  harness.put("a");
  harness.settle();
  assert.deepEqual(eventsOf(client.drainResponses()), ["a@4", "a@6"]);
  assert.deepEqual(harness.store.pendingCompactions, []);
});

test("such a watch is canceled as compacted if a snapshot replaces the store", async () => {
  const { harness, client } = await busyTurn();
  // Simulate the installation of a snapshot.
  harness.watches.restored();
  harness.compact(5);
  harness.settle();
  assert.deepEqual(
    client.drainResponses().map(({ compactRevision }) => Number(compactRevision)),
    [5],
  );
});

for (const streams of [1, 4]) {
  test(`the work of one put is linear in the number of watches on ${streams} streams`, async (t) => {
    const harness = await WatchHarness.open();
    const clients = Array.from({ length: streams }, (_, i) => harness.open(i + 1));
    const watches = 4000;
    for (let i = 0; i < watches; i++) harness.create((i % streams) + 1, { key: "a", end: "b" });
    harness.settle();
    const matched = t.mock.method(CatchUp.prototype, "matched");
    harness.put("a", "v".repeat(2000));
    harness.settle();
    assert.equal(clients.flatMap(({ responses }) => eventsOf(responses)).length, watches);
    assert.ok(matched.mock.callCount() < 3 * watches, `${matched.mock.callCount()} matches`);
  });
}

test("held watches are released even if those before them are canceled, or do not fill the stream", async () => {
  const { harness, client } = await open();
  harness.create(1, { key: "large" });
  for (let i = 0; i < 1000; i++) harness.create(1, { key: "a" });
  harness.settle();
  client.slow = true;
  harness.put("large", "v".repeat(200_000));
  harness.put("a");
  harness.settle();
  client.drainResponses();
  harness.read(1);
  for (let id = 1n; id <= 1000n; id++) if (id <= 200n || id > 800n) harness.cancel(1, id);
  harness.settle();
  assert.equal(eventsOf(client.responses).length, 600);
  assert.equal(harness.watches.slowWatchers, 0);
});

test("the watchers of a closed stream are removed in slices, and are sent nothing in the meantime", async () => {
  const { harness } = await open();
  harness.put("a");
  harness.compact(harness.put("a"));
  for (let i = 0; i < 3000; i++) harness.create(1, { key: "a", startRevision: i % 4 });
  harness.watches.flush();
  harness.close(1);
  const successor = harness.open(1);
  for (const remaining of [3000 - 1024, 3000 - 2048, 0]) {
    assert.ok(harness.watches.hasWork);
    harness.put("a");
    harness.turn();
    assert.equal(harness.watches.watchers, remaining);
  }
  harness.settle();
  assert.deepEqual([successor.responses, harness.watches.slowWatchers], [[], 0]);
});
