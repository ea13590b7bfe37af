/** LeaseTimeToLive with very many keys, in slices. LeaseLeases: order, one state for the calls of a wake-up, slices, bounds. */
import assert from "node:assert/strict";
import { setImmediate as turn } from "node:timers/promises";
import { test } from "node:test";
import { copyOf } from "../../platform/base/index.js";
import { CallKind, ReplyKind } from "../../platform/native/index.js";
import {
  decodeLeaseLeasesResponse,
  decodeLeaseTimeToLiveResponse,
  encodeInternalRaftRequest,
  type InternalRaftRequestInit,
} from "../../proto/index.js";
import { JudgedCallWriter, JudgedOp } from "./judged-calls.js";
import { callRecord, Rig, type Reply } from "../rig.test-support.js";

/** IDs count down as ends go up. */
function stateOf(count: number): Uint8Array {
  const bytes = Buffer.alloc(16 * count);
  for (let i = 0; i < count; i++) {
    const n = (i * 7919) % count;
    bytes.writeBigUInt64LE(BigInt(count - n) << 20n, 8 * i);
    bytes.writeDoubleLE(n / 3, 8 * count + 8 * i);
  }
  return bytes;
}

async function answers(rig: Rig): Promise<Reply[]> {
  while (rig.calls.pendingCalls > 0) await turn();
  assert.deepEqual(rig.failures, []);
  return rig.takeReplies();
}

function accept(rig: Rig, calls: JudgedCallWriter): void {
  rig.calls.beginTurn();
  rig.accept(copyOf(calls.bytes, 0, calls.length));
  calls.clear();
}

test("lists all IDs by expiry, in slices, sharing one clock copy among the calls of a wake-up", async () => {
  const rig = await Rig.open();
  const calls = new JudgedCallWriter();
  const count = 100_000;
  calls.appendCall(1, JudgedOp.Leases, 1, 0, 0, 9, stateOf(count));
  calls.appendCall(2, JudgedOp.Leases, 0, 0, 0, 9);
  accept(rig, calls);
  assert.equal(rig.calls.pendingCalls, 2);
  const answered = whole(await answers(rig));
  assert.deepEqual([...answered.keys()], [1, 2]);
  const [first, second] = [...answered.values()];
  assert.ok(first!.parts > 1 && first!.code === 0);
  const { leases, header } = decodeLeaseLeasesResponse(first!.message);
  assert.equal(header?.revision, rig.store.currentRevision);
  assert.deepEqual(
    leases.map(({ ID }) => Number(ID >> 20n)),
    Array.from({ length: count }, (_, i) => count - i),
  );
  assert.ok(Buffer.from(first!.message).equals(second!.message));
  // 16 passes of the sort, and the encoding.
  assert.ok(rig.pauses >= (16 * count) / 10_000 + count / 10_000, `${rig.pauses} pauses`);
});

test("returns an empty list if there are no leases", async () => {
  const rig = await Rig.open();
  const calls = new JudgedCallWriter();
  calls.appendCall(1, JudgedOp.Leases, 1, 0, 0, 1, stateOf(0));
  accept(rig, calls);
  const [reply] = await answers(rig);
  assert.deepEqual(decodeLeaseLeasesResponse(reply!.message).leases, []);
});

test("a newer clock copy replaces the waiting one, and a call for an unknown copy is rejected", async () => {
  const rig = await Rig.open();
  const calls = new JudgedCallWriter();
  for (let n = 1; n <= 3; n++) calls.appendCall(n, JudgedOp.Leases, 1, 0, 0, n, stateOf(n));
  calls.appendCall(4, JudgedOp.Leases, 0, 0, 0, 2);
  accept(rig, calls);
  const replies = await answers(rig);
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

/** The answers of `replies`, those in parts put together. */
function whole(replies: readonly Reply[]): Map<number, { message: Uint8Array; parts: number; code: number }> {
  const answers = new Map<number, { message: Uint8Array; parts: number; code: number }>();
  for (const { callId, kind, code, message } of replies) {
    const answer = answers.get(callId) ?? { message: new Uint8Array(0), parts: 0, code: -1 };
    answers.set(callId, answer);
    if (kind === ReplyKind.End) answer.code = code;
    else {
      answer.message = Buffer.concat([answer.message, message]);
      answer.parts++;
    }
  }
  return answers;
}

/** Applies a request that nobody waits for; what others are answered meanwhile is added to `replies`. */
function follow(rig: Rig, request: InternalRaftRequestInit, replies: Reply[]): void {
  replies.push(...rig.applyEntries([encodeInternalRaftRequest({ ...request, header: { ID: 77n } })], [0]));
}

test("lists the keys of a large lease in slices while keys are attached and detached", async () => {
  const rig = await Rig.open({ leaseIds: [5n] });
  const count = 20_000;
  const key = (i: number): Buffer => Buffer.from(`key ${i}`);
  for (let i = 0; i < count; i++) rig.follow({ put: { key: key(i), lease: 5n } });
  const calls = new JudgedCallWriter();
  for (const callId of [1, 2, 3]) calls.appendCall(callId, JudgedOp.TimeToLive, 1, 5, 0, 7000);
  accept(rig, calls);
  assert.equal(rig.calls.pendingCalls, 3);
  rig.accept(callRecord(2, 0, new Uint8Array(0), CallKind.Cancel));
  const { pauses } = rig;
  while (rig.pauses < pauses + 3) await turn();
  // The one attached first is listed last.
  const replies: Reply[] = [];
  for (let i = 0; i < 100; i++) follow(rig, { put: { key: key(i) } }, replies);
  follow(rig, { put: { key: key(count), lease: 5n } }, replies);
  const answered = whole([...replies, ...(await answers(rig))]);
  assert.deepEqual([...answered.keys()], [1, 3]);
  const listed = [1, 3].map((callId) => {
    const { message, code, parts } = answered.get(callId)!;
    const { keys, TTL, grantedTTL, ID } = decodeLeaseTimeToLiveResponse(message);
    assert.deepEqual([code, TTL, grantedTTL, ID], [0, 7, 60, 5n]);
    assert.ok(parts > count / 2000, `${parts} parts`);
    return keys.map(String);
  });
  const stay = Array.from({ length: count - 100 }, (_, i) => String(key(i + 100)));
  assert.deepEqual(listed[0]!.toSorted(), stay.toSorted());
  assert.deepEqual(listed[1]!.toSorted(), [...stay, String(key(count))].toSorted());
});

test("posts a lease's keys to the main thread in parts, and no keys for an unknown lease", async () => {
  const rig = await Rig.open({ leaseIds: [5n] });
  const count = 5000;
  for (let i = 0; i < count; i++) rig.follow({ put: { key: Buffer.from(`key ${i}`), lease: 5n } });
  rig.events.length = 0;
  const calls = new JudgedCallWriter();
  for (const [token, id] of [
    [8, 5],
    [9, 6],
  ] as const)
    calls.appendCall(0, JudgedOp.Keys, 0, id, 0, token);
  accept(rig, calls);
  assert.deepEqual(await answers(rig), []);
  const told = rig.events.flatMap((event) => (event.type === "leaseKeys" ? event : []));
  const parts = told.map(({ token, keys, isLast }) => [token, keys.length, isLast]);
  assert.deepEqual(parts, [
    [8, 2000, false],
    [8, 2000, false],
    [8, 1000, true],
    [9, 0, true],
  ]);
  assert.equal(new Set(told.flatMap(({ keys }) => keys.map(String))).size, count);
});

test("a listing continues on the previous keys when the lease table is replaced", async () => {
  const rig = await Rig.open({ leaseIds: [5n] });
  const other = await Rig.open({ leaseIds: [5n, 6n] });
  const count = 10_000;
  for (let i = 0; i < count; i++) rig.follow({ put: { key: Buffer.from(`key ${i}`), lease: 5n } });
  other.follow({ put: { key: Buffer.from("other"), lease: 6n } });
  const calls = new JudgedCallWriter();
  calls.appendCall(1, JudgedOp.TimeToLive, 1, 5, 0, 7000);
  accept(rig, calls);
  while (rig.pauses < 2) await turn();
  rig.leases.adopt(other.leases);
  const { message, code } = whole(await answers(rig)).get(1)!;
  const { keys } = decodeLeaseTimeToLiveResponse(message);
  assert.equal(code, 0);
  assert.deepEqual(keys.map(String).toSorted(), Array.from({ length: count }, (_, i) => `key ${i}`).toSorted());
});

test("a listing ends early when its lease is revoked", async () => {
  const rig = await Rig.open({ leaseIds: [5n] });
  for (let i = 0; i < 10_000; i++) rig.follow({ put: { key: Buffer.from(`key ${i}`), lease: 5n } });
  const calls = new JudgedCallWriter();
  calls.appendCall(1, JudgedOp.TimeToLive, 1, 5, 0, 7000);
  calls.appendCall(2, JudgedOp.TimeToLive, 1, 5, 0, 7000);
  accept(rig, calls);
  while (rig.pauses < 3) await turn();
  const replies: Reply[] = [];
  follow(rig, { leaseRevoke: { ID: 5n } }, replies);
  follow(rig, { leaseGrant: { ID: 6n, TTL: 60 } }, replies);
  follow(rig, { put: { key: Buffer.from("other"), lease: 6n } }, replies);
  const answered = whole([...replies, ...(await answers(rig))]);
  const [first, second] = [1, 2].map((callId) => decodeLeaseTimeToLiveResponse(answered.get(callId)!.message).keys);
  assert.ok(first!.length > 0 && first!.length < 10_000 && !first!.map(String).includes("other"));
  assert.deepEqual(second, []);
});
