import assert from "node:assert/strict";
import { test } from "node:test";
import { Namespace } from "./namespace.js";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");

test("keeps a client's key span within the namespace", () => {
  const prefixed = (prefix: string, key: string, end: string): string => {
    const span = new Namespace(prefix).addPrefix({ key: bytes(key), rangeEnd: bytes(end) });
    return [span.key, span.rangeEnd].map((one) => Buffer.from(one).toString("latin1")).join(" ");
  };
  assert.equal(prefixed("n/", "a", ""), "n/a ");
  assert.equal(prefixed("n/", "a", "b"), "n/a n/b");
  assert.equal(prefixed("n/", "a", "\0"), "n/a n0");
  assert.equal(prefixed("n/", "", "\0"), "n/ n0");
});

test("computes the range end for a namespace that is the highest code point", () => {
  // A prefix is UTF-8 text, so it never contains the byte 0xff.
  const { rangeEnd } = new Namespace("\u{10ffff}").addPrefix({ key: bytes("a"), rangeEnd: Buffer.of(0) });
  assert.deepEqual(rangeEnd, Buffer.from([0xf4, 0x8f, 0xbf, 0xc0]));
});
