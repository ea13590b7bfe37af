import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { checkTable } from "../../platform/base/table.test-support.js";
import { BackwardRanges } from "./backward-ranges.js";
import { Access, Rights } from "./rights.js";
import { allowedRanges, grantsOf } from "./tables.test-support.js";

test("allows the same backward ranges as etcd's interval tree", () => {
  // Hash of the results of etcd's adt package for the same queries.
  const expected = "0b09cd717ce65631469b087f81d11d276e6b479452150b6f87a364993af9b0ab";
  let state = 7;
  const below = (end: number): number => {
    state = (Math.imul(state, 1103515245) + 12345) & 0x7fff_ffff;
    return (state >>> 8) % end;
  };
  const name = (): Buffer => Buffer.from(String(below(30)).padStart(2, "0"));
  const hash = createHash("sha256");
  for (let round = 0; round < 3000; round++) {
    const granted = Array.from({ length: below(20) }, () => {
      const [start, other] = [name(), name()];
      const order = Buffer.compare(start, other);
      const point = Buffer.concat([start, Buffer.of(0)]);
      return { start, end: order < 0 ? other : order === 0 ? null : point };
    });
    const ranges = new BackwardRanges(granted);
    for (let i = 0; i < 20; i++) {
      const [end, start] = [name(), name()].toSorted((a, b) => Buffer.compare(a, b)) as [Buffer, Buffer];
      hash.update(`${ranges.allow(start, end)},`);
    }
  }
  assert.equal(hash.digest("hex"), expected);
});

test("allows the backward ranges in the table", () =>
  checkTable("state/auth/backward-ranges", (input) => {
    const rights = new Rights(false, grantsOf(input));
    return allowedRanges((key, end) => rights.allows(Access.Read, Buffer.from(key + end), 0, 1, 1, 2));
  }));
