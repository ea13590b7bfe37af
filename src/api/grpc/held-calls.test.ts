import assert from "node:assert/strict";
import { test } from "node:test";
import { CallBatchReader, CallKind } from "../../platform/native/index.js";
import { callRecord } from "./call-record.test-support.js";
import { HeldCalls } from "./held-calls.js";

function readerOf(record: Uint8Array): CallBatchReader {
  const reader = new CallBatchReader();
  reader.reset(record, record.length);
  reader.next();
  return reader;
}

function message(length: number, first = 0): Uint8Array {
  const bytes = new Uint8Array(length);
  new DataView(bytes.buffer).setUint32(0, first);
  return callRecord(1, bytes, 0, CallKind.Message);
}

test("delivers each record once and in order, without copying it again, when every record is held again", () => {
  const calls = new HeldCalls();
  let call = calls.hold(readerOf(message(4)));
  for (let i = 1; i <= 3_000; i++) assert.ok(calls.enqueueIfHeld(readerOf(message(4, i))));
  const copies = new Set<Uint8Array>();
  const served: number[] = [];
  while (!calls.isEmpty) {
    calls.release(call, (record, isFirst) => {
      copies.add(record);
      const reader = readerOf(record);
      if (isFirst) served.push(new DataView(record.buffer).getUint32(reader.messageStart));
      else call = calls.hold(reader);
    });
  }
  assert.deepEqual(
    served,
    Array.from({ length: 3_001 }, (_, i) => i),
  );
  assert.equal(copies.size, 3_001);
});

test("counts a call's bytes until it is finally released or dropped", () => {
  const calls = new HeldCalls();
  const large = message(33 << 20);
  const call = calls.hold(readerOf(large));
  let again = call;
  calls.release(call, (record) => (again = calls.hold(readerOf(record))));
  assert.ok(calls.isHalfFull);
  calls.release(call, () => assert.fail("a stale handle must not release the call"));
  calls.release(again, () => {});
  assert.ok(!calls.isHalfFull);
  calls.hold(readerOf(large));
  calls.drop(1);
  assert.ok(!calls.isHalfFull && calls.isEmpty);
});
