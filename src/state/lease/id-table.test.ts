import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { hashOf, IdTable } from "./id-table.js";

test("IDs that collide under one seed are spread out under another", () => {
  const prng = new SeededPrng(1);
  const [known, other] = [prng.uint32(), prng.uint32()];
  const forms: readonly ((i: number) => [low: number, high: number])[] = [
    (i) => [i, 0],
    (i) => [0, i],
    (i) => [(i << 12) >>> 0, (i << 8) >>> 0],
    // Every second ID is the previous one with a few bits flipped.
    (i) => (i % 2 === 0 ? [i, i] : [((i - 1) ^ 0x80000000) >>> 0, ((i - 1) ^ 0x80010000) >>> 0]),
    () => [prng.uint32(), prng.uint32()],
  ];
  for (const [form, idOf] of forms.entries()) {
    const ids: [number, number][] = [];
    for (let i = 0; ids.length < 200; i++) {
      const id = idOf(i);
      if ((hashOf(...id, known) & 0xff) === 7) ids.push(id);
    }
    const buckets = new Set(ids.map((id) => hashOf(...id, other) & 0xfff));
    assert.ok(buckets.size > 150, `form ${form}: ${buckets.size} buckets`);
  }
});

test("slot assignment does not depend on the hash seed", () => {
  const tables = [new IdTable(1), new IdTable(0x9e3779b9)];
  const prng = new SeededPrng(2);
  for (let step = 0; step < 10_000; step++) {
    const [low, high] = [prng.below(500), prng.below(2)];
    const [slot, same] = tables.map((table) => {
      const found = table.find(low, high);
      if (found === -1) return table.add(low, high);
      table.remove(found);
      return found;
    });
    assert.equal(slot, same);
  }
});
