import assert from "node:assert/strict";
import { test } from "node:test";
import { message, MessageType } from "../../raft/index.js";
import { PendingWork } from "./pending-work.js";

const acknowledgement = (index: number): ReturnType<typeof message> =>
  message({ type: MessageType.AppResp, to: 2n, from: 1n, term: 3, index });

test("delivers each response once, in order, when its work completes", () => {
  const work = new PendingWork();
  assert.equal(work.oldestMs, null);
  work.holdUntil(1, [acknowledgement(10)], 5);
  work.holdUntil(2, [acknowledgement(11), acknowledgement(12)], 6);
  work.holdUntil(4, [acknowledgement(13)], 7);
  const delivered: number[] = [];
  work.complete(0, ({ index }) => delivered.push(index));
  assert.deepEqual([delivered, work.oldestMs], [[], 5]);
  work.complete(3, ({ index }) => {
    delivered.push(index);
    // The callback may add more work.
    if (index === 10) work.holdUntil(3, [acknowledgement(14)], 8);
  });
  assert.deepEqual([delivered, work.oldestMs], [[10, 11, 12], 7]);
  work.complete(9, ({ index }) => delivered.push(index));
  assert.deepEqual(delivered, [10, 11, 12, 13, 14]);
});

test("does not accumulate duplicate responses while a disk hangs", () => {
  const work = new PendingWork();
  work.holdUntil(1, [acknowledgement(10)], 0);
  for (let i = 0; i < 1000; i++)
    work.holdUntil(1, [acknowledgement(10), { ...acknowledgement(11), reject: i % 2 === 0 }], i);
  assert.deepEqual([work.count, work.responses, work.oldestMs], [1, 3, 0]);
  const delivered: unknown[] = [];
  work.complete(1, ({ index, reject }) => delivered.push([index, reject]));
  assert.deepEqual(delivered, [
    [10, false],
    [11, true],
    [11, false],
  ]);
});
