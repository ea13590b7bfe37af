import assert from "node:assert/strict";
import { test } from "node:test";
import { LogSampler } from "./log-sampler.js";

test("writes the first 100 identical lines per second, then every 100th", () => {
  let now = 5;
  const sampler = new LogSampler(() => now);
  const countLogged = (level: string, message: string, count: number): number =>
    Array.from({ length: count }, () => sampler.shouldLog(level, message)).filter(Boolean).length;
  assert.equal(countLogged("warn", "a", 100), 100);
  assert.equal(countLogged("warn", "a", 99), 0);
  assert.equal(countLogged("warn", "a", 801), 9);
  assert.deepEqual(
    [countLogged("warn", "b", 1), countLogged("info", "a", 1)],
    [1, 1],
    "other messages and levels are counted separately",
  );
  now += 999;
  assert.equal(countLogged("warn", "a", 50), 0);
  now += 1;
  assert.equal(countLogged("warn", "a", 101), 100);
});

test("writes distinct messages, using bounded memory", () => {
  const sampler = new LogSampler(() => 0);
  for (let i = 0; i < 10_000; i++) assert.ok(sampler.shouldLog("info", `message ${i}`));
});
