import assert from "node:assert/strict";
import { test } from "node:test";
import { collectAllGarbage } from "../../platform/base/collect-garbage.test-support.js";
import { CallBatchReader, callRecord } from "../../platform/native/index.js";
import {
  emptyBytes,
  encodeLeaseGrantResponse,
  encodePutRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  type LoadRankingInit,
  type RequestOpInit,
} from "../../proto/index.js";
import { methodIndex, type ServedPath } from "../grpc/methods.js";
import { LoadAccounts } from "./load-accounts.js";
import { encodeSample } from "./sample.js";

function setUp() {
  const world = { user: "", nowMs: 0, hasLeases: true };
  const accounts = new LoadAccounts({
    identities: { knownUserOf: () => world.user },
    leases: { has: () => world.hasLeases },
    nowMs: () => world.nowMs,
  });
  const reader = new CallBatchReader();
  const sample = (path: ServedPath, request: Uint8Array, response: Uint8Array = emptyBytes): void => {
    const sizes = { requestBytes: request.length, responseBytes: response.length };
    const bytes = callRecord(
      0,
      methodIndex(path),
      encodeSample({ weight: 1, requests: 1, keys: 0, ...sizes, request, response }),
    );
    reader.reset(bytes, bytes.length);
    reader.next();
    accounts.sampled(reader);
  };
  const ranking = (name: string) => accounts.report().rankings!.find(({ measure }) => measure === name)!;
  return { world, sample, ranking };
}

test("100,000 clients take bounded memory, and do not hide a heavy one", async () => {
  const { world, sample, ranking } = setUp();
  await collectAllGarbage();
  const before = process.memoryUsage().heapUsed;
  for (let i = 1; i <= 125_000; i++) {
    world.user = i % 5 === 0 ? "heavy" : String(i).padEnd(100, "x");
    if (i % 2 === 0) sample("/etcdserverpb.KV/Put", encodePutRequest({ key: Buffer.from(`/${i}/key`) }));
    else sample("/etcdserverpb.Lease/LeaseGrant", emptyBytes, encodeLeaseGrantResponse({ ID: BigInt(i) }));
  }
  await collectAllGarbage();
  assert.ok(process.memoryUsage().heapUsed - before < 5e6);
  for (const measure of ["requests", "bytes-written", "leases"])
    assert.equal(ranking(measure).clients![0]!.user, "heavy");
  assert.ok(Math.abs(ranking("leases").total! / 62_500 - 1) < 0.25);

  world.nowMs = 59_000;
  assert.equal(ranking("requests").total, 125_000);
  Object.assign(world, { nowMs: 60_000, hasLeases: false });
  assert.deepEqual([ranking("requests").total, ranking("leases").total], [0, 0]);
});

test("malformed and truncated requests are counted", () => {
  const { sample, ranking } = setUp();
  const requests = ["12", "12ff", "12ffffffffffffffffffffff7f", "120512ff010a", "0b0c0d"];
  for (const hex of requests) sample("/etcdserverpb.KV/Txn", Buffer.from(hex, "hex"));
  assert.equal(ranking("requests").total, requests.length);
});

test("a key is ranked for the requests that name only it, and not for the ranges that start at it", () => {
  const { sample, ranking } = setUp();
  const [hot, start] = [Buffer.from("/a/b/c/hot"), Buffer.from("/a/b/")];
  sample("/etcdserverpb.KV/Put", encodePutRequest({ key: hot, value: Buffer.from("value") }));
  sample("/etcdserverpb.KV/Range", encodeRangeRequest({ key: hot }));
  sample("/etcdserverpb.KV/Range", encodeRangeRequest({ key: start, rangeEnd: Buffer.from("/a/b0") }));
  assert.deepEqual(ranking("requests").keys, [{ prefix: hot, amount: 2 }]);
  assert.deepEqual(ranking("requests").prefixes, [{ prefix: start, amount: 3 }]);
});

const putOperation = (key: string, valueBytes: number): RequestOpInit => ({
  request: { case: "requestPut", value: { key: Buffer.from(key), value: Buffer.alloc(valueBytes) } },
});
const amountsOf = (rows: LoadRankingInit["keys"] = []): Record<string, number | undefined> =>
  Object.fromEntries(rows.map(({ prefix, amount }) => [Buffer.from(prefix!).toString(), amount]));

test("the bytes of a transaction count toward the puts that wrote them", () => {
  const { sample, ranking } = setUp();
  const success = [putOperation("/small/flag", 1), putOperation("/big/blob", 900_000)];
  sample("/etcdserverpb.KV/Txn", encodeTxnRequest({ success }));
  const { keys, prefixes } = ranking("bytes-written");
  assert.deepEqual(amountsOf(keys), { "/big/blob": 900_015, "/small/flag": 16 });
  assert.deepEqual(amountsOf(prefixes), { "/big/": 900_027, "/small/": 16 });
});

test("the unsampled puts of a long transaction count toward the prefix, but toward no key", () => {
  // The sample ends at each position of a put, also within its key.
  for (let valueBytes = 1; valueBytes <= 100; valueBytes++) {
    const { sample, ranking } = setUp();
    const names = Array.from({ length: 1000 }, (_, i) => `/batch/${1000 + i}`);
    const request = encodeTxnRequest({ success: names.map((name) => putOperation(name, valueBytes)) });
    sample("/etcdserverpb.KV/Txn", request);
    const { keys, prefixes } = ranking("bytes-written");
    assert.deepEqual(amountsOf(prefixes), { "/batch/": request.length });
    for (const [key, bytes] of Object.entries(amountsOf(keys)))
      assert.ok(names.includes(key) && bytes! < 1.1 * (request.length / names.length), `${key} has ${bytes} bytes`);
  }
});

test("the response of a transaction counts toward what it reads", () => {
  const { sample, ranking } = setUp();
  const get = (key: string): RequestOpInit => ({ request: { case: "requestRange", value: { key: Buffer.from(key) } } });
  const response = Buffer.alloc(1000);
  sample("/etcdserverpb.KV/Txn", encodeTxnRequest({ success: [putOperation("/flag", 1), get("/a/1")] }), response);
  sample("/etcdserverpb.KV/Txn", encodeTxnRequest({ success: [get("/a/2"), get("/a/3")] }), response);
  const { keys, prefixes } = ranking("bytes-returned");
  assert.deepEqual(amountsOf(keys), { "/a/1": 1000 });
  assert.deepEqual(amountsOf(prefixes), { "/a/": 2000 });
});
