import assert from "node:assert/strict";
import { test } from "node:test";
import { freeBuffers } from "./free-buffers.js";

test("frees large buffers at once, and leaves small ones intact", () => {
  const [small, large] = [Buffer.from("pooled"), Buffer.alloc(8 << 20, 1)];
  const bytesBefore = process.memoryUsage().arrayBuffers;
  freeBuffers([small, large]);
  assert.ok(process.memoryUsage().arrayBuffers < bytesBefore - (7 << 20));
  assert.deepEqual([small.toString(), large.length], ["pooled", 0]);
});
