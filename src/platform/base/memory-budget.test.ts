import assert from "node:assert/strict";
import { test } from "node:test";
import { bufferBytes, fullBufferMib, memoryBudget, MemoryBudget, memoryLimitBytesMin } from "./memory-budget.js";

const mib = 2 ** 20;

test("without a limit, every size has its full value", () => {
  assert.deepEqual(Object.fromEntries(Object.entries(memoryBudget())), {
    limitBytes: Infinity,
    bufferShare: 1,
    backlogBytesMax: Infinity,
    keyIndexBytesMax: Infinity,
    responseBytesMax: 2 ** 31 - 1,
    responsesBytesMax: Infinity,
    longReadsMax: 5,
    heapBytesMax: Infinity,
    garbageBytesMax: Infinity,
    reusedBytesMax: 4 * mib,
    cacheBytes: Infinity,
  });
  assert.equal(bufferBytes("overlay"), 64 * mib);
});

test("limits are divided as docs/tuning.md says", () => {
  const row = (limitMib: number): number[] => {
    const { bufferShare, responseBytesMax, keyIndexBytesMax, responsesBytesMax } = new MemoryBudget(limitMib * mib);
    return [bufferShare, responseBytesMax / mib, keyIndexBytesMax / mib, responsesBytesMax / mib];
  };
  assert.deepEqual([256, 512, 1024, 4096].map(row), [
    [1 / 16, 32, 32, 32],
    [1 / 8, 96, 96, 96],
    [1 / 4, 224, 224, 448],
    [1, 992, 992, 1984],
  ]);
});

test("the key index and concurrent responses fit every limit, and no share shrinks as the limit grows", () => {
  let previous = new MemoryBudget(memoryLimitBytesMin);
  for (let limit = memoryLimitBytesMin; limit < 2 ** 40; limit = Math.floor(limit * 1.1)) {
    const budget = new MemoryBudget(limit);
    assert.ok(budget.keyIndexBytesMax + budget.responsesBytesMax <= 0.75 * limit, `${limit}`);
    for (const share of ["bufferShare", "keyIndexBytesMax", "responseBytesMax", "responsesBytesMax"] as const)
      assert.ok(budget[share] >= previous[share], `${share} at ${limit}`);
    previous = budget;
  }
});

test("all queues and buffers together take at most 80% of any limit", () => {
  const fullMib = Object.values(fullBufferMib).reduce<number>((sum, each) => sum + each, 0);
  for (const limitMib of [256, 1000, 4096, 65_536]) {
    const totalMib = fullMib * new MemoryBudget(limitMib * mib).bufferShare;
    assert.ok(totalMib <= 0.8 * limitMib, `${totalMib} of ${limitMib} MiB`);
  }
});

test("a peer stream holds the backlog that Raft allows", () => {
  for (const limitMib of [256, 1000, 4000]) {
    const { bufferShare, backlogBytesMax } = new MemoryBudget(limitMib * mib);
    assert.ok(fullBufferMib.peerStream * mib * bufferShare >= backlogBytesMax, `${limitMib} MiB`);
  }
});

test("a limit below the minimum gives valid sizes, so that the member can load and report it", () => {
  assert.equal(new MemoryBudget(0).responseBytesMax, 32 * mib);
});
