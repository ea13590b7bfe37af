import assert from "node:assert/strict";
import { test } from "node:test";
import { UnsentBytes, unsentBytesDefaults } from "./unsent-bytes.js";
import { UnsentMessages } from "./unsent-messages.js";

const mib = 2 ** 20;

function twoMessages(): { total: UnsentBytes; messages: UnsentMessages; first: Buffer; second: Buffer } {
  const total = new UnsentBytes({ ...unsentBytesDefaults, bytesMax: mib });
  const messages = new UnsentMessages(total, () => {});
  const [first, second] = [Buffer.alloc(4 * mib), Buffer.alloc(mib)];
  for (const message of [first, second]) messages.add(message);
  return { total, messages, first, second };
}

test("a message counts in full until its last byte is sent, and is freed then", () => {
  const { total, messages, first, second } = twoMessages();
  assert.ok(!total.hasCapacity);
  messages.sent(4 * mib - 1);
  assert.deepEqual([total.total, total.hasCapacity, first.length], [5 * mib, true, 4 * mib]);
  messages.sent(2);
  assert.deepEqual([total.total, first.length, second.length], [mib, 0, mib]);
  messages.sent(mib - 1);
  assert.deepEqual([total.total, total.pending.size, second.length], [0, 0, 0]);
  assert.deepEqual([messages.pollSentBytes(), messages.pollSentBytes()], [5 * mib, 0]);
});

test("abandoned messages stay intact for writes in progress, and no longer count", () => {
  const { total, messages, first } = twoMessages();
  messages.sent(mib);
  messages.abandon();
  messages.sent(3 * mib);
  assert.deepEqual([total.total, total.pending.size, first.length], [0, 0, 4 * mib]);
});
