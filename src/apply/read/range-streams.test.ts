/** Tests RangeStream: limits, interruptions in the middle of a message, and equivalence with Range for each option. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CallKind } from "../../platform/native/index.js";
import {
  decodeRangeResponse,
  decodeRangeStreamResponse,
  encodeRangeRequest,
  type RangeRequestInit,
} from "../../proto/index.js";
import { callRecord, type Reply } from "../../platform/native/batches.test-support.js";
import { methods, Harness, type HarnessOptions } from "../harness.test-support.js";

const all = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
const rangeStream = methods.indexOf("rangeStream");
const tooMany = "etcdserver: too many requests";

async function filled(keys: number, options: HarnessOptions = {}): Promise<Harness> {
  const harness = await Harness.open(options);
  for (let i = 0; i < keys; i++)
    harness.applyAsFollower({ put: { key: Buffer.from(`k${String(i).padStart(6, "0")}`) } });
  return harness;
}

function openStream(harness: Harness, callId: number, request: RangeRequestInit): void {
  harness.accept(callRecord(callId, rangeStream, encodeRangeRequest(request)));
}
function sendControl(harness: Harness, callId: number, kind: CallKind): void {
  harness.accept(callRecord(callId, 0, new Uint8Array(0), kind));
}
const textOf = (replies: readonly Reply[], callId: number): string | undefined =>
  replies.find((reply) => reply.callId === callId)?.text;

/** Reads a whole stream as a client that never blocks, and merges its messages. */
function readAll(harness: Harness, request: RangeRequestInit): ReturnType<typeof decodeRangeResponse> {
  openStream(harness, 1, request);
  const parts = [];
  for (let replies = harness.finishReads(); ; replies = harness.finishReads()) {
    const [message, end] = replies;
    parts.push(decodeRangeStreamResponse(message!.message).rangeResponse!);
    if (end !== undefined) return { ...parts.at(-1)!, kvs: parts.flatMap(({ kvs }) => kvs) };
    sendControl(harness, 1, CallKind.Writable);
  }
}

test("returns the same result as Range for each option", async () => {
  const harness = await filled(100);
  harness.applyAsFollower({ put: { key: Buffer.from("k000050"), value: Buffer.from("later") } });
  const one = { key: Buffer.from("k000007") };
  const requests: RangeRequestInit[] = [
    all,
    one,
    { key: Buffer.from("none") },
    { ...all, keysOnly: true },
    { ...all, countOnly: true },
    { ...one, countOnly: true },
    { ...all, limit: 35 },
    { ...all, limit: 5, keysOnly: true },
    { ...all, limit: 35, revision: 60 },
    { ...all, revision: 60, countOnly: true },
    { ...all, limit: 1000 },
  ];
  for (const request of requests) {
    const expected = decodeRangeResponse(harness.range(request).message);
    assert.deepEqual(readAll(harness, request), expected, JSON.stringify(request));
  }
});

test("a long message is read in slices, with puts in between", async () => {
  const keys = 3000;
  const harness = await filled(keys);
  openStream(harness, 1, { ...all, limit: -1 });
  let turns = 0;
  for (; harness.calls.hasWork; turns++) {
    harness.applyAsFollower({ put: { key: Buffer.from("between") } });
    harness.calls.beginTurn();
    harness.calls.work();
  }
  assert.ok(turns >= keys / 1024, `${turns} turns`);
  const [message] = harness.takeReplies().filter(({ callId }) => callId === 1);
  assert.ok(decodeRangeStreamResponse(message!.message).rangeResponse!.kvs.length >= keys);
});

test("the revision of an in-progress long delete is still a future revision", async () => {
  const harness = await filled(3000);
  const { currentRevision } = harness.store;
  let replies: Reply[] = [];
  harness.betweenSlices = () => {
    if (replies.length > 0) return;
    openStream(harness, 1, { ...all, revision: currentRevision + 1 });
    replies = harness.finishReads();
  };
  harness.applyAsFollower({ deleteRange: all });
  assert.equal(textOf(replies, 1), "etcdserver: mvcc: required revision is a future revision");
  assert.equal(harness.store.currentRevision, currentRevision + 1);
});

test("a compaction lets the message in progress finish, and fails the next one", async () => {
  const harness = await filled(3000, { readSlice: { keys: 1, bytes: 1 } });
  openStream(harness, 1, { ...all, revision: 2000 });
  harness.calls.work();
  assert.deepEqual(harness.takeReplies(), []);
  harness.applyAsFollower({ compaction: { revision: 2500 } });
  assert.equal(decodeRangeStreamResponse(harness.finishReads()[0]!.message).rangeResponse!.kvs.length, 10);
  sendControl(harness, 1, CallKind.Writable);
  const replies = harness.finishReads();
  assert.deepEqual([replies.length, textOf(replies, 1)], [1, "etcdserver: mvcc: required revision has been compacted"]);
});

test("enabling auth between two messages fails a stream without credentials", async () => {
  const harness = await filled(100);
  const { auth } = harness;
  harness.accept(callRecord(1, rangeStream, encodeRangeRequest(all)));
  assert.equal(harness.finishReads().length, 1);
  auth.addUser({ name: "root", password: "", hashedPassword: "", options: undefined });
  auth.grantRole({ user: "root", role: "root" });
  assert.equal(auth.enable(), null);
  sendControl(harness, 1, CallKind.Writable);
  assert.equal(textOf(harness.finishReads(), 1), "etcdserver: revision of auth store is old");
});

test("a permission change between two messages fails the stream", async () => {
  const harness = await filled(100);
  const { auth, authorizer } = harness;
  auth.addUser({ name: "root", password: "", hashedPassword: "", options: undefined });
  auth.grantRole({ user: "root", role: "root" });
  assert.equal(auth.enable(), null);
  authorizer.addCaller(2, "root", 0);
  const record = callRecord(1, rangeStream, encodeRangeRequest(all));
  new DataView(record.buffer).setUint32(28, 2, true);
  harness.accept(record);
  const [first, ...others] = harness.finishReads();
  assert.equal(decodeRangeStreamResponse(first!.message).rangeResponse?.kvs.length, 10);
  assert.deepEqual(others, []);
  auth.addRole("other");
  sendControl(harness, 1, CallKind.Writable);
  assert.equal(textOf(harness.finishReads(), 1), "etcdserver: revision of auth store is old");
  assert.equal(harness.calls.pendingCalls, 0);
});

test("a stream canceled mid-message sends nothing and does not affect the next stream", async () => {
  const harness = await filled(3000);
  openStream(harness, 1, { ...all, limit: -1 });
  harness.calls.beginTurn();
  harness.calls.work();
  sendControl(harness, 1, CallKind.Cancel);
  openStream(harness, 2, { ...all, limit: 5 });
  const replies = harness.finishReads();
  assert.ok(replies.every(({ callId }) => callId === 2));
  assert.equal(decodeRangeStreamResponse(replies[0]!.message).rangeResponse!.kvs.length, 5);
});

test("rejects streams beyond 10,000 or 64 MiB of requests, until one is canceled", async () => {
  const harness = await filled(20);
  const streamsMax = 10_000;
  for (let callId = 1; callId <= streamsMax; callId++) {
    openStream(harness, callId, all);
    if (callId % 100 === 0) harness.finishReads();
  }
  openStream(harness, streamsMax + 1, all);
  assert.equal(textOf(harness.finishReads(), streamsMax + 1), tooMany);
  sendControl(harness, 1, CallKind.Cancel);
  openStream(harness, 1, all);
  assert.equal(textOf(harness.finishReads(), 1), "");

  const large = await filled(20);
  const longKey = { key: Buffer.alloc(7 << 20, 1), rangeEnd: Buffer.from([0]) };
  for (let callId = 1; callId <= 11; callId++) {
    openStream(large, callId, longKey);
    const text = textOf(large.finishReads(), callId);
    assert.equal(text, callId <= 10 ? "" : tooMany, `stream ${callId}`);
  }
  for (const callId of [1, 2]) sendControl(large, callId, CallKind.Cancel);
  openStream(large, 12, longKey);
  assert.equal(textOf(large.finishReads(), 12), "");
});

test("a finished stream releases its share of the request byte limit", async () => {
  const harness = await filled(3);
  for (let round = 0; round < 12; round++) {
    const key = Buffer.alloc(7 << 20, 0);
    openStream(harness, 1, { key, rangeEnd: Buffer.from([0]) });
    assert.equal(textOf(harness.finishReads().slice(-1), 1), "", `round ${round}`);
  }
  assert.equal(harness.calls.pendingCalls, 0);
});
