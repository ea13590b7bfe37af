import assert from "node:assert/strict";
import { test } from "node:test";
import { phaseReadings, searchRate, throughput } from "./analysis.js";
import { readOptions } from "./options.js";
import { tablesOf, type Result } from "./tables.js";

const sample = (dueMs: number, latencyMs: number, hasFailed = false) => ({ dueMs, latencyMs, hasFailed });

test("an update belongs to one phase, by its due time", () => {
  const readings = phaseReadings(
    [sample(5, 100), sample(15, 2), sample(25, 10_000, true)],
    [
      { operation: "compaction", startMs: 10, endMs: 30 },
      { operation: "snapshot", startMs: 20, endMs: 40 },
    ],
  );
  const of = (phase: string) =>
    ["updates", "failed updates", "p99, ms"].map((name) => Number(readings[`${phase}: ${name}`]!.toPrecision(2)));
  assert.deepEqual(["steady", "compaction", "snapshot"].flatMap(of), [1, 0, 100, 1, 0, 2, 1, 1, 10_000]);
});

test("throughput counts the updates that succeed during a period", () => {
  const samples = [sample(-5, 10), sample(10, 10), sample(10, 10, true), sample(495, 10)];
  assert.equal(throughput(samples, [{ startMs: 0, endMs: 500 }]), 4);
});

test("the search brackets the highest rate", async () => {
  const search = (limit: number) => searchRate({ rate: 1000, steps: 4 }, async (rate) => rate <= limit);
  assert.deepEqual(await search(3000), { passed: 2829, failed: 4000 });
  assert.deepEqual(await search(300), { passed: 250, failed: 354 });
  assert.deepEqual(await search(0), { passed: 0, failed: 125 });
  assert.deepEqual(await search(Infinity), { passed: 8000, failed: Infinity });
});

test("goals pair the results of the same run", () => {
  const p99 = (part: Result["part"], store: string, system: string, values: number[]): Result[] =>
    values.map((value, i) => ({ part, store, system, run: i + 1, readings: { "window: p99, ms": value } }));
  const results = [
    ...p99("latency", "small", "ours", [5, 5, 5]),
    ...p99("latency", "large", "ours", [10, 20, 30]),
    ...p99("latency", "large", "etcd", [1000, 1000, 1000]).slice(1),
    ...p99("memory-limit", "large", "ours", [30, 60, 90]),
  ];
  assert.deepEqual(
    tablesOf(results)
      .at(-1)!
      .map((row) => row[1]),
    ["measured", "0.025 × (0.020–0.030)", "4.00 × (2.00–6.00)", "3.00 ×"],
  );
});

test("rejects invalid options with an error that names them", () => {
  assert.throws(() => readOptions(["--only=speed"]), /--only: unknown name speed/);
  assert.throws(() => readOptions(["--size=1,0"]), /--size: 0 is not/);
  assert.throws(() => readOptions(["--systems=baseline"]), /requires --baseline/);
});
