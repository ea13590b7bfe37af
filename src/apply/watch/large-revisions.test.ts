/** Tests watches of revisions and previous values that are large compared with the member's memory. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcCode } from "../../proto/errors/index.js";
import { MemoryBackend } from "../../storage/backend/index.js";
import { eventsOf, WatchHarness } from "./harness.test-support.js";

const keys = 100;
const valueBytes = 100_000;
const all = { key: "k", end: "l", prevKv: true };
const keyOf = (i: number): string => `k${100 + i}`;

/** Returns a harness whose largest response is less than a third of its values. */
async function filled(options: Parameters<typeof WatchHarness.open>[0] = {}): Promise<WatchHarness> {
  const harness = await WatchHarness.open({ responseBytesMax: 3_000_000, fragmentBytesMax: 500_000, ...options });
  for (let i = 0; i < keys; i++) harness.put(keyOf(i), "v".repeat(valueBytes));
  return harness;
}

test("previous values count toward the size of a response from history", async () => {
  const harness = await filled();
  for (let i = 0; i < keys; i++) harness.remove(keyOf(i));
  const client = harness.open(1);
  harness.create(1, { ...all, startRevision: keys + 2 });
  harness.settle();
  assert.deepEqual([client.end, eventsOf(client.responses).length], [null, keys]);
  assert.ok(Math.max(...client.sizes) < 1_000_000);
});

test("a revision is streamed in fragments as the client reads, and nothing else comes between them", async (t) => {
  const harness = await filled();
  const client = harness.open(1);
  client.slow = true;
  harness.create(1, { ...all, fragment: true });
  harness.create(1, { key: "other" });
  const read = t.mock.method(harness.backend, "readRecord");
  harness.remove("k", "l");
  harness.settle();
  assert.equal(read.mock.calls.filter(({ arguments: [, , isTombstone] }) => !isTombstone).length, 4, "one fragment");
  harness.put("other");
  harness.create(1, { key: "later" });
  client.slow = false;
  harness.settle();
  const responses = client.responses.slice(2);
  assert.deepEqual(
    responses.map(({ watchId, fragment }) => [watchId, fragment]),
    [...Array.from({ length: 24 }, () => [0n, true]), [0n, false], [2n, false], [1n, false]],
  );
  assert.deepEqual(
    responses.slice(0, 25).flatMap(({ events }) => events.map(({ prevKv }) => Buffer.from(prevKv!.key).toString())),
    Array.from({ length: keys }, (_, i) => keyOf(i)),
  );
});

test("without fragments, a watch gets the revisions before one that is too large, and then an error", async (t) => {
  const harness = await filled();
  const first = harness.remove(keyOf(0));
  const revision = harness.remove("k", "l");
  const [client, plain] = [harness.open(1), harness.open(2)];
  const read = t.mock.method(harness.backend, "readRecord");
  harness.create(1, { ...all, startRevision: first });
  harness.create(2, { ...all, prevKv: false, startRevision: first });
  harness.settle();
  assert.deepEqual(eventsOf(client.responses), [`-${keyOf(0)}@${first}`]);
  assert.equal(client.end?.code, GrpcCode.ResourceExhausted);
  assert.match(client.end.text, new RegExp(`revision ${revision} exceed the largest response .* enable fragments`));
  assert.deepEqual([read.mock.callCount(), eventsOf(plain.responses).length], [1, keys]);
});

test("a large response waits for the budget, and one that is canceled during its fetch releases it", async () => {
  const backend = new MemoryBackend();
  let unreadBytes = 1 << 30;
  const harness = await filled({ backend, pendingReplyBytes: () => unreadBytes });
  const completions: (() => void)[] = [];
  backend.completeFetch = (complete) => void completions.push(complete);
  const client = harness.open(1);
  harness.create(1, { ...all, startRevision: harness.remove("k", keyOf(20)) });
  harness.advanceTime(100);
  assert.equal(completions.length, 0, "clients have too many unread bytes");
  unreadBytes = 0;
  harness.budget.reserve(2_000_000);
  harness.advanceTime(100);
  assert.equal(completions.length, 0, "another response has the memory");
  harness.budget.release(2_000_000);
  harness.settle();
  assert.ok(harness.budget.reservedBytes > 20 * valueBytes);
  harness.cancel(1, 0n);
  completions[0]!();
  harness.settle();
  assert.deepEqual([eventsOf(client.responses), client.parts, harness.budget.reservedBytes], [[], [], 0]);
});

test("a watcher that replays large values in fragments does not hold up the others on its stream", async () => {
  const harness = await WatchHarness.open({ fragmentBytesMax: 500_000 });
  for (let i = 0; i < 40; i++) harness.put(keyOf(i), "v".repeat(200_000));
  const client = harness.open(1);
  client.slow = true;
  harness.create(1, { key: "other" });
  harness.create(1, { key: "k", end: "l", fragment: true, startRevision: 2 });
  harness.settle();
  harness.put("other");
  harness.settle();
  client.slow = false;
  harness.settle();
  const ids = client.responses.flatMap(({ watchId, events }) => events.map(() => watchId));
  assert.equal(ids.length, 41);
  assert.ok(ids.indexOf(0n) < 20, `after ${ids.indexOf(0n)} events`);
});

test("a stream ends if its client keeps sending requests without reading the rest of a fragmented response", async () => {
  const harness = await filled();
  const client = harness.open(1);
  client.slow = true;
  harness.create(1, { ...all, fragment: true });
  harness.remove("k", "l");
  harness.settle();
  for (let i = 0; i < 140_000 && client.end === null; i++) {
    harness.create(1, { key: "z", end: "a" });
    if (i % 1000 === 0) harness.settle();
  }
  assert.match(client.end?.text ?? "", /too many requests/);
});
