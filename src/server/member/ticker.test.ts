import assert from "node:assert/strict";
import { test } from "node:test";
import { Ticker } from "./ticker.js";

/** Runs a ticker with an interval of 100 ms for two seconds. Returns the times of its ticks, by cause. */
function run(hasHeartbeat: (nowMs: number) => boolean): { timer: number[]; heartbeat: number[] } {
  const ticks = { timer: [] as number[], heartbeat: [] as number[] };
  let [now, deadline, cause, fire] = [0, Infinity, ticks.timer, (): void => {}];
  const ticker = new Ticker({
    intervalMs: 100,
    nowMs: () => now,
    tick: () => cause.push(now),
    createTimer: (callback) => {
      fire = callback;
      return { start: (delayMs) => void (deadline = now + delayMs), stop: () => {}, close: () => {} };
    },
  });
  for (now = 1; now <= 2000; now++) {
    cause = ticks.timer;
    if (now === deadline) fire();
    cause = ticks.heartbeat;
    if (hasHeartbeat(now)) ticker.heartbeatReceived();
  }
  return ticks;
}

test("ticks once per interval without heartbeats", () => {
  assert.deepEqual(
    run(() => false).timer,
    Array.from({ length: 20 }, (_, i) => 100 * (i + 1)),
  );
});

test("locks on to the leader's heartbeats, whatever their phase", () => {
  for (let phase = 0; phase < 100; phase++) {
    const { timer, heartbeat } = run((now) => now % 100 === phase);
    assert.ok(timer.length <= 2 && heartbeat.length >= 18, `phase ${phase}: the timer fired at ${timer.join()}`);
  }
});

test("frequent heartbeats do not speed it up", () => {
  assert.equal(run(() => true).heartbeat.length, 20);
});

test("returns to its schedule when heartbeats stop, however frequent they were", () => {
  for (const period of [100, 1])
    assert.deepEqual(run((now) => now % period === 0 && now <= 1500).timer.slice(-3), [1800, 1900, 2000]);
});
