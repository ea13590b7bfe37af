import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyBytes } from "./key-bytes.js";

test("stores short and long keys, and reuses the addresses of removed ones", () => {
  const keys = new KeyBytes();
  const lengths = [0, 1, 8, 9, 1024, 1025, 5000];
  const keyOf = (length: number, fill: string): Buffer => Buffer.alloc(length, fill);
  const add = (fill: string): number[] => lengths.map((length) => keys.add(keyOf(length, fill), 0, length));
  const kept = add("a");
  const first = add("b");
  first.forEach((address, i) => keys.remove(address, lengths[i]!));
  const second = add("c");
  assert.deepEqual(second.toSorted(), first.toSorted());
  lengths.forEach((length, i) => {
    for (const [address, fill] of [
      [kept[i]!, "a"],
      [second[i]!, "c"],
    ] as const) {
      assert.ok(keys.equals(address, length, keyOf(length, fill), 0));
      assert.equal(keys.text(address, 0, length), fill.repeat(length));
    }
  });
});
