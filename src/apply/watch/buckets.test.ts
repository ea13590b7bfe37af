/** Tests the preconditions of the hash table. range-index.test.ts compares its contents with a model. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Buckets } from "./buckets.js";
import { none, type Watcher } from "./watcher.js";

test("rejects the removal of an absent watcher, and a replacement with another hash", () => {
  const next = new Map<Watcher, Watcher>();
  const buckets = new Buckets({
    hash: (watcher) => watcher % 2,
    next: (watcher) => next.get(watcher) ?? none,
    setNext: (watcher, other) => void next.set(watcher, other),
  });
  buckets.add(2);
  assert.throws(() => buckets.delete(4), /watcher is not in the hash table \(watcher 4\)/);
  assert.throws(() => buckets.replace(2, 3), /replacement has a different hash/);
  buckets.replace(2, 4);
  assert.deepEqual(buckets.all(), [4]);
});
