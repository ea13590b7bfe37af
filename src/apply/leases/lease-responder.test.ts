import assert from "node:assert/strict";
import { test } from "node:test";
import { copyOf } from "../../platform/base/index.js";
import { decodeLeaseTimeToLiveResponse } from "../../proto/index.js";
import { InternalCallWriter, InternalOp } from "./internal-calls.js";
import { Harness } from "../harness.test-support.js";

async function harnessWithLease(): Promise<
  (op: InternalOp, operand: number, id: number, milliseconds: number) => Uint8Array
> {
  const harness = await Harness.open();
  harness.applyAsFollower({ leaseGrant: { ID: 7n, TTL: 60 } });
  for (const key of ["b", "a"]) harness.applyAsFollower({ put: { key: Buffer.from(key), lease: 7n } });
  harness.takeReplies();
  return (op, operand, id, milliseconds) => {
    const calls = new InternalCallWriter();
    calls.appendCall(1, op, operand, id, 0, milliseconds);
    harness.calls.beginTurn();
    harness.accept(copyOf(calls.bytes, 0, calls.length));
    const [reply] = harness.takeReplies();
    return reply!.message;
  };
}

test("TimeToLive returns the remaining whole seconds, the granted TTL, and the keys if requested", async () => {
  const send = await harnessWithLease();
  const timeToLive = (operand: number, id: number, milliseconds: number): unknown[] => {
    const message = send(InternalOp.TimeToLive, operand, id, milliseconds);
    const { ID, TTL, grantedTTL, keys } = decodeLeaseTimeToLiveResponse(message);
    return [ID, TTL, grantedTTL, ...keys.map((key) => Buffer.from(key).toString()).toSorted()];
  };
  assert.deepEqual(timeToLive(1, 7, 41_999), [7n, 41, 60, "a", "b"]);
  assert.deepEqual(timeToLive(0, 7, 41_999), [7n, 41, 60]);
  // NaN: the main thread's lease clock does not know the lease yet.
  assert.deepEqual(timeToLive(0, 7, NaN), [7n, 59, 60]);
  assert.deepEqual(timeToLive(1, 8, 0), [8n, -1, 0]);
});
