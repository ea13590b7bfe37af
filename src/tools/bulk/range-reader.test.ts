import assert from "node:assert/strict";
import { test } from "node:test";
import type { EtcdClient } from "../../client/index.js";
import { decodeRangeRequest, encodeRangeResponse } from "../../proto/index.js";
import { RangeReader } from "./range-reader.js";

test("pages shrink for large values, grow for small ones, and are all read at one revision", async () => {
  const large = Buffer.alloc(2 << 20);
  const all = Array.from({ length: 1000 }, (_, i) => ({
    key: Buffer.from(String(i).padStart(4, "0")),
    value: i < 32 ? large : Buffer.of(1),
  }));
  const requests: { limit: number; revision: number }[] = [];
  const invoke: EtcdClient["invoke"] = (method, request) => {
    const { key, limit, revision } = decodeRangeRequest(method.encode(request));
    const rest = all.filter((kv) => kv.key.compare(key) >= 0);
    const header = { revision: 10 + requests.push({ limit, revision }) };
    const response = encodeRangeResponse({ header, kvs: rest.slice(0, limit), more: rest.length > limit });
    return Promise.resolve(method.decode(response));
  };
  const keys: string[] = [];
  for await (const { key } of new RangeReader({ invoke }, Infinity).keys({ key: Buffer.of(0), rangeEnd: Buffer.of(0) }))
    keys.push(Buffer.from(key).toString());
  assert.deepEqual(
    keys,
    all.map(({ key }) => key.toString()),
  );
  assert.deepEqual(
    requests.map(({ limit }) => limit),
    [16, 4, 4, 4, 4, 4, 8, 16, 32, 64, 128, 200, 200, 200, 200],
  );
  assert.deepEqual(new Set(requests.slice(1).map(({ revision }) => revision)), new Set([11]));
});
