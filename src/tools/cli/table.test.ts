import assert from "node:assert/strict";
import { test } from "node:test";
import { shortened, tableText } from "./table.js";

const family = "👨‍👩‍👧";

test("aligns wide characters, combining marks, emoji sequences and colored text", () => {
  const cells = ["漢", "e\u0301e", family, "\x1b[31mab\x1b[0m"];
  const rows = cells.map((cell) => [cell]);
  assert.deepEqual(
    tableText(["id"], rows).split("\n").slice(3, -2),
    cells.map((cell) => `│ ${cell} │`),
  );
});

test("shortens text without splitting a character", () => {
  assert.equal(shortened(family.repeat(4), 5), `${family}…${family}`);
});
