import assert from "node:assert/strict";
import { test } from "node:test";
import { applyPatch } from "diff";
import { hunkLines } from "./unified-diff.js";

const textOf = (count: number, line: (i: number) => string): string =>
  Array.from({ length: count }, (_, i) => line(i)).join("\n");

const patched = (from: string, lines: readonly string[]): string | false =>
  applyPatch(from, `--- a\n+++ b\n${lines.join("\n")}\n`);

test("a small change to a large value gives a small diff", () => {
  const from = textOf(10_000, (i) => `host-${i}`);
  const to = from.replace("host-5000\n", "changed\n");
  const lines = hunkLines(from, to, 60_000);
  assert.equal(lines.length, 11);
  assert.equal(patched(from, lines), to);
});

test("when the shortest diff is too costly to find, the value is shown as replaced", () => {
  const count = 100_000;
  const from = textOf(count, String);
  const to = `${textOf(count, (i) => String(count - 1 - i))}\n`;
  const lines = hunkLines(from, to, 10);
  assert.deepEqual([lines[0], lines.length], [`@@ -1,${count} +1,${count} @@`, 2 * count + 2]);
  assert.equal(patched(from, lines), to);
});
