import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { packageRoot } from "../../test/support/index.js";
import { replaceResults } from "./page.js";

test("replaces the previous results and changes nothing else", () => {
  const page = readFileSync(join(packageRoot, "docs", "benchmarks.md"), "utf8");
  const once = replaceResults(page, "| a |");
  assert.match(once, /figures: npm run bench -- --page -->\n\n\| a \|\n\n<!-- end of figures/);
  assert.equal(replaceResults(replaceResults(once, "| b |"), "| a |"), once);
  assert.equal(once.split("<!--")[0], page.split("<!--")[0]);
  assert.equal(once.split("end of figures -->")[1], page.split("end of figures -->")[1]);
  assert.throws(() => replaceResults("no marks", ""), /no markers/);
});
