import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { Value } from "../../../platform/metrics/index.js";
import { newRangeRequest } from "../../../proto/index.js";
import { RangeCache } from "./range-cache.js";

let nowMs = 0;
mock.method(performance, "now", () => nowMs);

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const span = (key: string, rangeEnd = ""): { key: Buffer; rangeEnd: Buffer } => ({
  key: bytes(key),
  rangeEnd: bytes(rangeEnd),
});

/** Returns a cache with one response per span, under the cache key "key-end". */
function cacheOf(spans: readonly (readonly [string, string?])[], size = new Value()): RangeCache {
  const cache = new RangeCache(size);
  for (const [key, end = ""] of spans)
    cache.add(`${key}-${end}`, { ...newRangeRequest(), ...span(key, end) }, bytes(key), cache.ticket());
  return cache;
}

test("a write invalidates exactly the responses that overlap its keys", () => {
  const spans = [["a"], ["b"], ["a", "b"], ["a", "c"], ["b", "\0"], ["\0", "\0"], ["c", "d"]] as const;
  const left = (key: string, end?: string): string[] => {
    const cache = cacheOf(spans);
    cache.invalidate(span(key, end));
    return spans.map(([from, to = ""]) => `${from}-${to}`).filter((name) => cache.get(name) !== undefined);
  };
  assert.deepEqual(left("b"), ["a-", "a-b", "c-d"]);
  assert.deepEqual(left("aa"), ["a-", "b-", "b-\0", "c-d"]);
  assert.deepEqual(left("b", "c"), ["a-", "a-b", "c-d"]);
  assert.deepEqual(left("b", "\0"), ["a-", "a-b"]);
  assert.deepEqual(left("e", "f"), ["a-", "b-", "a-b", "a-c", "c-d"]);
});

test("does not cache a response that was requested before a write", () => {
  const cache = cacheOf([]);
  const ticket = cache.ticket();
  cache.invalidate(span("x"));
  cache.add("a", { ...newRangeRequest(), ...span("a") }, bytes("a"), ticket);
  assert.equal(cache.get("a"), undefined);
});

test("evicts the least recently used response when over the size limit", () => {
  const size = new Value();
  const cache = cacheOf([["first"], ["second"]], size);
  cache.get("first-");
  const large = new Uint8Array((32 << 20) - 5);
  for (const name of ["x", "y"]) cache.add(name, { ...newRangeRequest(), ...span(name) }, large, cache.ticket());
  assert.deepEqual(
    ["first-", "second-", "x", "y"].map((name) => cache.get(name) !== undefined),
    [true, false, true, true],
  );
  assert.equal(size.value, 3);
});

test("a compaction invalidates responses for earlier revisions", () => {
  const cache = cacheOf([["a"]]);
  for (const revision of [4, 5])
    cache.add(String(revision), { ...newRangeRequest(), ...span("a"), revision }, bytes("a"), cache.ticket());
  cache.invalidate(span("a"));
  assert.deepEqual([cache.get("4"), cache.get("5"), cache.get("a-")].map(Boolean), [true, true, false]);
  cache.compact(5);
  assert.deepEqual([cache.get("4"), cache.get("5")].map(Boolean), [false, true]);
});

test("a response expires a second after it was requested, however often it is read", () => {
  const cache = cacheOf([]);
  const ticket = cache.ticket();
  nowMs += 600;
  cache.add("a", { ...newRangeRequest(), ...span("a") }, bytes("a"), ticket);
  nowMs += 399;
  assert.deepEqual(cache.get("a"), bytes("a"));
  nowMs += 1;
  assert.equal(cache.get("a"), undefined);
});
