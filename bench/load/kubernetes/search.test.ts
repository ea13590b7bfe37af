import assert from "node:assert/strict";
import { test } from "node:test";
import { ceilingOf, exhaustedSpace, measuredFootprint, needsOf, unmeasuredFootprint, type Bytes } from "./footprint.js";
import type { Trial } from "./limits.js";
import { recordBytesPerNode } from "./model.js";
import { nextSize } from "./search.js";
import { base, GiB, trialWith } from "./trial.test-support.js";

const ample: Bytes = { database: 1000 * GiB, memory: 1000 * GiB, keyIndex: Number.NaN };

/** Returns the trials of a run against a cluster that is too slow above `capacity` nodes. */
function run(capacity: number, limits: Bytes, goal?: number): Trial[] {
  const trials: Trial[] = [];
  let footprint = unmeasuredFootprint(base);
  for (let nodes; (nodes = nextSize(trials, ceilingOf(footprint, limits), goal)) !== null;) {
    trials.push(trialWith(nodes, { writeP99Ms: nodes > capacity ? 101 : 100 }));
    footprint = measuredFootprint(base, trials.at(-1)!);
    assert.ok(trials.length < 20);
  }
  return trials;
}
const sizes = (...args: Parameters<typeof run>): number[] => run(...args).map(({ nodes }) => nodes);

test("doubles the size until a limit is missed, and then bisects", () => {
  assert.deepEqual(sizes(5200, ample), [500, 1000, 2000, 4000, 8000, 6000, 5000, 5500]);
  assert.deepEqual(sizes(0, ample), [500, 250, 120, 60, 30, 15]);
});

test("ends within a fifth of any capacity", () => {
  for (let capacity = 40; capacity < 300_000; capacity = Math.ceil(1.07 * capacity)) {
    const found = Math.max(...sizes(capacity, ample).filter((nodes) => nodes <= capacity));
    assert.ok(found >= capacity / 1.2, `${found} of ${capacity}`);
  }
});

test("runs no size that would use over 80% of the quota, the memory or the key index", () => {
  for (const space of ["database", "memory", "keyIndex"] as const) {
    for (const goal of [undefined, 1e6]) {
      for (let limit = 100e6; limit < 50e9; limit *= 1.7) {
        const trials = run(Infinity, { ...ample, database: 1e15, memory: 1e15, [space]: limit }, goal);
        const highest = Math.max(...trials.map(({ peak }) => peak[space]));
        assert.ok(highest <= 0.8 * limit && highest > 0, `${space}: ${highest} of ${limit}`);
      }
    }
  }
});

test("runs a goal at once if it fits for certain, and otherwise measures a smaller size first", () => {
  const limits = { ...ample, database: 2 * GiB };
  assert.deepEqual(sizes(Infinity, limits, 1234), [1234]);
  assert.deepEqual(sizes(Infinity, limits, 2500), [1700, 2500]);
  assert.deepEqual(sizes(Infinity, limits, 100_000), [1700]);
  assert.deepEqual(sizes(1000, limits, 2500), [1700]);
});

test("does not go on after a failure, an interrupt or a stop for space", () => {
  const ceiling = ceilingOf(unmeasuredFootprint(base), ample);
  for (const stop of [
    { kind: "error", message: "" },
    { kind: "interrupt" },
    { kind: "space", space: "memory" },
  ] as const)
    assert.equal(nextSize([trialWith(500), trialWith(1000, {}, { stop })], ceiling, undefined), null);
});

test("counts other data against the quota, and caps the load if the memory limit is unknown", () => {
  const full = unmeasuredFootprint({ ...base, database: 1.7 * GiB });
  assert.equal(nextSize([], ceilingOf(full, { ...ample, database: 2 * GiB }), undefined), null);
  const ceiling = ceilingOf(measuredFootprint(base, trialWith(1000)), { ...ample, memory: Number.NaN });
  assert.deepEqual(ceiling, { nodes: Math.floor(GiB / 50_000), space: "memory", isAssumed: true });
});

test("stops a running load at 90% of a known limit", () => {
  const limits = { database: 100, memory: 100, keyIndex: Number.NaN };
  assert.equal(exhaustedSpace({ database: 90, memory: Number.NaN, keyIndex: 1e9 }, limits), undefined);
  assert.equal(exhaustedSpace({ database: 90, memory: 91, keyIndex: 0 }, limits), "memory");
});

test("the needs cover ten minutes of history at the measured overhead, and 20% of free space", () => {
  const { quotaBytes, memoryBytes } = needsOf(measuredFootprint(base, trialWith(1000)), 2000);
  assert.equal(Math.round(quotaBytes), Math.round((2000 * 1.2 * recordBytesPerNode(600)) / 0.8));
  assert.equal(Math.round(memoryBytes - quotaBytes), (2 ** 28 + 2000 * 40_000) / 0.8, "the manual's formula");
  const large = measuredFootprint(base, trialWith(40_000));
  for (const [nodes, processBytes] of [
    [80_000, 4050e6],
    [500, 2050e6],
  ] as const) {
    const needs = needsOf(large, nodes);
    assert.equal(Math.round(needs.memoryBytes - needs.quotaBytes), processBytes / 0.8);
  }
  const shrunk = measuredFootprint({ ...base, database: GiB }, trialWith(1000));
  assert.equal(shrunk.perNode.database, recordBytesPerNode(600));
});
