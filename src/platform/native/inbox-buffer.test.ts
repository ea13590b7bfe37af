import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryBudget } from "../base/index.js";
import { InboxBuffer, inboxBytesUsual } from "./inbox-buffer.js";

/** Returns a receive function with one pending record of `length` bytes. */
const record =
  (length: number) =>
  (into: Uint8Array): number => {
    if (into.length < length) return -length;
    into.fill(7, 0, length);
    return length;
  };

/** Receives one record, and returns the buffer's size before and after `done`. */
function receiveRecord(inbox: InboxBuffer, length: number): [number, number] {
  assert.equal(inbox.receive(record(length)), length);
  assert.equal(inbox.view.buffer, inbox.bytes.buffer);
  const size = inbox.bytes.length;
  inbox.done(length);
  return [size, inbox.bytes.length];
}

test("stays small under light load, and grows to the usual size when it fills up", () => {
  const inbox = new InboxBuffer();
  const initial = inbox.bytes.length;
  assert.deepEqual(receiveRecord(inbox, 100), [initial, initial]);
  for (let i = 0; i < 20; i++) receiveRecord(inbox, Math.min(inbox.bytes.length, inboxBytesUsual));
  assert.equal(inbox.bytes.length, inboxBytesUsual);
});

test("grows for an oversized record, and shrinks afterward only if it is too large to keep", () => {
  const inbox = new InboxBuffer();
  const { reusedBytesMax } = memoryBudget();
  receiveRecord(inbox, reusedBytesMax);
  assert.deepEqual(receiveRecord(inbox, 0), [reusedBytesMax, reusedBytesMax]);
  const length = reusedBytesMax + 1;
  const [size, after] = receiveRecord(inbox, length);
  assert.ok(size >= length);
  assert.equal(after, size, "the buffer is kept in case more large records follow");
  assert.deepEqual(receiveRecord(inbox, 0), [size, inboxBytesUsual]);
});

test("a buffer that has grown offers no more space for a batch of small records", () => {
  const inbox = new InboxBuffer();
  receiveRecord(inbox, 3 * inboxBytesUsual);
  assert.equal(
    inbox.receive((into) => into.length),
    inboxBytesUsual,
  );
});

test("renew replaces a buffer that is still being read", () => {
  const inbox = new InboxBuffer();
  inbox.receive(record(3 * inboxBytesUsual));
  const { bytes } = inbox;
  inbox.renew();
  assert.notEqual(inbox.bytes.buffer, bytes.buffer);
  assert.equal(inbox.bytes.length, inboxBytesUsual);
});
