import assert from "node:assert/strict";
import { test } from "node:test";
import { preciseCpuSeconds } from "./machine.js";

test("uses the threads' nanosecond counters, unless the ticks show that a thread has exited", () => {
  const threads = [{ cpuNs: 1_000_000 }, { cpuNs: 500_000 }];
  assert.deepEqual(
    [0, 0.01, 0.5].map((ticks) => preciseCpuSeconds(threads, ticks, 1)),
    [0.0015, 0.0015, 0.5],
  );
});
