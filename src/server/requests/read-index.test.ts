import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { callHeaderBytes, callRecord } from "../../platform/native/index.js";
import { decodeReadContext } from "../../raft/index.js";
import { ReadIndexQueue } from "./read-index.js";

/** A call-batch record with no message. */
function record(callId: number): Uint8Array {
  const bytes = new Uint8Array(callHeaderBytes);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, callHeaderBytes, true);
  view.setUint32(4, callId, true);
  return bytes;
}

function createHarness(timeoutMs = 7000, firstContext = 0) {
  const requested: number[] = [];
  const released: { index: number; calls: number[] }[] = [];
  const timedOut: number[] = [];
  const send = (index: number, records: Uint8Array, length: number): void => {
    const view = new DataView(records.buffer, records.byteOffset);
    const calls = Array.from({ length: length / callHeaderBytes }, (_, i) =>
      view.getUint32(i * callHeaderBytes + 4, true),
    );
    released.push({ index, calls });
  };
  const timer = {
    delayMs: Infinity,
    start: (delayMs: number) => void (timer.delayMs = delayMs),
    stop: () => void (timer.delayMs = Infinity),
  };
  const queue = new ReadIndexQueue({
    node: { read: (context) => void requested.push(decodeReadContext(context)) },
    calls: { send },
    replies: { error: (callId) => void timedOut.push(callId) },
    timer,
    timeoutMs,
    firstContext,
  });
  const add = (callId: number): void => queue.enqueue(record(callId), 0, callHeaderBytes);
  return { queue, add, requested, released, timedOut, timer };
}

test("reads that arrive just after a ReadIndex request share the next one (thesis §6.4)", () => {
  const { queue, add, requested, released } = createHarness();
  add(1);
  queue.flush(0);
  add(2);
  add(3);
  queue.flush(1);
  assert.deepEqual(requested, [1]);
  queue.confirmed(1, 10, 2);
  assert.deepEqual(requested, [1, 2]);
  queue.confirmed(2, 11, 3);
  assert.deepEqual(released, [
    { index: 10, calls: [1] },
    { index: 11, calls: [2, 3] },
  ]);
});

test("rejects calls, but not barriers, when more than 64 MiB of reads are waiting", () => {
  const { queue, add, released, timedOut } = createHarness();
  const large = callRecord(9, 0, new Uint8Array(65 << 20));
  queue.enqueue(large, 0, large.length);
  add(1);
  add(0);
  assert.deepEqual(timedOut, [1]);
  queue.flush(0);
  queue.confirmed(1, 10, 0);
  assert.equal(released[0]!.calls.length, large.length / callHeaderBytes + 1);
});

test("ignores a response with a stale context", () => {
  const { queue, add, released } = createHarness();
  add(1);
  queue.flush(0);
  queue.confirmed(7, 10, 1);
  assert.deepEqual(released, []);
  assert.equal(queue.slowCount, 1);
});

test("resends an unanswered ReadIndex with a new context, then times the calls out", () => {
  const { queue, add, requested, released, timedOut } = createHarness(1200);
  add(4);
  queue.flush(0);
  queue.tick(499);
  assert.deepEqual(requested, [1]);
  queue.tick(500);
  queue.tick(999);
  assert.deepEqual(requested, [1, 2]);
  add(5);
  queue.tick(1200);
  assert.deepEqual(timedOut, [4]);
  assert.equal(queue.failedCount, 1);
  assert.deepEqual(requested, [1, 2, 3], "reads that arrived in the meantime get the next ReadIndex");
  queue.confirmed(2, 9, 1201);
  assert.deepEqual(released, []);
  queue.confirmed(3, 9, 1202);
  assert.deepEqual(released, [{ index: 9, calls: [5] }]);
});

test("ignores a response to a request from a previous run", () => {
  const previous = createHarness();
  previous.add(1);
  previous.queue.flush(0);
  const { queue, add, requested, released } = createHarness(7000, 12345);
  add(2);
  queue.flush(0);
  queue.confirmed(previous.requested[0]!, 3, 1);
  assert.deepEqual(released, []);
  queue.confirmed(requested[0]!, 9, 2);
  assert.deepEqual(released, [{ index: 9, calls: [2] }]);
});

test("confirms leadership with a ReadIndex that starts after the request, without the apply thread", () => {
  const { queue, add, requested, released } = createHarness();
  const results: string[] = [];
  add(1);
  queue.flush(0);
  queue.confirm((isConfirmed) => results.push(`a ${isConfirmed}`));
  queue.flush(1);
  queue.confirmed(1, 10, 2);
  assert.deepEqual([results, requested], [[], [1, 2]]);
  queue.confirmed(2, 11, 3);
  assert.deepEqual(results, ["a true"]);
  assert.deepEqual(released, [{ index: 10, calls: [1] }], "confirmations are not sent to the apply thread");
  queue.confirm((isConfirmed) => results.push(`b ${isConfirmed}`));
  queue.flush(10);
  queue.confirm((isConfirmed) => results.push(`c ${isConfirmed}`));
  queue.tick(7010);
  assert.deepEqual(results, ["a true", "b false"]);
  assert.deepEqual(requested, [1, 2, 3, 4], "the next ReadIndex starts at once");
  queue.confirmed(4, 12, 7011);
  assert.deepEqual(results, ["a true", "b false", "c true"]);
});

test("accepts a late response to the first request after a retry, but only for the same reads", () => {
  const { queue, add, released } = createHarness();
  add(1);
  queue.flush(0);
  queue.tick(500);
  add(2);
  queue.confirmed(1, 9, 600);
  queue.confirmed(2, 9, 601);
  assert.deepEqual(released, [{ index: 9, calls: [1] }]);
});

test("a confirmation is dated from the first request of its own ReadIndex", () => {
  const { queue, add } = createHarness();
  const starts: number[] = [];
  add(1);
  queue.flush(100);
  queue.confirm((_, startMs) => starts.push(startMs));
  queue.confirmed(1, 10, 900);
  queue.resend(1400);
  add(2);
  queue.confirmed(2, 10, 1700);
  assert.deepEqual(starts, [900]);
});

/** Returns a harness with calls 1 to `count` in flight, 10 ms apart. Each call's ID is also its context. */
function withReadsInFlight(count: number): ReturnType<typeof createHarness> {
  const harness = createHarness();
  for (let callId = 1; callId <= count; callId++) {
    harness.add(callId);
    harness.queue.flush(10 * callId);
  }
  return harness;
}

test("a response confirms the reads of earlier requests, but not those of later ones", () => {
  const { queue, released } = withReadsInFlight(3);
  queue.confirmed(2, 9, 80);
  queue.confirmed(1, 8, 81);
  assert.deepEqual(released, [
    { index: 9, calls: [1] },
    { index: 9, calls: [2] },
  ]);
});

test("the requests in flight are limited, and one retry covers all of them", () => {
  const { queue, requested, released } = withReadsInFlight(200);
  assert.equal(requested.length, 125);
  queue.tick(2000);
  assert.equal(requested.length, 126);
  queue.confirmed(126, 9, 2060);
  assert.equal(released.length, 125);
  queue.confirmed(127, 9, 2120);
  assert.equal(released.at(-1)!.calls.length, 75);
});

test("the timeout of later reads starts when the first read has timed out, as in etcd", () => {
  const { queue, timedOut } = withReadsInFlight(3);
  queue.tick(7010);
  queue.tick(14_009);
  assert.deepEqual(timedOut, [1]);
  queue.tick(14_010);
  assert.deepEqual([timedOut, queue.failedCount, queue.isWaiting], [[1, 2, 3], 2, false]);
});

/** Runs reads that arrive at random for 5 s, in steps of 1/8 ms. */
function runReads(load: { roundTripMs: number; perSecond: number }): { waitMsMax: number; inFlightMax: number } {
  const { queue, add, requested, released, timer } = createHarness();
  const prng = new SeededPrng(1);
  const arrivals: number[] = [];
  const inFlight: { context: number; dueMs: number }[] = [];
  let [waitMsMax, inFlightMax] = [0, 0];
  for (let now = 0; now < 5000; now += 1 / 8, timer.delayMs -= 1 / 8) {
    if (inFlight[0]?.dueMs === now) queue.confirmed(inFlight.shift()!.context, 1, now);
    const hasArrived = prng.below(8000) < load.perSecond;
    if (hasArrived) add(arrivals.push(now));
    if (hasArrived || timer.delayMs === 0) queue.flush(now);
    for (const context of requested.splice(0)) inFlight.push({ context, dueMs: now + load.roundTripMs });
    for (const { calls } of released.splice(0)) waitMsMax = Math.max(waitMsMax, now - arrivals[calls[0]! - 1]!);
    inFlightMax = Math.max(inFlightMax, inFlight.length);
  }
  return { waitMsMax, inFlightMax };
}

test("between distant members, a read waits for one round trip and at most 5 ms", () => {
  const { waitMsMax } = runReads({ roundTripMs: 60, perSecond: 200 });
  assert.ok(waitMsMax >= 60 && waitMsMax <= 65, `${waitMsMax} ms`);
});

test("on a fast network, one request is in flight at any load", () => {
  assert.equal(runReads({ roundTripMs: 2, perSecond: 8000 }).inFlightMax, 1);
});
