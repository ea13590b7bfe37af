import assert from "node:assert/strict";
import { test } from "node:test";
import { contenderKey, contendersOf, createIfAbsent, newestUpTo, oldest, readBytesMax } from "./requests.js";

const bytes = (text: string): Uint8Array => Buffer.from(text);
const text = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString();

test("a contender's key is the name, a slash and the lease ID in hex, signed as in Go", () => {
  assert.equal(text(contenderKey(bytes("a"), 0x7f3n)), "a/7f3");
  assert.equal(text(contenderKey(bytes(""), -5n)), "/-5");
  assert.equal(text(contendersOf(bytes("a")).rangeEnd), "a0");
});

test("waits only for older keys under the prefix, newest first", () => {
  const { key, rangeEnd, limit, maxCreateRevision } = newestUpTo(contendersOf(bytes("a")), 8);
  assert.deepEqual([text(key), text(rangeEnd), limit, maxCreateRevision], ["a/", "a0", 1, 8]);
});

test("a contender creates its key only if it does not exist", () => {
  const owner = oldest(contendersOf(bytes("a")));
  const { compare, success, failure } = createIfAbsent({ key: bytes("a/7"), lease: 7n }, owner);
  assert.deepEqual(compare![0]!.targetUnion, { case: "createRevision", value: 0 });
  assert.deepEqual(
    [success, failure].map((ops) => ops!.map((op) => op.request!.case)),
    [
      ["requestPut", "requestRange"],
      ["requestRange", "requestRange"],
    ],
  );
});

test("readBytesMax allows for the longest name twice, but does not raise a limit that is above the cap", () => {
  assert.equal(readBytesMax(2 << 20), (4 << 20) + 128);
  assert.equal(readBytesMax(2 ** 31), 2 ** 31);
});
