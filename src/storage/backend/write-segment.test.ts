import assert from "node:assert/strict";
import { test } from "node:test";
import { BlockPool } from "./blocks.js";
import { checksumsModulus } from "./checks.js";
import { WriteSegment } from "./write-segment.js";

test("the checksum sum of an entry with very many records stays exact", () => {
  const records = 200_000;
  const whole = new WriteSegment(new BlockPool(0, () => 8));
  const split = new WriteSegment(new BlockPool(0, () => 8));
  let sum = 0;
  for (let sub = 0; sub < records; sub++) {
    for (const segment of [whole, split]) segment.addRecord(1, 2, sub, true, segment.reserveValue(0));
    // Stamp in batches that are small enough for their sums not to be reduced by the modulus.
    if (sub % 1000 === 999) sum += split.stamp();
  }
  assert.ok(sum > checksumsModulus, "the unreduced sum must exceed the modulus");
  assert.equal(whole.stamp(), sum % checksumsModulus);
});

test("only segments that are ended can be linked", () => {
  const pool = new BlockPool(0, () => 8);
  const [first, second] = [new WriteSegment(pool), new WriteSegment(pool)];
  assert.throws(() => first.linkTo(second), /segment linked before it was ended/);
  first.end();
  assert.throws(() => first.linkTo(second), /segment linked to one that is not ended/);
  second.end();
  first.linkTo(second);
});
