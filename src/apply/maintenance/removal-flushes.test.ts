import assert from "node:assert/strict";
import { test } from "node:test";
import { slowestPace } from "./pacer.js";
import { RemovalFlushes } from "./removal-flushes.js";

/** Removes 40,000 records while each flush lasts for this many writes. Returns the number of flushes. */
async function flushesFor(batch: ConstructorParameters<typeof RemovalFlushes>[1], writes: number): Promise<number> {
  const store = { currentRevision: 1 };
  let count = 0;
  const flush = async (): Promise<void> => {
    store.currentRevision += writes;
    count++;
  };
  const flushes = new RemovalFlushes({ store, backend: { flush } }, batch);
  await flushes.begin();
  count = 0;
  for (let total = 500; total <= 40_000; total += 500) await flushes.removed(total);
  return count;
}

test("at the slowest pace, batches grow until the removals outrun the writes", async () => {
  const slowest = { removalsPerFlush: slowestPace.records };
  assert.equal(await flushesFor(slowest, 0), 40);
  assert.equal(await flushesFor(slowest, 500), 10);
  assert.equal(await flushesFor(slowest, 100_000), 5, "a batch is never larger than at full speed");
});

test("a fixed batch size does not depend on the writes", async () => {
  assert.equal(await flushesFor(1000, 500), 40);
});
