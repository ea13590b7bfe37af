import assert from "node:assert/strict";
import { test } from "node:test";
import { cachedDataVersionTag } from "node:v8";
import { limitHeapGrowth, withCodeCache } from "./heap-growth.js";

test("code caches are valid for as long as any thread is starting", async (t) => {
  limitHeapGrowth(0);
  const valid = cachedDataVersionTag();
  limitHeapGrowth(60);
  t.after(() => limitHeapGrowth(0));
  const limited = cachedDataVersionTag();
  assert.notEqual(limited, valid);
  await withCodeCache(async () => {
    assert.equal(cachedDataVersionTag(), valid);
    await assert.rejects(withCodeCache(() => Promise.reject(new Error("failed to start"))));
    assert.equal(cachedDataVersionTag(), valid);
  });
  assert.equal(cachedDataVersionTag(), limited);
});
