import assert from "node:assert/strict";
import { test } from "node:test";
import { ErrEmptyKey } from "../../../proto/errors/index.js";
import {
  createdAt,
  decodeTxnResponse,
  deleteOp,
  encodeTxnRequest,
  encodeTxnResponse,
  putOp,
  rangeOp,
} from "../../../proto/index.js";
import type { TxnRequestInit, TxnResponseInit } from "../../../proto/index.js";
import type { KvStore } from "./kv-store.js";
import { Namespace, NamespacedKv } from "./namespace.js";
import type { Caller } from "./upstream.js";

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

const caller: Caller = { token: undefined, signal: new AbortController().signal };
const unexpected = (): never => assert.fail("the request reached the cluster");
const noCluster: KvStore = { range: unexpected, put: unexpected, deleteRange: unexpected, txn: unexpected };

test("converts every key of a nested transaction and of its response, and leaves the request unchanged", async () => {
  const requestIn = (prefix: string): TxnRequestInit => {
    const span = { key: bytes(`${prefix}a`), rangeEnd: bytes(`${prefix}b`) };
    const ops = [rangeOp({ ...span, limit: 3 }), putOp({ key: bytes(prefix), lease: 7n }), deleteOp(span), {}];
    const inner = { compare: [{ ...createdAt(span.key, 4), ...span }], success: ops, failure: ops };
    return { ...inner, failure: [{ request: { case: "requestTxn", value: inner } }] };
  };
  const responseIn = (prefix: string): Uint8Array => {
    const kv = { key: bytes(`${prefix}a`), value: bytes("n/value") };
    const responses: TxnResponseInit["responses"] = [
      { response: { case: "responseRange", value: { kvs: [kv, kv] } } },
      { response: { case: "responsePut", value: { prevKv: kv } } },
      { response: { case: "responseDeleteRange", value: { prevKvs: [kv] } } },
    ];
    return encodeTxnResponse({
      responses: [...responses, { response: { case: "responseTxn", value: { responses } } }],
    });
  };
  const txn: KvStore["txn"] = async (sent) => {
    assert.deepEqual(encodeTxnRequest(sent), encodeTxnRequest(requestIn("n/")));
    return decodeTxnResponse(responseIn("n/"));
  };
  const request = requestIn("");
  const response = await new NamespacedKv({ ...noCluster, txn }, new Namespace("n/")).txn(request, caller);
  assert.deepEqual(encodeTxnResponse(response), responseIn(""));
  assert.deepEqual(request, requestIn(""));
});

test("rejects an empty key outside a transaction", async () => {
  const kv = new NamespacedKv(noCluster, new Namespace("n/"));
  for (const method of ["range", "put", "deleteRange"] as const)
    for (const request of [{}, { key: bytes("") }]) await assert.rejects(kv[method](request, caller), ErrEmptyKey);
});
