/** Tests that a watcher that catches up does not read previous values from the disk on the apply thread. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { WatchHarness } from "./harness.test-support.js";

const noPut = 0;

test("after a page fault, a catch-up waits until other threads have loaded the previous values", async () => {
  let faults = 0;
  const harness = await WatchHarness.open({ majorPageFaults: () => faults });
  const fetches: { revisions: readonly number[]; finish: (hasWaited: boolean) => void }[] = [];
  harness.backend.prefetchRecords = (revisions, finish) => fetches.push({ revisions, finish }) > 0;
  const [a, b] = [harness.put("a"), harness.put("b"), harness.put("other")];
  const startRevision = harness.put("a");
  harness.remove("b");
  harness.put("other");
  harness.put("created");
  const client = harness.open(1);
  const events = (): number => {
    harness.settle();
    return client.drainResponses().flatMap((response) => response.events).length;
  };
  const watch = (prevKv: boolean): number => {
    harness.create(1, { key: "a", end: "d", startRevision, prevKv });
    return events();
  };

  assert.deepEqual([watch(true), fetches.length], [3, 0], "without a page fault");
  faults++;
  assert.deepEqual([watch(false), fetches.length], [3, 0], "without previous values");
  harness.create(1, { key: "a", startRevision, prevKv: true, filters: [noPut] });
  assert.deepEqual([events(), fetches.length], [0, 0], "without matching events");
  assert.deepEqual([watch(true), fetches.map(({ revisions }) => revisions)], [0, [[a, 0, b, 0]]]);
  assert.equal(watch(false), 0, "the apply loop is idle while another watcher waits for this pass");
  const { wakes } = harness;
  fetches[0]!.finish(true);
  assert.ok(harness.wakes > wakes);
  assert.deepEqual([events(), fetches.length], [6, 1]);
});

test("looks only a few records ahead if each matches many watchers", async () => {
  let faults = 0;
  const harness = await WatchHarness.open({ majorPageFaults: () => faults++ });
  let fetches = 0;
  harness.backend.prefetchRecords = (revisions) => (fetches += revisions.length / 2) > 0;
  const startRevision = harness.put("a") + 1;
  for (let i = 0; i < 100; i++) harness.put("a");
  harness.open(1);
  for (let i = 0; i < 2000; i++) harness.create(1, { key: "a", startRevision, prevKv: true });
  harness.settle();
  assert.equal(fetches, 16 * 5);
});

test("looks only a few records ahead if their previous values are large, and reads none that is not loaded", async (t) => {
  let faults = 0;
  const harness = await WatchHarness.open({ majorPageFaults: () => faults++, allowsBursts: true });
  const fetches: { mains: number[]; finish: (hasWaited: boolean) => void }[] = [];
  harness.backend.prefetchRecords = (revisions, finish) =>
    fetches.push({ mains: revisions.filter((_, at) => at % 2 === 0), finish }) > 0;
  const keys = Array.from({ length: 100 }, (_, i) => `k${i}`);
  const startRevision = keys.map((key) => harness.put(key, "v".repeat(100_000))).at(-1)! + 1;
  for (const key of keys) harness.remove(key);
  const client = harness.open(1);
  harness.create(1, { key: "k", end: "l", startRevision, prevKv: true });
  harness.settle();
  assert.deepEqual(
    fetches.map(({ mains }) => mains.length),
    Array<number>(16).fill(3),
  );

  const reads = t.mock.method(harness.backend, "readRecord");
  const loaded = new Set<number>();
  let sent = 0;
  for (const { mains, finish } of fetches) {
    finish(true);
    for (const main of mains) loaded.add(main);
    harness.settle();
    sent += client.drainResponses().flatMap(({ events }) => events).length;
    harness.settle();
    for (const {
      arguments: [main],
    } of reads.mock.calls)
      assert.ok(loaded.has(main), `revision ${main} is not loaded`);
  }
  assert.deepEqual([sent, reads.mock.callCount()], [keys.length, keys.length]);
});
