import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { packageRoot } from "../../../test/support/index.js";
import { selectParts } from "./index.js";
import { replaceRegion } from "./regions.js";

const begin = (part: string): string => `<!-- figures: npm run bench -- --page --only ${part} -->`;
const region = (part: string, text: string): string => `${begin(part)}\n\n${text}\n\n<!-- end of figures -->`;

test("replaces one part's results and changes nothing else", () => {
  const page = (text: string): string => `intro\n${region("ab", "1")}\n${region("a", text)}\n${region("c", "3")}\nend`;
  assert.equal(replaceRegion(page("old"), "a", "new"), page("new"));
});

test("rejects a region with a missing marker instead of overwriting the next one", () => {
  assert.throws(() => replaceRegion(region("a", "1"), "b", ""), /no markers for b/);
  assert.throws(() => replaceRegion(`${begin("a")}\n${region("b", "2")}`, "a", ""), /no markers for a/);
});

test("the page has exactly one region for each part", () => {
  const page = readFileSync(join(packageRoot, "docs", "benchmarks.md"), "utf8");
  const names = selectParts([]).map(({ name }) => name);
  assert.deepEqual(
    page.match(/<!--.*?-->/g),
    names.flatMap((name) => [begin(name), "<!-- end of figures -->"]),
  );
});

test("selects parts by name", () => {
  assert.deepEqual(
    selectParts(["cold", "loads"]).map(({ name }) => name),
    ["cold", "loads"],
  );
  assert.throws(() => selectParts(["put-200"]), /unknown part put-200; expected one of loads, /);
});
