import assert from "node:assert/strict";
import { test } from "node:test";
import { Waiters } from "./waiters.js";

test("each proposal is resolved once, in any order", () => {
  const waiters = new Waiters();
  waiters.registerGroup(100, Uint32Array.of(11, 12, 13), 0, 50);
  waiters.registerGroup(200, Uint32Array.of(21), 0, 60);
  assert.equal(waiters.open, 4);
  assert.equal(waiters.resolve(200), 21);
  assert.equal(waiters.resolve(101), 12);
  assert.equal(waiters.resolve(101), 0);
  assert.equal(waiters.resolve(103), 0);
  assert.equal(waiters.resolve(100), 11);
  assert.equal(waiters.resolve(102), 13);
  assert.equal(waiters.open, 0);
});

test("fails an overdue proposal once, after which it resolves to no call", () => {
  const waiters = new Waiters();
  waiters.registerGroup(1, Uint32Array.of(5, 0, 6), 3, 50);
  waiters.registerGroup(4, Uint32Array.of(7), 4, 60);
  assert.equal(waiters.resolve(1), 5);
  const failed: number[][] = [];
  waiters.expire(55, (callId, startMs) => failed.push([callId, startMs]));
  assert.deepEqual(failed, [[6, 3]]);
  assert.equal(waiters.open, 1);
  assert.equal(waiters.resolve(3), 0);
  assert.equal(waiters.resolve(4), 7);
});

test("fails only the proposals in a range of sequences", () => {
  const waiters = new Waiters();
  assert.equal(waiters.endSequence, 0);
  waiters.registerGroup(1, Uint32Array.of(4), 2, 40);
  waiters.registerGroup(2, Uint32Array.of(5, 6), 3, 50);
  const end = waiters.endSequence;
  waiters.registerGroup(9, Uint32Array.of(7), 4, 60);
  const failed: number[] = [];
  waiters.failRange(2, end, (callId) => failed.push(callId));
  assert.deepEqual([failed, waiters.open, waiters.resolve(1), waiters.resolve(9)], [[5, 6], 2, 4, 7]);
});

test("registers and resolves many groups", () => {
  const waiters = new Waiters();
  let next = 1;
  let resolved = 1;
  for (let round = 0; round < 1000; round++) {
    waiters.registerGroup(
      next,
      Uint32Array.from({ length: 3 }, (_, i) => next + i),
      0,
      1e9,
    );
    next += 3;
    if (round % 3 === 2) for (; resolved < next - 30; resolved++) assert.equal(waiters.resolve(resolved), resolved);
  }
  assert.equal(waiters.open, next - resolved);
});

test("a batch counts toward the pending bytes until its last proposal is resolved or has failed", () => {
  const waiters = new Waiters();
  waiters.registerGroup(100, Uint32Array.of(11, 12), 0, 50, 1000);
  waiters.registerGroup(200, Uint32Array.of(21), 0, 60, 30);
  waiters.resolve(100);
  assert.equal(waiters.bytes, 1030);
  waiters.resolve(101);
  assert.equal(waiters.bytes, 30);
  waiters.expire(60, () => {});
  assert.equal(waiters.bytes, 0);
});
