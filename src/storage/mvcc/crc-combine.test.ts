/** Compares combined CRCs with those of the concatenated bytes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { combineCrcs } from "./crc-combine.js";

function crc32c(start: number, bytes: Uint8Array): number {
  let crc = ~start;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  return ~crc >>> 0;
}

test("combines the CRCs of byte strings of any length", () => {
  const first = crc32c(0, Buffer.from("key"));
  for (const length of [0, 1, 17, 255, 256, 257, 4200, 65_535, 65_536, 1_500_000, 2 ** 24 + 3]) {
    const second = Buffer.alloc(length, `${length}`);
    assert.equal(combineCrcs(first, crc32c(0, second), length), crc32c(first, second), `${length} bytes`);
  }
});
