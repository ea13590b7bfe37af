/** Tests grpc.health.v1 during defragmentation, with and without the StopGRPCServiceOnDefrag feature gate. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { decodeHealthCheckResponse, encodeHealthCheckRequest } from "../../proto/index.js";
import { Defragmentations, systemClock, type Replies } from "../../server/index.js";
import { HealthService } from "./health.js";

const [serving, notServing, unknown] = [1, 2, 3];

class Harness {
  /** Streams whose client consumes messages immediately. The others are blocked until `writable` is called. */
  readonly fastReaders = new Set<number>();
  /** The statuses sent to each call. */
  readonly sent = new Map<number, number[]>();
  readonly service: HealthService;
  readonly #defragmentations: Defragmentations;

  constructor(stopsOnDefragment: boolean, { isDefragmenting = false } = {}) {
    const recordStatus = (callId: number, message: Uint8Array): void => {
      // Ignore the response to the Defragment call itself.
      if (callId === 0) return;
      const list = this.sent.get(callId) ?? [];
      list.push(decodeHealthCheckResponse(message).status);
      this.sent.set(callId, list);
    };
    const message = (callId: number, bytes: Uint8Array, wantsWritable = false): void => {
      recordStatus(callId, bytes);
      if (wantsWritable && this.fastReaders.has(callId)) queueMicrotask(() => this.service.writable(callId));
    };
    // The fake has only the methods that the service uses.
    const replies = { respond: recordStatus, message, flush: () => {} } as unknown as Replies;
    this.#defragmentations = new Defragmentations(replies);
    if (isDefragmenting) this.defragmenting(true);
    this.service = new HealthService(
      { clock: systemClock, replies, defragmentations: this.#defragmentations },
      { stopsOnDefragment, logger: silentLogger },
    );
  }

  defragmenting(isActive: boolean): void {
    const callId = 0;
    this.#defragmentations.onEvent(
      isActive ? { type: "defragmenting" } : { type: "defragmented", callId, failure: null },
    );
  }
  call(method: "check" | "watch", callId: number, service = ""): void {
    const message = encodeHealthCheckRequest({ service });
    this.service[method](callId, message, 0, message.length);
  }
}

/** Waits for one iteration of the event loop. */
const nextIteration = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("with the feature gate, reports NOT_SERVING during defragmentation and notifies streams", async () => {
  const harness = new Harness(true);
  for (let callId = 1; callId < 10; callId++) harness.fastReaders.add(callId);
  harness.call("watch", 1);
  harness.call("watch", 2, "none");
  harness.call("watch", 3);
  await nextIteration();
  harness.service.cancel(3);
  harness.defragmenting(true);
  harness.call("check", 4);
  harness.call("watch", 5);
  await nextIteration();
  harness.defragmenting(false);
  harness.call("check", 6);
  await nextIteration();
  assert.deepEqual(Object.fromEntries(harness.sent), {
    1: [serving, notServing, serving],
    2: [unknown],
    3: [serving],
    4: [notServing],
    5: [notServing, serving],
    6: [serving],
  });
});

test("reports a defragmentation that began before the service started", () => {
  const harness = new Harness(true, { isDefragmenting: true });
  harness.call("check", 1);
  harness.defragmenting(false);
  harness.call("check", 2);
  assert.deepEqual(Object.fromEntries(harness.sent), { 1: [notServing], 2: [serving] });
});

test("buffers one message for a client that does not read, then sends the current status", () => {
  const harness = new Harness(true);
  harness.call("watch", 1);
  for (let n = 0; n < 100; n++) harness.defragmenting(n % 2 === 0);
  assert.deepEqual(harness.sent.get(1), [serving]);
  harness.service.writable(1);
  assert.deepEqual(harness.sent.get(1), [serving], "the status is the one it last received");
  harness.defragmenting(true);
  harness.defragmenting(false);
  assert.deepEqual(harness.sent.get(1), [serving, notServing]);
  harness.service.writable(1);
  assert.deepEqual(harness.sent.get(1), [serving, notServing, serving]);
  harness.service.writable(2);
});

test("notifies many streams in batches, and sends the latest status if it changes again", async () => {
  const harness = new Harness(true);
  const streams = 2500;
  for (let callId = 1; callId <= streams; callId++) {
    harness.call("watch", callId);
    harness.service.writable(callId);
  }
  const countReceiving = (...statuses: number[]): number =>
    [...harness.sent.values()].filter((sent) => sent.join() === statuses.join()).length;
  harness.defragmenting(true);
  assert.deepEqual([countReceiving(serving, notServing), countReceiving(serving)], [1000, 1500]);
  await nextIteration();
  assert.deepEqual([countReceiving(serving, notServing), countReceiving(serving)], [2000, 500]);
  harness.service.cancel(2400);
  harness.defragmenting(false);
  for (let iteration = 0; iteration < 5; iteration++) await nextIteration();
  for (let callId = 1; callId <= 2000; callId++) harness.service.writable(callId);
  assert.deepEqual([countReceiving(serving, notServing, serving), countReceiving(serving)], [2000, 500]);
});

test("without the feature gate, defragmentation does not change the status", async () => {
  const harness = new Harness(false);
  harness.fastReaders.add(1);
  harness.call("watch", 1);
  await nextIteration();
  harness.defragmenting(true);
  harness.call("check", 2);
  harness.defragmenting(false);
  await nextIteration();
  assert.deepEqual(Object.fromEntries(harness.sent), { 1: [serving], 2: [serving] });
});
