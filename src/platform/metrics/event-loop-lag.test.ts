import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { ProcessMetrics } from "./process-metrics.js";

test("reports a pause of the event loop as lag, and the sampling interval as none", async () => {
  const metrics = new ProcessMetrics();
  const scrape = async (name: string): Promise<number> =>
    Number(new RegExp(`^nodejs_eventloop_lag_${name}_seconds (.*)$`, "m").exec(await metrics.text())![1]);
  assert.ok((await scrape("min")) < 0.1);
  // The histogram needs two samples before it records the first value.
  await setTimeout(1100);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 800);
  await setTimeout(1);
  assert.ok((await scrape("max")) >= 0.29);
});
