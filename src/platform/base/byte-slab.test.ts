import assert from "node:assert/strict";
import { test } from "node:test";
import { copyOf } from "./bytes.js";
import { ByteSlab } from "./byte-slab.js";
import { SeededPrng } from "./prng.js";

test("copies of any length are unaffected by later copies and by changes to the source", () => {
  const slab = new ByteSlab();
  const prng = new SeededPrng(5);
  // Sockets and LMDB provide their data in a Buffer that is reused.
  const source = Buffer.alloc(50_000);
  const kept: { copy: Uint8Array; expected: Uint8Array }[] = [];
  for (let i = 0; i < 2000; i++) {
    const length = prng.below(prng.below(20) === 0 ? source.length : 500);
    for (let at = 0; at < length; at++) source[at] = prng.below(256);
    kept.push({ copy: slab.copy(source, length), expected: copyOf(source, 0, length) });
  }
  source.fill(0);
  for (const { copy, expected } of kept) assert.deepEqual(copy, expected);
});

test("short copies share a block, and long ones get an allocation of their exact size", () => {
  const slab = new ByteSlab();
  const [a, b] = [slab.copy(new Uint8Array(100), 100), slab.copy(new Uint8Array(100), 50)];
  assert.equal(a.buffer, b.buffer);
  assert.equal(slab.copy(new Uint8Array(50_000), 50_000).buffer.byteLength, 50_000);
});

test("the first copy does not keep a large block alive", () => {
  assert.equal(new ByteSlab().copy(new Uint8Array(5000), 5000).buffer.byteLength, 5000);
});

test("rejects a copy that would leave bytes uninitialized", () => {
  assert.throws(() => new ByteSlab().copy(new Uint8Array(5000), 5001), /source is shorter/);
});
