import assert from "node:assert/strict";
import { test } from "node:test";
import { collectAllGarbage } from "../../platform/base/collect-garbage.test-support.js";
import { CallBatchReader, callRecord } from "../../platform/native/index.js";
import { emptyBytes, encodeLeaseGrantResponse, encodePutRequest, encodeRangeRequest } from "../../proto/index.js";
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
