import assert from "node:assert/strict";
import { test } from "node:test";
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

test("reports its bytes so that ranges wait, and discards responses only if all threads are far beyond the limit", () => {
  let [own, others] = [0, 0];
  const report = (bytes: number): number => (own = bytes) + others;
  const unsent = new UnsentBytes({ bytesMax: 1000, stallBytesMin: 1, stallMs: 1, report });
  unsent.change(3999);
  assert.deepEqual([own, unsent.hasCapacity], [3999, true]);
  unsent.change(1);
  assert.deepEqual([own, unsent.hasCapacity], [4000, false]);
  unsent.change(-1);
  assert.deepEqual([own, unsent.hasCapacity], [3999, true]);
  others = 1;
  assert.ok(!unsent.hasCapacity);
});

test("disconnects a stalled reader although another server checks its own clients in between", () => {
  const unsent = new UnsentBytes(options);
  const stalled = fakeResponse(0);
  unsent.change(100);
  unsent.check([stalled], 0);
  unsent.check([], 1);
  unsent.check([stalled], 30_000);
  assert.ok(stalled.isDisconnected);
});

test("disconnects a slow reader after a while if more than half of the limit is buffered", () => {
  const unsent = new UnsentBytes(options);
  const [idle, slow, quick, late] = [fakeResponse(0), fakeResponse(1), fakeResponse(10), fakeResponse(0)];
  const check = (seconds: number, responses = [idle, slow, quick]): boolean[] => {
    unsent.check(responses, seconds * 1000);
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
