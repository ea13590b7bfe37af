/** Tests how the pace of a compaction follows the latency of requests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Pacer } from "./pacer.js";

/** Returns an active pacer that has seen requests with a 99th percentile of about 2 ms, and a way to measure it. */
function activePacer(): { pacer: Pacer; sleepMsPerBatch: () => Promise<number> } {
  let now = 0;
  const pacer = new Pacer({ clock: { now: () => now }, sleep: async (milliseconds) => void (now += milliseconds) });
  for (let i = 0; i < 20_000; i++) pacer.observe(1 + ((i * 37) % 100) / 100);
  pacer.isActive = true;
  const sleepMsPerBatch = async (): Promise<number> => {
    const startedAt = now;
    for (let slice = 0; slice < 40; slice++) await pacer.pause(0.25, 250);
    return Math.round((now - startedAt) / 10);
  };
  return { pacer, sleepMsPerBatch };
}

test("sleeps as long as it has worked while requests are as fast as before", async () => {
  const { pacer, sleepMsPerBatch } = activePacer();
  for (let i = 0; i < 1000; i++) pacer.observe(2);
  assert.deepEqual([await sleepMsPerBatch(), pacer.removalsPerFlush], [1, 8000]);
});

test("falls back to etcd's pace while requests are slow, but no further, and recovers", async () => {
  const { pacer, sleepMsPerBatch } = activePacer();
  for (let i = 0; i < 1000; i++) pacer.observe(4);
  assert.deepEqual([pacer.removalsPerFlush, await sleepMsPerBatch()], [1000, 10]);
  for (let i = 0; i < 1000; i++) pacer.observe(2);
  assert.deepEqual([await sleepMsPerBatch(), pacer.removalsPerFlush], [1, 8000]);
});

test("gives short slices as much of a turn as other tasks have taken, up to a limit", async () => {
  const slicesPerTurn = async (otherMs: number): Promise<number> => {
    let [now, turns] = [0, 0];
    const pacer = new Pacer({ clock: { now: () => now }, sleep: async (milliseconds) => void (now += milliseconds) });
    const yieldNow = async (): Promise<void> => {
      now += otherMs;
      turns++;
    };
    for (let slice = 0; slice < 800; slice++) await pacer.share(0.25, yieldNow);
    return Math.round(800 / turns);
  };
  assert.deepEqual([await slicesPerTurn(0), await slicesPerTurn(1), await slicesPerTurn(50)], [1, 4, 8]);
});
