import assert from "node:assert/strict";
import { test } from "node:test";
import { StateSampler } from "./state-sampler.js";

/** Returns the sampled indexes after `count` entries, with a collection every `period` entries. */
function sample(count: number, period: number): { indexes: number[]; takenCount: number } {
  let takenCount = 0;
  const backend = { consistentIndex: 0, checksumTotals: () => ({ stored: 0, written: takenCount++ }) };
  // The choice of indexes depends on no other part of the state.
  const sampler = new StateSampler({
    backend,
    store: { epoch: 0 },
    leases: {},
    auth: {},
    compactor: { isRunning: true },
    isBusy: () => false,
  } as never);
  while (backend.consistentIndex < count) {
    sampler.applied(++backend.consistentIndex);
    if (backend.consistentIndex % period === 0) sampler.collect();
  }
  return { indexes: sampler.collect().map(({ index }) => index), takenCount };
}

test("two members share a recent sample at any write rate, although they collect at different times", () => {
  for (const period of [1, 7, 150, 9001]) {
    for (const lag of [0, 1, period, 3 * period]) {
      const count = 20 * period + 3;
      const ahead = sample(count + lag, period + 1).indexes;
      const shared = sample(count, period).indexes.findLast((index) => ahead.includes(index)) ?? 0;
      assert.ok(count - shared <= 2 * lag + period, `period ${period}, lag ${lag}: ${shared} of ${count}`);
    }
  }
});

test("the number of samples grows with the logarithm of the write rate", () => {
  const { indexes, takenCount } = sample(400_000, Infinity);
  assert.ok(takenCount < 80 && indexes.length < 20, `${takenCount} taken, ${indexes.length} kept`);
});
