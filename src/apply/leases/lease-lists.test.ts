/**
 * Tests sliced key listing for LeaseTimeToLive, and the order, shared clock copies, slices and limits of LeaseLeases.
 */
import assert from "node:assert/strict";
import { setImmediate as turn } from "node:timers/promises";
import { test } from "node:test";
import { copyOf } from "../../platform/base/index.js";
import { CallKind } from "../../platform/native/index.js";
import {
  decodeLeaseLeasesResponse,
  decodeLeaseTimeToLiveResponse,
  encodeInternalRaftRequest,
  type InternalRaftRequestInit,
} from "../../proto/index.js";
import { InternalCallWriter, InternalOp } from "./internal-calls.js";
import { callRecord, type Reply } from "../../platform/native/batches.test-support.js";
import { Harness } from "../harness.test-support.js";

/** Builds a copy of the lease clock in which higher IDs expire earlier. */
function clockCopyOf(count: number): Uint8Array {
  const bytes = Buffer.alloc(16 * count);
  for (let i = 0; i < count; i++) {
    const n = (i * 7919) % count;
    bytes.writeBigUInt64LE(BigInt(count - n) << 20n, 8 * i);
    bytes.writeDoubleLE(n / 3, 8 * count + 8 * i);
  }
  return bytes;
}

async function awaitReplies(harness: Harness): Promise<Reply[]> {
  while (harness.calls.pendingCalls > 0) await turn();
  assert.deepEqual(harness.failures, []);
  return harness.takeReplies();
}

function accept(harness: Harness, calls: InternalCallWriter): void {
  harness.calls.beginTurn();
  harness.accept(copyOf(calls.bytes, 0, calls.length));
  calls.clear();
}

test("lists all IDs by expiry, in slices, sharing one clock copy among the calls of a wake-up", async () => {
  const harness = await Harness.open();
  const calls = new InternalCallWriter();
  const count = 100_000;
  calls.appendCall(1, InternalOp.Leases, 1, 0, 0, 9, clockCopyOf(count));
  calls.appendCall(2, InternalOp.Leases, 0, 0, 0, 9);
  accept(harness, calls);
  assert.equal(harness.calls.pendingCalls, 2);
  const responses = byCall(await awaitReplies(harness));
  assert.deepEqual([...responses.keys()], [1, 2]);
  const [first, second] = [...responses.values()];
  assert.ok(harness.sentBatches > 2 && first!.code === 0);
  const { leases, header } = decodeLeaseLeasesResponse(first!.message);
  assert.equal(header?.revision, harness.store.currentRevision);
  assert.deepEqual(
    leases.map(({ ID }) => Number(ID >> 20n)),
    Array.from({ length: count }, (_, i) => count - i),
  );
  assert.ok(Buffer.from(first!.message).equals(second!.message));
  // The merge sort takes 16 passes, followed by the encoding.
  assert.ok(harness.pauses >= (16 * count) / 10_000 + count / 10_000, `${harness.pauses} pauses`);
});

test("returns an empty list if there are no leases", async () => {
  const harness = await Harness.open();
  const calls = new InternalCallWriter();
  calls.appendCall(1, InternalOp.Leases, 1, 0, 0, 1, clockCopyOf(0));
  accept(harness, calls);
  const [reply] = await awaitReplies(harness);
  assert.deepEqual(decodeLeaseLeasesResponse(reply!.message).leases, []);
});

test("a newer clock copy replaces the waiting one, and a call for an unknown copy is rejected", async () => {
  const harness = await Harness.open();
  const calls = new InternalCallWriter();
  for (let n = 1; n <= 3; n++) calls.appendCall(n, InternalOp.Leases, 1, 0, 0, n, clockCopyOf(n));
  calls.appendCall(4, InternalOp.Leases, 0, 0, 0, 2);
  accept(harness, calls);
  const replies = await awaitReplies(harness);
  assert.deepEqual(
    replies.map(({ callId, text }) => [callId, text]),
    [
      [4, "etcdserver: too many requests"],
      [1, ""],
      [2, ""],
      [3, ""],
    ],
  );
  for (const { message } of replies.slice(1)) assert.equal(decodeLeaseLeasesResponse(message).leases.length, 3);
});

const byCall = (replies: readonly Reply[]): Map<number, Reply> =>
  new Map(replies.map((reply) => [reply.callId, { ...reply, message: Buffer.from(reply.message) }]));

/**
 * Applies a request that no call waits for. Responses sent to other calls since the last check are added to `replies`.
 */
function applyAndCollect(harness: Harness, request: InternalRaftRequestInit, replies: Reply[]): void {
  replies.push(...harness.applyEntries([encodeInternalRaftRequest({ ...request, header: { ID: 77n } })], [0]));
}

test("lists the keys of a large lease in slices while keys are attached and detached", async () => {
  const harness = await Harness.open({ leaseIds: [5n] });
  const count = 20_000;
  const key = (i: number): Buffer => Buffer.from(`key ${i}`);
  for (let i = 0; i < count; i++) harness.applyAsFollower({ put: { key: key(i), lease: 5n } });
  const calls = new InternalCallWriter();
  for (const callId of [1, 2, 3]) calls.appendCall(callId, InternalOp.TimeToLive, 1, 5, 0, 7000);
  accept(harness, calls);
  assert.equal(harness.calls.pendingCalls, 3);
  harness.accept(callRecord(2, 0, new Uint8Array(0), CallKind.Cancel));
  const { pauses } = harness;
  while (harness.pauses < pauses + 3) await turn();
  // The key that was attached first is listed last.
  const replies: Reply[] = [];
  for (let i = 0; i < 100; i++) applyAndCollect(harness, { put: { key: key(i) } }, replies);
  applyAndCollect(harness, { put: { key: key(count), lease: 5n } }, replies);
  const responses = byCall([...replies, ...(await awaitReplies(harness))]);
  assert.deepEqual([...responses.keys()], [1, 3]);
  const listed = [1, 3].map((callId) => {
    const { message, code } = responses.get(callId)!;
    const { keys, TTL, grantedTTL, ID } = decodeLeaseTimeToLiveResponse(message);
    assert.deepEqual([code, TTL, grantedTTL, ID], [0, 7, 60, 5n]);
    assert.ok(harness.sentBatches > count / 2000, `${harness.sentBatches} parts`);
    return keys.map(String);
  });
  const remaining = Array.from({ length: count - 100 }, (_, i) => String(key(i + 100)));
  assert.deepEqual(listed[0]!.toSorted(), remaining.toSorted());
  assert.deepEqual(listed[1]!.toSorted(), [...remaining, String(key(count))].toSorted());
});

test("posts a lease's keys to the main thread in parts, and no keys for an unknown lease", async () => {
  const harness = await Harness.open({ leaseIds: [5n] });
  const count = 5000;
  for (let i = 0; i < count; i++) harness.applyAsFollower({ put: { key: Buffer.from(`key ${i}`), lease: 5n } });
  harness.events.length = 0;
  const calls = new InternalCallWriter();
  for (const [token, id] of [
    [8, 5],
    [9, 6],
  ] as const)
    calls.appendCall(0, InternalOp.Keys, 0, id, 0, token);
  accept(harness, calls);
  assert.deepEqual(await awaitReplies(harness), []);
  const posted = harness.events.flatMap((event) => (event.type === "leaseKeys" ? event : []));
  const parts = posted.map(({ token, keys, isLast }) => [token, keys.length, isLast]);
  assert.deepEqual(parts, [
    [8, 2000, false],
    [8, 2000, false],
    [8, 1000, true],
    [9, 0, true],
  ]);
  assert.equal(new Set(posted.flatMap(({ keys }) => keys.map(String))).size, count);
});

test("a listing continues on the previous keys when the lease table is replaced", async () => {
  const harness = await Harness.open({ leaseIds: [5n] });
  const other = await Harness.open({ leaseIds: [5n, 6n] });
  const count = 10_000;
  for (let i = 0; i < count; i++) harness.applyAsFollower({ put: { key: Buffer.from(`key ${i}`), lease: 5n } });
  other.applyAsFollower({ put: { key: Buffer.from("other"), lease: 6n } });
  const calls = new InternalCallWriter();
  calls.appendCall(1, InternalOp.TimeToLive, 1, 5, 0, 7000);
  accept(harness, calls);
  while (harness.pauses < 2) await turn();
  harness.leases.adopt(other.leases);
  const { message, code } = byCall(await awaitReplies(harness)).get(1)!;
  const { keys } = decodeLeaseTimeToLiveResponse(message);
  assert.equal(code, 0);
  assert.deepEqual(keys.map(String).toSorted(), Array.from({ length: count }, (_, i) => `key ${i}`).toSorted());
});

test("a listing ends early when its lease is revoked", async () => {
  const harness = await Harness.open({ leaseIds: [5n] });
  for (let i = 0; i < 10_000; i++) harness.applyAsFollower({ put: { key: Buffer.from(`key ${i}`), lease: 5n } });
  const calls = new InternalCallWriter();
  calls.appendCall(1, InternalOp.TimeToLive, 1, 5, 0, 7000);
  calls.appendCall(2, InternalOp.TimeToLive, 1, 5, 0, 7000);
  accept(harness, calls);
  while (harness.pauses < 3) await turn();
  const replies: Reply[] = [];
  applyAndCollect(harness, { leaseRevoke: { ID: 5n } }, replies);
  applyAndCollect(harness, { leaseGrant: { ID: 6n, TTL: 60 } }, replies);
  applyAndCollect(harness, { put: { key: Buffer.from("other"), lease: 6n } }, replies);
  const responses = byCall([...replies, ...(await awaitReplies(harness))]);
  const [first, second] = [1, 2].map((callId) => decodeLeaseTimeToLiveResponse(responses.get(callId)!.message).keys);
  assert.ok(first!.length > 0 && first!.length < 10_000 && !first!.map(String).includes("other"));
  assert.deepEqual(second, []);
});
