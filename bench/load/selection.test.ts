import assert from "node:assert/strict";
import { test } from "node:test";
import { readOptions } from "./options.js";
import { groupScenarios } from "./scenario-runs.js";
import { scenariosFor } from "./scenarios.js";
import { planOf, selectionsOf } from "./selection.js";

function selected(...args: string[]): string[] {
  const options = readOptions(args)!;
  return selectionsOf(options)
    .map((selection) => planOf(selection, options, true))
    .flatMap(({ members, scenarios, others }) =>
      [...scenarios.map(({ name }) => name), ...others].map((name) => `${members}/${name}`),
    );
}

test("the default run has the ordinary loads of one and three members", () => {
  const names = selected();
  const expected = ["1/put-200", "1/stages", "3/idle", "3/put-200", "3/put-2k", "3/get-2k", "3/put-10k", "3/stages"];
  assert.deepEqual(
    names.filter((name) => expected.includes(name)),
    expected,
  );
  assert.deepEqual(selected("--only", "put-200"), ["1/put-200"]);
});

test("omits or rejects what cannot run under a condition", () => {
  assert.deepEqual(
    selected("--mutual-tls").filter((name) => /h2load|gateway|wal|stages/.test(name)),
    [],
  );
  assert.throws(() => selected("--cold", "--only", "compaction"), /unknown name compaction/);
  assert.throws(() => selected("--mutual-tls", "--members", "3", "--only", "join"), /unknown name join/);
  assert.deepEqual(selected("--mutual-tls", "--members", "3", "--only", "value-1mb"), ["3/value-1mb"]);
});

test("starts new processes for scenarios that would end after the first minute", () => {
  const sizes = (...args: string[]): number[] =>
    groupScenarios(scenariosFor(3).slice(0, 5), readOptions(["--seconds", "10", ...args])!).map(({ length }) => length);
  assert.deepEqual([sizes(), sizes("--cold"), sizes("--after-idle", "1")], [[5], [2, 3], [2, 3]]);
});
