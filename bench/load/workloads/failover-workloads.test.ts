import assert from "node:assert/strict";
import { test } from "node:test";
import { outageMs, ratesAround } from "./failover-workloads.js";

const at = (ms: number): number => ms * 1000;

test("measures the longest time without a response to a put scheduled after the failure", () => {
  const timeline = [
    [at(90), at(95)],
    [at(99), at(130)],
    [at(101), at(400)],
    [at(400), at(410)],
    [at(500), at(510)],
  ] as const;
  assert.equal(outageMs(timeline, at(100), at(520)), 300);
});

test("ignores a pause that starts more than a second after the failure", () => {
  const timeline = [
    [at(101), at(150)],
    [at(900), at(1050)],
    [at(1000), at(1200)],
    [at(1100), at(3000)],
  ] as const;
  assert.equal(outageMs(timeline, at(100), at(6100)), 900);
});

test("an outage that never ends lasts until the end of the measurement", () => {
  assert.equal(outageMs([[at(1), at(2)]], at(100), at(7100)), 7000);
});

test("computes rates from response times", () => {
  const rates = ratesAround(
    [
      [at(1), at(10_050)],
      [at(1), at(10_060)],
      [at(1), at(99_000)],
    ],
    at(10_000),
  );
  assert.deepEqual(
    rates.filter(([, rate]) => rate > 0),
    [[0, 20]],
  );
  assert.equal(rates[0]![0], -2);
});
