import assert from "node:assert/strict";
import { test } from "node:test";
import { IdleMemory } from "./idle-memory.js";

/** What is done at the end of each interval, given how much of it was work: "collectrelease", "release" or "". */
function done(shares: readonly number[]): string[] {
  let cpuMs = 5000;
  let what = "";
  const memory = new IdleMemory({
    intervalMs: 1000,
    cpuMs: () => cpuMs,
    collect: () => {
      what += "collect";
    },
    release: () => {
      what += "release";
    },
  });
  return shares.map((share) => {
    cpuMs += share * 1000;
    what = "";
    memory.look();
    return what;
  });
}

/** When it was done, of what `done` tells. */
function when(what: string, all: readonly string[]): number[] {
  return all.flatMap((found, second) => (found === what ? [second] : []));
}

test("collects and releases memory after startup and after each busy period", () => {
  const calm = Array.from({ length: 20 }, () => 0.05);
  const all = done([1.5, 0.2, ...calm, 0.3, 1, 0.01, ...calm]);
  assert.deepEqual(when("collectrelease", all), [2, 24]);
  assert.deepEqual(when("release", all), [3, 15, 25, 37]);
});

test("limits the rate of collections under an intermittent load", () => {
  const all = done(Array.from({ length: 61 }, (_, second) => (second % 3 === 1 ? 0.2 : 0)));
  assert.deepEqual(when("collectrelease", all), [0, 15, 30, 45, 60]);
});

test("collects at the first tick if startup has already finished", () => {
  assert.deepEqual(done([0, 0, 0]), ["collectrelease", "release", ""]);
});

test("does not count a collection's own CPU time as load", () => {
  assert.deepEqual(done([0, 0.2, 0, 0]), ["collectrelease", "release", "", ""]);
});

test("collects again after a busy period that starts right after a collection", () => {
  const all = done([0, 1, 1, ...Array.from({ length: 20 }, () => 0)]);
  assert.deepEqual([when("collectrelease", all), when("release", all)[1]], [[0, 15], 16]);
});

test("releases memory one final time after staying idle", () => {
  const calm = Array.from({ length: 60 }, () => 0);
  const lastOf = (shares: readonly number[]): number => done(shares).lastIndexOf("release");
  assert.equal(lastOf(calm), 13);
  assert.equal(lastOf([0, 0, ...calm.slice(0, 8), 1, ...calm]), 15 + 13);
  assert.equal(done([...calm, ...calm]).filter((what) => what === "release").length, 2);
});

test("releases memory about once a minute under continuous load", () => {
  const counts = done(Array.from({ length: 181 }, () => 1));
  assert.deepEqual(when("release", counts), [58, 118, 178]);
  assert.ok(counts.every((what) => what !== "collectrelease"));
});
