import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesOf, textOf } from "./text.js";

test("preserves bytes that are not UTF-8, even next to surrogate pairs", () => {
  const samples = ["", "a", "📦", "💀", "\ufffd", "\ud800", "é"];
  for (const sample of samples) assert.deepEqual(bytesOf(sample), Buffer.from(sample));
  const bytes = Buffer.from([0xff, 0x61, 0xf0, 0x9f, 0x93, 0xa6, 0x80, 0xfe, 0xf0, 0x9f, 0x92, 0x80, 0xc3, 0xa9, 0xed]);
  assert.deepEqual(bytesOf(textOf(bytes)), bytes);
});
