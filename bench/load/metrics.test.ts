import assert from "node:assert/strict";
import { test } from "node:test";
import { histogramDelta, Metrics, quantile, shareWithin } from "./metrics.js";

const text = (fast: number, all: number): string => `# HELP t Time.
# TYPE t histogram
t_bucket{To="a",le="0.001"} ${fast}
t_bucket{To="a",le="0.002"} ${all}
t_bucket{To="a",le="+Inf"} ${all}
t_sum{To="a"} 0.5
t_count{To="a"} ${all}
t_bucket{To="b",le="0.001"} 1
t_bucket{To="b",le="0.002"} 1
t_bucket{To="b",le="+Inf"} 1
t_sum{To="b"} 0.25
t_count{To="b"} 1
time 3
`;

test("sums a histogram over its labels and matches metric names exactly", () => {
  const metrics = new Metrics(text(3, 4));
  assert.deepEqual(metrics.histogram("t"), {
    count: 5,
    sum: 0.75,
    buckets: [
      [0.001, 4],
      [0.002, 5],
      [Number.POSITIVE_INFINITY, 5],
    ],
  });
  assert.equal(metrics.value("time"), 3);
  assert.ok(Number.isNaN(metrics.value("ti")));
});

test("interpolates quantiles within buckets as Prometheus does", () => {
  const during = histogramDelta(new Metrics(text(3, 4)).histogram("t"), new Metrics(text(7, 12)).histogram("t"));
  assert.equal(during.count, 8);
  assert.equal(shareWithin(during, 0.001), 0.5);
  assert.equal(quantile(during, 0.25), 0.0005);
  assert.equal(quantile(during, 0.75), 0.0015);
  assert.ok(Number.isNaN(quantile({ count: 0, sum: 0, buckets: [] }, 0.99)));
});

test("returns the last finite bound for a quantile in the +Inf bucket", () => {
  const beyond = {
    count: 1,
    sum: 9,
    buckets: [
      [1, 0],
      [Number.POSITIVE_INFINITY, 1],
    ] as [number, number][],
  };
  assert.equal(quantile(beyond, 0.99), 1);
});
