import assert from "node:assert/strict";
import { test } from "node:test";
import { RestCounts } from "./key-index-rests.js";

test("keeps only the counts of the last 1,024 pages", () => {
  const rests = new RestCounts();
  for (let page = 0; page < 5000; page++) {
    rests.keep(`page ${page}`, 1000 + page);
    if (page % 500 === 0) rests.keep("frequently requested", 777);
  }
  assert.deepEqual(
    ["page 0", "page 3900", "page 4000", "frequently requested"].map((name) => rests.of(name)),
    [Number.NaN, Number.NaN, 5000, 777],
  );
});
