import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { compiledPath } from "./mutation.js";
import { mutations } from "./mutations.js";

test("every mutation matches the compiled server exactly once", () => {
  const mismatches: string[] = [];
  for (const { name, edits } of mutations) {
    for (const each of edits) {
      const { file, find } = each;
      const text = readFileSync(fileURLToPath(new URL(`../../${compiledPath(each)}`, import.meta.url)), "utf8");
      if (text.split(find).length !== 2)
        mismatches.push(`${name}: ${file} must contain exactly one occurrence of: ${find}`);
    }
  }
  assert.deepEqual(mismatches, []);
});
