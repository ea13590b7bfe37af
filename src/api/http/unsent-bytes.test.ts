import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { gatewayResponseBytes } from "../../platform/native/index.js";
import { UnsentBytes } from "./unsent-bytes.js";

const options = { bytesMax: 100, stallBytesMin: 10, stallMs: 30_000 };

/** Creates a response whose client reads this many bytes between two checks. */
const fakeResponse = (bytesPerCheck: number) => ({
  isDisconnected: false,
  bytesPerCheck,
  pollSentBytes(): number {
    return this.bytesPerCheck;
  },
  disconnect(): void {
    this.isDisconnected = true;
  },
});

test("discards responses only if the unsent bytes of all threads are far beyond the limit", () => {
  const [unsent, other] = [0, 1].map(
    (thread) => new UnsentBytes({ ...options, bytesMax: 1000, shared: gatewayResponseBytes(thread) }),
  ) as [UnsentBytes, UnsentBytes];
  const state = (): unknown => [unsent.total, unsent.hasCapacity];
  unsent.change(3999);
  assert.deepEqual(state(), [3999, true]);
  other.change(0, 5000);
  assert.deepEqual(state(), [8999, true]);
  other.change(1, -5000);
  assert.deepEqual(state(), [4000, false]);
  unsent.change(-3999);
  assert.deepEqual(state(), [1, true]);
});

test("a reader that has caught up gets the full time for its next response", () => {
  const unsent = new UnsentBytes(options);
  const reader = fakeResponse(0);
  unsent.change(100);
  unsent.pending.add(reader);
  unsent.check(0);
  unsent.settle(reader);
  unsent.pending.add(reader);
  unsent.check(30_000);
  assert.ok(!reader.isDisconnected);
  unsent.check(60_000);
  assert.ok(reader.isDisconnected);
});

test("an expected response makes ranges wait until it has been converted, and does not use up the capacity", async () => {
  const unsent = new UnsentBytes(options);
  unsent.expect(300);
  await setImmediate();
  unsent.expect(200);
  unsent.expect(-500);
  assert.deepEqual([unsent.total, unsent.hasCapacity], [500, true]);
  unsent.change(30);
  await setImmediate();
  assert.equal(unsent.total, 30);
});

test("disconnects a slow reader after a while if more than half of the limit is buffered", () => {
  const unsent = new UnsentBytes(options);
  const [idle, slow, quick, late] = [fakeResponse(0), fakeResponse(1), fakeResponse(10), fakeResponse(0)];
  const check = (seconds: number, responses = [idle, slow, quick]): boolean[] => {
    for (const response of responses) unsent.pending.add(response);
    unsent.check(seconds * 1000);
    return responses.map(({ isDisconnected }) => isDisconnected);
  };
  unsent.change(50);
  for (let seconds = 0; seconds < 100; seconds += 4) assert.deepEqual(check(seconds), [false, false, false]);
  unsent.change(1);
  for (let seconds = 100; seconds < 130; seconds += 4) assert.deepEqual(check(seconds), [false, false, false]);
  assert.deepEqual(check(132), [true, true, false]);
  assert.deepEqual(check(136, [quick, late]), [false, false]);
  assert.deepEqual(check(160, [quick, late]), [false, false]);
  // Slowness does not count while little is buffered.
  unsent.change(-51);
  assert.deepEqual(check(164, [quick, late]), [false, false]);
  unsent.change(51);
  assert.deepEqual(check(190, [quick, late]), [false, false]);
  assert.deepEqual(check(222, [quick, late]), [false, true]);
});
