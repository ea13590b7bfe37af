import assert from "node:assert/strict";
import { test } from "node:test";
import { flatness, type SoakReading } from "./flatness.js";

const flat: SoakReading = { memory: 100, files: 45, disk: 500, p50: 1, p99: 5 };

function growing(change: (minute: number) => Partial<SoakReading>, fresh = flat): string[] {
  const readings = Array.from({ length: 60 }, (_, minute) => ({ ...flat, ...change(minute) }));
  return flatness(readings, [fresh]).flatMap(({ goal, met }) => (met ? [] : [goal.split(":")[0]!]));
}

test("tolerates a warm-up and one slow minute, but detects a slow leak", () => {
  assert.deepEqual(
    growing((minute) => ({ disk: Math.min(500, 50 * minute), p99: minute === 58 ? 500 : 5 })),
    [],
  );
  assert.deepEqual(
    growing((minute) => ({ memory: 100 + minute / 3, files: 45 + Math.floor(minute / 30) })),
    ["anonymous memory, MiB", "open files"],
  );
});

test("reports slower writes only if a fresh server is not equally slow", () => {
  const slower = (minute: number): Partial<SoakReading> => ({ p50: minute < 50 ? 1 : 2 });
  assert.deepEqual(growing(slower), ["write p50, ms"]);
  assert.deepEqual(growing(slower, { ...flat, p50: 2 }), []);
});
