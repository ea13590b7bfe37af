import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { exceptions, isCoveredBy, serverModules, unreachedModules } from "./module-reach.js";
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

test("a module is reached only if half of its functions have run", () => {
  const isReached = (...counts: number[]): boolean =>
    !unreachedModules(Object.fromEntries(counts.map((count, i) => [`raft/node:${i}`, count]))).includes("raft/node");
  assert.deepEqual([isReached(), isReached(9, 0, 0), isReached(1, 0)], [false, false, true]);
});

test("every module that need not be reached exists", () => {
  const modules = serverModules();
  const isStale = (exception: string): boolean => !modules.some((module) => isCoveredBy(module, exception));
  assert.deepEqual(Object.values(exceptions).flat().filter(isStale), []);
});
