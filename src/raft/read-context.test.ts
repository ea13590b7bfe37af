import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeReadContext, encodeReadContext } from "./read-context.js";

test("a read context is a little-endian uint64", () => {
  for (const value of [0, 255, 256, 2 ** 31, 2 ** 32 + 7, Number.MAX_SAFE_INTEGER]) {
    const context = encodeReadContext(value);
    assert.equal(Buffer.from(context).readBigUInt64LE(), BigInt(value));
    assert.equal(decodeReadContext(context), value);
  }
});

test("a read context of another length, or with an unsafe integer, is malformed", () => {
  for (const context of [new Uint8Array(7), new Uint8Array(9), encodeReadContext(2 ** 53), Buffer.alloc(8, 255)])
    assert.equal(decodeReadContext(context), -1);
});
