/** Tests of the mapping from bundle lines to source lines. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { temporaryDirOf } from "./temporary-dir.test-support.js";
import { findLine, lineTable, sourceStack, type SourceLocation } from "./source-lines.js";

const dir = temporaryDirOf({ after });

const at = (file: string, line: number): SourceLocation => ({ file, line });
const locations = [null, at("a.ts", 7), at("a.ts", 8), null, at("a.ts", 10), at("b.ts", 11), at("a.ts", 12)];

test("finds every mapped line, and attributes an unmapped line to the preceding run", () => {
  const table = lineTable(locations);
  for (const [i, location] of locations.entries())
    if (location !== null) assert.deepEqual(findLine(table, i + 1), location);
  assert.equal(findLine(table, 1), null);
  assert.deepEqual(findLine(table, 4), at("a.ts", 9));
  assert.equal(table.runs.length, 3 * 3);
});

test("rewrites stack frames in a bundle, and keeps the locations of other files", () => {
  const bundle = join(dir, "x.js");
  writeFileSync(`${bundle}.lines`, JSON.stringify(lineTable(locations)));
  const stack = [
    "Error: no file:1:2",
    `    at f (${pathToFileURL(bundle).href}:3:14)`,
    `    at ${bundle}:6:1`,
    "    at node:internal/main:1:2",
    "    at g (/other.js:5:6)",
  ];
  assert.deepEqual(sourceStack(stack.join("\n")).split("\n"), [
    "Error: no file:1:2",
    "    at f (a.ts:8)",
    "    at b.ts:11",
    "    at node:internal/main:1:2",
    "    at g (/other.js:5)",
  ]);
});
