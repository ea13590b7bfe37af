import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { sortAsGo } from "./go-sort.js";

test("leaves equal items in the same order as Go's sort.Sort", () => {
  // Hash of the same lists sorted by a Go 1.26 program.
  const expected = "15d5c227483282ace962974b8caa8fedbe72659edbca5ab494d61742e31a1882";
  let state = 7;
  const below = (end: number): number => {
    state = (Math.imul(state, 1103515245) + 12345) & 0x7fff_ffff;
    return (state >>> 8) % end;
  };
  const isLess = (a: readonly number[], b: readonly number[]): boolean => a[0]! < b[0]!;
  const hash = createHash("sha256");
  for (let round = 0; round < 3000; round++) {
    const [length, keys, isGrown] = [below(120), 1 + below(40), below(2) === 0];
    const items: number[][] = [];
    for (let i = 0; i < length; i++) {
      items.push([below(keys), i]);
      if (isGrown) sortAsGo(items, isLess);
    }
    for (const item of sortAsGo(items, isLess)) hash.update(`${item.join(":")},`);
  }
  assert.equal(hash.digest("hex"), expected);
});
