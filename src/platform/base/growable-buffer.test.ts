import assert from "node:assert/strict";
import { test } from "node:test";
import { GrowableBuffer } from "./growable-buffer.js";
import { memoryBudget } from "./memory-budget.js";

const { reusedBytesMax } = memoryBudget();

test("keeps the used bytes when it grows", () => {
  const buffer = new GrowableBuffer(4);
  buffer.bytes.set([1, 2, 3, 4]);
  assert.deepEqual([...buffer.reserve(5, 3)], [1, 2, 3, 0, 0, 0, 0, 0]);
  assert.equal(buffer.view.buffer, buffer.bytes.buffer);
});

test("is reused for every size up to the limit", () => {
  const buffer = new GrowableBuffer(4);
  buffer.reserve(reusedBytesMax - 100, 0);
  const bytes = buffer.reserve(reusedBytesMax - 99, 0);
  buffer.trim();
  assert.equal(buffer.reserve(reusedBytesMax, 0), bytes);
});

test("is released after it has grown beyond the limit", () => {
  const buffer = new GrowableBuffer(4);
  buffer.reserve(reusedBytesMax + 1, 0);
  buffer.trim();
  assert.equal(buffer.bytes.length, 4);
});
