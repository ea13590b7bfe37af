import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { compiledUrl, type CodeLocation } from "./mutation.js";
import { mutations } from "./mutations.js";
import { rareBranches } from "./rare-branches.js";

function mismatches(name: string, locations: readonly CodeLocation[]): string[] {
  return locations
    .filter((location) => readFileSync(compiledUrl(location), "utf8").split(location.find).length !== 2)
    .map(({ file, find }) => `${name}: ${file} must contain exactly one occurrence of: ${find}`);
}

test("every mutation matches the compiled server exactly once", () => {
  assert.deepEqual(
    mutations.flatMap(({ name, edits }) => mismatches(name, edits)),
    [],
  );
});

test("every rare branch matches the compiled server exactly once", () => {
  assert.deepEqual(
    Object.entries(rareBranches).flatMap(([name, { file, find, minus }]) =>
      mismatches(name, [{ file, find }, ...(minus === undefined ? [] : [{ file, find: minus }])]),
    ),
    [],
  );
});
