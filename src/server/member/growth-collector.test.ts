import assert from "node:assert/strict";
import { test } from "node:test";
import { GrowthCollector } from "./growth-collector.js";

/** Polls once for each usage. Returns the usages at which a collection began, and at which the member was paused. */
function run(usages: readonly number[]): { collected: number[]; paused: number[]; releases: number } {
  const result = { collected: [] as number[], paused: [] as number[], releases: 0 };
  let used = 0;
  const collector = new GrowthCollector({
    growthBytesMax: 10,
    pauseBytes: 200,
    usedBytes: () => used,
    collect: () => result.collected.push(used),
    release: () => result.releases++,
  });
  for (used of usages) {
    collector.poll();
    if (collector.isPaused) result.paused.push(used);
  }
  return result;
}

test("growth from the lowest usage causes a collection, and releases at the following polls", () => {
  assert.deepEqual(run([100, 110, 111, 111, 90, 100, 101]), { collected: [111, 101], paused: [], releases: 4 });
});

test("the member pauses while a collection has yet to free enough", () => {
  assert.deepEqual(run([195, 205, 210, 209, 200]).paused, [210, 209]);
});

test("the pause ends if the memory is not garbage", () => {
  assert.equal(run([100, ...Array<number>(100).fill(300)]).paused.length, 10);
});
