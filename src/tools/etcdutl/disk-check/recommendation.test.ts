import assert from "node:assert/strict";
import { test } from "node:test";
import { recommend, roundTripMsMax, type Conditions } from "./recommendation.js";

const nvme: Conditions = { syncMsMedian: 0.1, syncMsMax: 3, roundTripMs: null };
const valuesOf = (conditions: Partial<Conditions>): number[] =>
  Object.values(recommend({ ...nvme, ...conditions })).map(({ value }) => value);

test("a fast disk and network get the defaults", () => {
  for (const roundTripMs of [null, 0, 30, 100]) assert.deepEqual(valuesOf({ roundTripMs }), [100, 1000, 10_000]);
});

test("a long round trip raises the heartbeat interval and the election timeout", () => {
  assert.deepEqual(valuesOf({ roundTripMs: 150 }), [200, 2000, 10_000]);
  assert.deepEqual(valuesOf({ roundTripMs: roundTripMsMax }), [5000, 50_000, 10_000]);
});

test("the slowest WAL write raises only the election timeout, up to its maximum", () => {
  assert.deepEqual(valuesOf({ syncMsMax: 230 }), [100, 2500, 10_000]);
  assert.match(recommend({ ...nvme, syncMsMax: 230 })["election-timeout"].reason, /230\.0 ms.*votes must be durable/);
  const { value, reason } = recommend({ ...nvme, syncMsMax: 9000 })["election-timeout"];
  assert.equal(value, 50_000);
  assert.match(reason, /expect leader changes/);
});

test("the snapshot count keeps truncations within 1% of the WAL's time, up to 100,000", () => {
  const counts = [9, 25, 500].map((syncMsMedian) => valuesOf({ syncMsMedian })[2]);
  assert.deepEqual(counts, [10_000, 30_000, 100_000]);
});
