import assert from "node:assert/strict";
import { test } from "node:test";
import { readOptions } from "../options.js";
import { selectParts } from "./index.js";

const selected = (...args: string[]): string[] =>
  selectParts(readOptions(["--page", ...args])!).map(({ name }) => name);

test("selects parts by name", () => {
  assert.deepEqual(selected("--only", "cold,loads,value-sizes"), ["cold", "loads", "value-sizes"]);
  assert.throws(() => selected("--only", "put-200"), /unknown part put-200; expected one of small-values, .*loads, /);
});

test("selects the detailed parts only on request, and each part has its own name", () => {
  const all = selected("--all");
  assert.deepEqual(selected(), all.slice(0, all.indexOf("loads")));
  assert.deepEqual(all, [...new Set(all)]);
});
