/** Tests the canonical encoding with examples, and against the generated codecs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../platform/base/index.js";
import { canonicalize, isCanonical } from "./canonical.js";
import type { MessageDescriptor } from "./descriptor.js";
import {
  decodeTxnRequest,
  encodeTxnRequest,
  type TxnRequestInit,
  InternalRaftRequestDescriptor,
  TxnRequestDescriptor,
} from "./gen/index.js";
import { CompareDescriptor, DeleteRangeRequestDescriptor, RequestOpDescriptor } from "./gen/index.js";

const examples: readonly (readonly [name: string, type: MessageDescriptor, given: string, canonical: string])[] = [
  ["explicit defaults", DeleteRangeRequestDescriptor, "0a0161 1200 1800", "0a0161"],
  ["a repeated scalar", DeleteRangeRequestDescriptor, "0a0161 0a0162", "0a0162"],
  ["a scalar that a default overrides", DeleteRangeRequestDescriptor, "0a0161 120100 1200", "0a0161"],
  ["fields out of order", DeleteRangeRequestDescriptor, "1801 0a0161", "0a0161 1801"],
  ["an overlong tag", DeleteRangeRequestDescriptor, "8a00 0161", "0a0161"],
  ["an overlong length", DeleteRangeRequestDescriptor, "0a 8100 61", "0a0161"],
  ["an overlong value", DeleteRangeRequestDescriptor, "18 8100", "1801"],
  ["a boolean other than 1", DeleteRangeRequestDescriptor, "1802", "1801"],
  ["an unknown field and group", DeleteRangeRequestDescriptor, "0a0161 7801 7b7c", "0a0161"],
  ["the wrong wire type", DeleteRangeRequestDescriptor, "0a0161 1001", "0a0161"],
  ["an enum beyond 32 bits", CompareDescriptor, "08 8180808010", "0801"],
  ["a negative enum of 32 bits", CompareDescriptor, "08 ffffffff0f", "08 ffffffffffffffffff01"],
  ["two members of a oneof, of which the last is zero", CompareDescriptor, "2001 2800", "2800"],
  ["an integer beyond 2^53", CompareDescriptor, "0800 20 feffffffffffffff7f", "20 feffffffffffffff7f"],
  ["a split message", RequestOpDescriptor, "1203 0a0161 1203 120162", "1206 0a0161 120162"],
  ["a split message that another member ends", RequestOpDescriptor, "1203 0a0161 0a00 1203 120162", "1203 120162"],
  ["interleaved lists", TxnRequestDescriptor, "1200 0a00 1202 2200", "0a00 1200 1202 2200"],
  ["a nested default", TxnRequestDescriptor, "120b 2209 1a07 1a05 0a0161 1200", "1209 2207 1a05 1a03 0a0161"],
];

const bytesOf = (hex: string): Uint8Array => new Uint8Array(Buffer.from(hex.replaceAll(" ", ""), "hex"));

for (const [name, type, ...encodings] of examples) {
  test(`encodes a message with ${name} again`, () => {
    const [given, canonical] = [bytesOf(encodings[0]), bytesOf(encodings[1])];
    assert.equal(isCanonical(type, given, 0, given.length), false);
    assert.deepEqual(canonicalize(type, given, 0, given.length), canonical);
    assert.equal(isCanonical(type, canonical, 0, canonical.length), true);
  });
}

/** Returns a message with random fields in random order. Some of its varints are overlong. */
function randomMessage(type: MessageDescriptor, prng: SeededPrng, depth: number): number[] {
  const below = (limit: number): number => prng.uint32() % limit;
  const varint = (value: number): number[] =>
    value > 0x7f || below(20) === 0 ? [(value & 0x7f) | 0x80, value >> 7] : [value];
  return Array.from({ length: depth === 0 ? 0 : below(4) }).flatMap(() => {
    const field = type.fields[below(type.fields.length)]!;
    if (field.type !== "bytes" && field.type !== "message") return [...varint(field.number * 8), ...varint(below(3))];
    const value = field.message ? randomMessage(field.message, prng, depth - 1) : [below(256)].slice(below(2));
    return [...varint(field.number * 8 + 2), ...varint(value.length), ...value];
  });
}

test("random transactions keep their meaning, and become canonical", () => {
  const prng = new SeededPrng(1);
  for (let i = 0; i < 5000; i++) {
    const given = Uint8Array.from(randomMessage(TxnRequestDescriptor, prng, 5));
    const encoded = canonicalize(TxnRequestDescriptor, given, 0, given.length);
    assert.deepEqual(decodeTxnRequest(encoded), decodeTxnRequest(given));
    assert.ok(isCanonical(TxnRequestDescriptor, encoded, 0, encoded.length));
    if (isCanonical(TxnRequestDescriptor, given, 0, given.length))
      assert.deepEqual(encoded.toSorted(), given.toSorted());
  }
});

test("encodes the deepest transaction that a member accepts", () => {
  let txn: TxnRequestInit = { compare: [{ key: new Uint8Array(2000) }] };
  for (let level = 0; level < 1000; level++) txn = { success: [{ request: { case: "requestTxn", value: txn } }] };
  const canonical = encodeTxnRequest(txn);
  const given = Buffer.concat([canonical, bytesOf("7801")]);
  assert.equal(isCanonical(TxnRequestDescriptor, given, 0, given.length), false);
  assert.deepEqual(canonicalize(TxnRequestDescriptor, given, 0, given.length), canonical);
});

test("no message of a Raft entry has a packed list, a proto2 field or two oneofs", () => {
  const types = new Set([InternalRaftRequestDescriptor]);
  for (const { name, fields } of types) {
    assert.ok(new Set(fields.flatMap(({ oneof }) => oneof ?? [])).size <= 1, name);
    for (const { message, presence, repeated, type } of fields) {
      if (message !== undefined) types.add(message);
      else assert.ok(!presence && (!repeated || type === "string"), name);
    }
  }
});
