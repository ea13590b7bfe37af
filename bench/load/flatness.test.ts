import assert from "node:assert/strict";
import { test } from "node:test";
import { flatness, type SoakReading } from "./flatness.js";

const flat: SoakReading = { memory: 100, files: 45, disk: 500, p50: 1, p99: 5 };

function growing(change: (minute: number) => Partial<SoakReading>, young = flat): string[] {
  const readings = Array.from({ length: 60 }, (_, minute) => ({ ...flat, ...change(minute) }));
  return flatness(readings, [young]).flatMap(({ goal, met }) => (met ? [] : [goal.split(":")[0]!]));
}

test("a warm-up and a slow minute are flat; a slow leak is not", () => {
  assert.deepEqual(
    growing((minute) => ({ disk: Math.min(500, 50 * minute), p99: minute === 58 ? 500 : 5 })),
    [],
  );
  assert.deepEqual(
    growing((minute) => ({ memory: 100 + minute / 3, files: 45 + Math.floor(minute / 30) })),
    ["memory not backed by files, MiB", "open files"],
  );
});

test("writes that become slower have grown only if a young server's are not as slow", () => {
  const slower = (minute: number): Partial<SoakReading> => ({ p50: minute < 50 ? 1 : 2 });
  assert.deepEqual(growing(slower), ["writes' p50, ms"]);
  assert.deepEqual(growing(slower, { ...flat, p50: 2 }), []);
});
