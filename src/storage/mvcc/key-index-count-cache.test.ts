import assert from "node:assert/strict";
import { test } from "node:test";
import { RemainingCountCache } from "./key-index-count-cache.js";

test("keeps only the counts of the last 1,024 pages", () => {
  const cache = new RemainingCountCache();
  for (let page = 0; page < 5000; page++) {
    cache.set(`page ${page}`, 1000 + page);
    if (page % 500 === 0) cache.set("frequently requested", 777);
  }
  assert.deepEqual(
    ["page 0", "page 3900", "page 4000", "frequently requested"].map((name) => cache.get(name)),
    [Number.NaN, Number.NaN, 5000, 777],
  );
});
