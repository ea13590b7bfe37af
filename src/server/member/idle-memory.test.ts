import assert from "node:assert/strict";
import { test } from "node:test";
import { IdleMemory } from "./idle-memory.js";

/** Returns the action taken after each interval, given its CPU share: "collectrelease", "release" or "". */
function actionsFor(shares: readonly number[]): string[] {
  let cpuMs = 5000;
  let action = "";
  const memory = new IdleMemory({
    intervalMs: 1000,
    cpuMs: () => cpuMs,
    collect: () => {
      action += "collect";
    },
    release: () => {
      action += "release";
    },
  });
  return shares.map((share) => {
    cpuMs += share * 1000;
    action = "";
    memory.tick();
    return action;
  });
}

/** Returns the intervals in which the given action was taken. */
function intervalsWith(action: string, all: readonly string[]): number[] {
  return all.flatMap((found, second) => (found === action ? [second] : []));
}

test("collects and releases memory after startup and after each busy period", () => {
  const idle = Array.from({ length: 20 }, () => 0.01);
  const all = actionsFor([1.5, 0.2, ...idle, 0.3, 1, 0.01, ...idle]);
  assert.deepEqual(intervalsWith("collectrelease", all), [2, 24]);
  assert.deepEqual(intervalsWith("release", all), [3, 15, 25, 37]);
});

test("does not pause a light load for a collection", () => {
  const all = actionsFor([1, ...Array.from({ length: 100 }, (_, second) => (second % 2 === 0 ? 0.04 : 0.11)), 0]);
  assert.deepEqual([intervalsWith("collectrelease", all), intervalsWith("release", all)], [[101], [58]]);
});

test("limits the rate of collections under an intermittent load", () => {
  const all = actionsFor(Array.from({ length: 61 }, (_, second) => (second % 3 === 1 ? 0.2 : 0)));
  assert.deepEqual(intervalsWith("collectrelease", all), [0, 15, 30, 45, 60]);
});

test("collects at the first tick if startup has already finished", () => {
  assert.deepEqual(actionsFor([0, 0, 0]), ["collectrelease", "release", ""]);
});

test("does not count a collection's own CPU time as load", () => {
  assert.deepEqual(actionsFor([0, 0.2, 0, 0]), ["collectrelease", "release", "", ""]);
});

test("collects again after a busy period that starts right after a collection", () => {
  const all = actionsFor([0, 1, 1, ...Array.from({ length: 20 }, () => 0)]);
  assert.deepEqual([intervalsWith("collectrelease", all), intervalsWith("release", all)[1]], [[0, 15], 16]);
});

test("releases memory one final time after staying idle", () => {
  const idle = Array.from({ length: 60 }, () => 0);
  const lastOf = (shares: readonly number[]): number => actionsFor(shares).lastIndexOf("release");
  assert.equal(lastOf(idle), 13);
  assert.equal(lastOf([0, 0, ...idle.slice(0, 8), 1, ...idle]), 15 + 13);
  assert.equal(actionsFor([...idle, ...idle]).filter((what) => what === "release").length, 2);
});

test("releases memory about once a minute under continuous load", () => {
  const counts = actionsFor(Array.from({ length: 181 }, () => 1));
  assert.deepEqual(intervalsWith("release", counts), [58, 118, 178]);
  assert.ok(counts.every((what) => what !== "collectrelease"));
});
