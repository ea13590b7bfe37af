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

test(`a sort by value is stable and complete, however little of each value is held (seed ${seed})`, async () => {
  const [harness, prng] = [await Harness.open(), new SeededPrng(seed)];
  const values = Array.from({ length: 200 }, () =>
    Buffer.from(Array.from({ length: prng.below(7) }, () => prng.below(2))),
  );
  for (const [i, value] of values.entries()) harness.applyAsFollower({ put: { key: Uint8Array.of(i + 1), value } });
  const [scan, found] = [harness.store.newRangeScan(), new FoundRecords()];
  scan.start(
    new RangePlan().forKeys({ bytes: new Uint8Array(2), keyStart: 0, keyEnd: 1, endStart: 1, endEnd: 2 }, 0, 0),
  );
  assert.ok(scan.next(found, Infinity));
  for (const heldPerValue of [0, 1, 3, 100]) {
    for (const limit of [1, 13, Infinity]) {
      const [slice, isDescending] = [new Slice(), prng.below(2) === 0];
      const order = { target: SortTarget.VALUE, isDescending, limit };
      const steps = sortRecords(harness.store, found, order, slice, heldPerValue * values.length);
      let step;
      do slice.reset({ keys: 5, bytes: 100 });
      while ((step = steps.next()).done !== true);
      const expected = [...values.keys()].sort((a, b) => (isDescending ? -1 : 1) * values[a]!.compare(values[b]!));
      assert.deepEqual([...step.value], expected.slice(0, limit));
    }
  }
});
