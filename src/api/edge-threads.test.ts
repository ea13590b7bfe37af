import assert from "node:assert/strict";
import { test } from "node:test";
import { edgeThreads } from "./edge-threads.js";

test("there is an edge thread for every two cores", () => {
  const threads = [1, 2, 3, 4, 16, 192].map((cores) => edgeThreads(Infinity, cores).threads);
  assert.deepEqual(threads, [1, 1, 1, 2, 8, 16]);
});

test("further edge threads need spare descriptors", () => {
  assert.deepEqual(edgeThreads(100, 16), { threads: 1, descriptorsMax: 100 });
  assert.deepEqual(edgeThreads(874, 16), { threads: 3, descriptorsMax: 860 });
});
