import assert from "node:assert/strict";
import { test } from "node:test";
import { BlockPool } from "./blocks.js";

const mib = 1 << 20;
const newPool = (bytesMax: number): BlockPool => new BlockPool(bytesMax, () => 8);

test("a block is large enough, aligned, and at most an eighth too large", () => {
  const pool = newPool(0);
  for (const needed of [128 * 1024 + 1, 1_000_000, mib - 1, mib, mib + 1, 10_000_001]) {
    const { length } = pool.acquire(needed).bytes;
    assert.ok(length >= needed && length <= (needed * 9) / 8 && length % 8 === 0, `${needed}: ${length}`);
  }
});

test("the block of a large value is reused for one of a similar size, and only once at a time", () => {
  const pool = newPool(4 * mib);
  const block = pool.acquire(1_000_000);
  pool.release(block);
  assert.equal(pool.acquire(1_000_100), block);
  assert.notEqual(pool.acquire(1_000_100), block);
});

test("keeps no more than its limit, and prefers the size that was released last", () => {
  const pool = newPool(2 * mib);
  const [first, second, third] = [pool.acquire(mib), pool.acquire(mib), pool.acquire(mib)] as const;
  const small = pool.acquire(1);
  for (const block of [first, second, third, small]) pool.release(block);
  assert.equal(pool.acquire(1), small);
  assert.equal(pool.acquire(mib), first);
  assert.ok(![second, third].includes(pool.acquire(mib)));
});
