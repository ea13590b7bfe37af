import assert from "node:assert/strict";
import { test } from "node:test";
import { latencyOf, type Latency } from "./latency.js";
import { verdictOf } from "./verdict.js";

/** Returns the latency of `fast` samples of 0.2 ms and `slow` samples of `slowMs`. */
const phase = (fast: number, slow = 0, slowMs = 1): Latency =>
  latencyOf([...Array<number>(slow).fill(slowMs), ...Array<number>(fast).fill(0.2)]);

test("percentiles are reported only if ten samples lie above them", () => {
  const descending = (count: number): number[] => Array.from({ length: count }, (_, i) => count - i);
  const percentiles = (count: number): unknown[] => {
    const { p50Ms, p99Ms, p999Ms, maxMs } = latencyOf(descending(count));
    return [p50Ms, p99Ms, p999Ms, maxMs];
  };
  assert.deepEqual(percentiles(1), [1, null, null, 1]);
  assert.deepEqual(percentiles(999), [500, null, null, 999]);
  assert.deepEqual(percentiles(1000), [500, 990, null, 1000]);
  assert.deepEqual(percentiles(10_000), [5000, 9900, 9990, 10_000]);
});

test("the slower phase decides whether a disk is fast, adequate or slow", () => {
  assert.equal(verdictOf([phase(1000), phase(990, 10, 50)], []).verdict, "fast");
  assert.equal(verdictOf([phase(1000), phase(989, 11, 1.1)], []).verdict, "adequate");
  assert.match(verdictOf([phase(989, 11, 10), phase(1000)], []).reason, /within etcd's limit of 10 ms, but exceeds/);
  assert.equal(verdictOf([phase(989, 11, 10.1), phase(1000)], []).verdict, "slow");
});

test("too few samples can show that a disk is slow, but not that it is fast", () => {
  assert.equal(verdictOf([phase(1000), phase(990, 9)], []).verdict, "inconclusive");
  assert.equal(verdictOf([phase(0, 10, 80), phase(0, 10, 80)], []).verdict, "slow");
});

test("a directory in memory never passes", () => {
  const { verdict, reason } = verdictOf([phase(1000), phase(1000)], ["/run/etcd"]);
  assert.equal(verdict, "not-durable");
  assert.match(reason, /Nothing written to \/run\/etcd is durable/);
});
