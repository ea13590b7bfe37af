import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { keyToBytes, keyToString } from "./keys.js";

test("any bytes survive the conversion to a string and back", () => {
  const prng = new SeededPrng(1);
  const interesting = [0, 0x2f, 0x80, 0xbd, 0xbf, 0xc3, 0xa9, 0xed, 0xb2, 0xef, 0xf0, 0x9f, 0xff];
  for (let i = 0; i < 20_000; i++) {
    const bytes = Buffer.from(Array.from({ length: i % 7 }, () => interesting[prng.below(interesting.length)]!));
    assert.deepEqual(keyToBytes(keyToString(bytes)), bytes);
  }
});

test("valid text is unchanged, and other lone surrogates are rejected", () => {
  assert.equal(keyToString(Buffer.from("p/é😀\ufffd"), 2), "é😀\ufffd");
  assert.throws(() => keyToBytes("\ud83d"), TypeError);
});
