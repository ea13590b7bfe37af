import assert from "node:assert/strict";
import { test } from "node:test";
import { RecordBuffer } from "./record-buffer.js";

test("keeps records from different sources in order, and does not depend on a source after copy", () => {
  const buffer = new RecordBuffer();
  const first = Uint8Array.of(1, 2, 3, 4, 5, 6);
  const second = new Uint8Array(100_000).fill(9);
  buffer.append(first, 0, 2);
  buffer.append(first, 2, 4);
  buffer.append(second, 0, second.length);
  buffer.append(first, 0, 1);
  buffer.append(first, 5, 6);
  assert.equal(buffer.length, 4 + second.length + 2);
  buffer.copy();
  first.fill(0);
  const expected = Buffer.concat([Uint8Array.of(1, 2, 3, 4), second, Uint8Array.of(1, 6)]);
  assert.deepEqual(Buffer.from(buffer.bytes.subarray(0, buffer.length)), expected);
  buffer.append(first, 0, 3);
  buffer.clear();
  assert.equal(buffer.length, 0);
});
