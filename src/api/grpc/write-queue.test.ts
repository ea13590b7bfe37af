/** Tests the order in which waiting writes are released. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { CallBatchReader } from "../../platform/native/index.js";
import { WriteQueue } from "./write-queue.js";

test("a released write that has to wait again keeps its place", () => {
  const space = { holdsWrites: true };
  const queue = new WriteQueue({ blocked: false }, space);
  const admitted: number[] = [];
  /** A record is filled with its call ID. */
  const dispatch = (bytes: Uint8Array): void => {
    // The queue reads only these fields.
    const record = { callId: bytes[0]!, bytes, recordStart: 0, recordEnd: bytes.length } as CallBatchReader;
    if (queue.admit(record)) admitted.push(record.callId);
  };
  for (const callId of [1, 2, 3]) dispatch(new Uint8Array(20 << 10).fill(callId));
  space.holdsWrites = false;
  queue.release((bytes) => {
    space.holdsWrites = bytes[0] === 2;
    dispatch(bytes);
  });
  assert.deepEqual(admitted, [1]);
  space.holdsWrites = false;
  queue.release(dispatch);
  assert.deepEqual([admitted, queue.isEmpty], [[1, 2, 3], true]);
});
