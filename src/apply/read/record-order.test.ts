import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { SortTarget } from "../../proto/index.js";
import { FoundRecords } from "../../storage/mvcc/index.js";
import { Harness } from "../harness.test-support.js";
import { Slice } from "../requests/slice.js";
import { RangePlan } from "./range-plan.js";
import { sortRecords } from "./record-order.js";

const seed = chooseSeed(5);

/** Stores the values, and returns a function that sorts them and checks the result. */
async function storeOf(values: readonly Buffer[]) {
  const harness = await Harness.open();
  for (const [i, value] of values.entries()) harness.applyAsFollower({ put: { key: Uint8Array.of(i + 1), value } });
  const [scan, found] = [harness.store.newRangeScan(), new FoundRecords()];
  scan.start(
    new RangePlan().forKeys({ bytes: new Uint8Array(2), keyStart: 0, keyEnd: 1, endStart: 1, endEnd: 2 }, 0, 0),
  );
  assert.ok(scan.next(found, Infinity));
  const checkSort = (heldPerValue: number, limit = Infinity, isDescending = false): void => {
    const [slice, order] = [new Slice(), { target: SortTarget.VALUE, isDescending, limit }];
    const steps = sortRecords(harness.store, found, order, slice, heldPerValue * values.length);
    let step;
    do slice.reset({ keys: 5, bytes: 100 });
    while ((step = steps.next()).done !== true);
    const expected = [...values.keys()].sort((a, b) => (isDescending ? -1 : 1) * values[a]!.compare(values[b]!));
    assert.deepEqual([...step.value], expected.slice(0, limit));
  };
  return { store: harness.store, checkSort };
}

test(`a sort by value is stable and complete, however little of each value is held (seed ${seed})`, async () => {
  const prng = new SeededPrng(seed);
  for (const count of [0, 1, 2, 200]) {
    for (const prefixBytes of [0, 1021, 2048]) {
      const valueOf = (): Buffer =>
        Buffer.concat([
          Buffer.alloc(prng.below(8) === 0 ? 0 : prefixBytes),
          Buffer.from(Array.from({ length: prng.below(7) }, () => prng.below(2))),
        ]);
      const { checkSort } = await storeOf(Array.from({ length: count }, valueOf));
      for (const heldPerValue of [0, 1, 3, 100])
        for (const limit of [1, 13, Infinity]) checkSort(heldPerValue, limit, prng.below(2) === 0);
    }
  }
});

test("a sort by value reads values with long common prefixes at most twice, and prefetches large ones", async (t) => {
  const valueOf = (i: number): Buffer => Buffer.alloc(70_000, i % 4).fill((37 * i) % 101, 69_999);
  const { store, checkSort } = await storeOf(Array.from({ length: 200 }, (_, i) => valueOf(i)));
  const [reads, prefetches] = [t.mock.method(store, "readRevision"), t.mock.method(store, "prefetchRevision")];
  checkSort(100);
  assert.ok(reads.mock.callCount() <= 400, `${reads.mock.callCount()} reads`);
  assert.equal(prefetches.mock.callCount(), reads.mock.callCount());
});
