/** Requests the largest JSON responses that the smallest memory limit allows, one after another. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { canMockLimits } from "../support/index.js";
import { assertWithinLimit, limitedCluster } from "./limited-cluster.js";

const keys = 33;
const value = Buffer.alloc(1_000_000, "value").toString("base64");
const range = { key: btoa("k"), range_end: btoa("l") };
const skip = !canMockLimits() && "needs mount namespaces";

type Records = readonly { readonly value: string }[];

test("the largest JSON responses stay within the memory limit", { skip }, async (t) => {
  const { cluster, peakBytes } = await limitedCluster(t, 1);
  const post = async (method: string, request: object): Promise<{ kvs?: Records; prev_kvs?: Records }> => {
    const url = `http://127.0.0.1:${cluster.members[0]!.clientPort}/v3/kv/${method}`;
    const response = await fetch(url, { method: "POST", body: JSON.stringify(request) });
    assert.equal(response.status, 200);
    return (await response.json()) as object;
  };
  const assertComplete = (records: Records = []): void =>
    assert.equal(records.filter((record) => record.value === value).length, keys);
  for (let round = 0; round < 3; round++) {
    for (let i = 0; i < keys; i++) await post("put", { key: btoa(`k${i}`), value });
    for (let i = 0; i < 3; i++) assertComplete((await post("range", range)).kvs);
    assertComplete((await post("deleterange", { ...range, prev_kv: true })).prev_kvs);
  }
  assertWithinLimit(t, peakBytes());
});
