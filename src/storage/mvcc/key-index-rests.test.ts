import assert from "node:assert/strict";
import { test } from "node:test";
import { RestCounts } from "./key-index-rests.js";

test("the counts of the last thousand pages are kept, and no more", () => {
  const rests = new RestCounts();
  for (let page = 0; page < 5000; page++) {
    rests.keep(`page ${page}`, 1000 + page);
    if (page % 500 === 0) rests.keep("asked again and again", 777);
  }
  assert.deepEqual(
    ["page 0", "page 3900", "page 4000", "asked again and again"].map((name) => rests.of(name)),
    [Number.NaN, Number.NaN, 5000, 777],
  );
});
