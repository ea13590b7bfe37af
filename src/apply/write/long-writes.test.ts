/** Tests transactions on many keys: slices, reads between slices, and responses that are too large or not awaited. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { CallKind } from "../../platform/native/index.js";
import {
  decodeDeleteRangeResponse,
  decodeRangeResponse,
  decodeTxnResponse,
  encodeInternalRaftRequest,
  type CompareInit,
  type DeleteRangeResponse,
  type PutResponse,
  type RangeRequestInit,
  type RangeResponse,
  type RequestOpInit,
  type TxnRequestInit,
} from "../../proto/index.js";
import { callRecord, type Reply } from "../../platform/native/batches.test-support.js";
import { Harness, type HarnessOptions } from "../harness.test-support.js";

const all = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
const keyCount = 1000;
/** Number of records that a time slice reads or deletes in these tests. It finds four times as many. */
const sliceKeys = 25;
const slice = { keys: sliceKeys, bytes: 1 << 20 };

async function filledHarness(options: HarnessOptions = {}): Promise<Harness> {
  const harness = await Harness.open({ writeSlice: slice, readSlice: slice, ...options });
  for (let i = 0; i < keyCount; i++) {
    harness.applyAsFollower({ put: { key: Buffer.from(`k${String(i).padStart(4, "0")}`), value: Buffer.from("old") } });
  }
  return harness;
}

function rangeOp(request: RangeRequestInit = all): RequestOpInit {
  return { request: { case: "requestRange", value: request } };
}

function putOp(key: string, value = "new"): RequestOpInit {
  return { request: { case: "requestPut", value: { key: Buffer.from(key), value: Buffer.from(value) } } };
}

function times<T>(count: number, make: () => T): T[] {
  return Array.from({ length: count }, make);
}

test("ranges of a write transaction are read in slices, and reads in between see the previous state", async () => {
  const harness = await filledHarness();
  const revision = harness.store.currentRevision;
  harness.betweenSlices = () => {
    assert.equal(harness.applier.isBusy, true);
    const read = harness.range({ key: Buffer.from("k0000") });
    assert.match(Buffer.from(read.message).toString("latin1"), /old/);
    assert.equal(harness.store.currentRevision, revision);
    const future = harness.range({ key: Buffer.from("k0000"), revision: revision + 1 });
    assert.equal(future.text, "etcdserver: mvcc: required revision is a future revision");
  };
  const nested: RequestOpInit = { request: { case: "requestTxn", value: { success: [rangeOp(), putOp("x")] } } };
  const reply = harness.request({ txn: { success: [putOp("k0000"), ...times(8, rangeOp), nested, rangeOp()] } });
  assert.ok(harness.turns >= (10 * keyCount) / (4 * sliceKeys), `${harness.turns} turns`);
  const response = decodeTxnResponse(reply.message);
  assert.equal(response.header?.revision, revision + 1);
  const first = response.responses[1]!.response!.value as RangeResponse;
  assert.equal(Buffer.from(first.kvs[0]!.value).toString(), "new", "the transaction sees its own writes");
  assert.equal((response.responses[10]!.response!.value as RangeResponse).kvs.length, keyCount + 1);
});

test("small operations share a slice, and many of them span several slices", async () => {
  const harness = await filledHarness();
  const few = { key: Buffer.from("k00"), rangeEnd: Buffer.from("k001") };
  harness.request({ txn: { success: [putOp("x"), rangeOp(few)] } });
  assert.equal(harness.turns, 0, "10 keys fit into one slice");
  harness.request({ txn: { success: [putOp("x"), ...times(20, () => rangeOp(few))] } });
  assert.ok(harness.turns >= (20 * 10) / (2 * sliceKeys) && harness.turns <= 25, `${harness.turns} turns`);
});

test("sorting counts against the slice budget, but counting keys hardly does", async () => {
  const harness = await filledHarness();
  harness.request({ txn: { success: [putOp("x"), rangeOp({ ...all, sortOrder: 2, sortTarget: 4 })] } });
  assert.ok(harness.turns >= (2 * keyCount) / sliceKeys - 1, `${harness.turns} turns`);
  harness.turns = 0;
  harness.request({ txn: { success: [putOp("x"), ...times(64, () => rangeOp({ ...all, countOnly: true }))] } });
  assert.ok(harness.turns <= 8, `${harness.turns} turns`);
});

test("compares and deletes of a transaction run in slices", async () => {
  const harness = await filledHarness();
  const compare: CompareInit = { ...all, target: 0, result: 0, targetUnion: { case: "version", value: 1 } };
  const remove: RequestOpInit = { request: { case: "requestDeleteRange", value: { ...all, prevKv: true } } };
  harness.betweenSlices = () => assert.equal(harness.range({ ...all, countOnly: true }).message.at(-2), 0xe8);
  const txn: TxnRequestInit = { compare: times(5, () => compare), success: [putOp("k0000")] };
  assert.equal(decodeTxnResponse(harness.request({ txn }).message).succeeded, true);
  assert.ok(harness.turns >= (5 * keyCount) / sliceKeys - 1, `${harness.turns} turns`);
  harness.turns = 0;
  const { responses } = decodeTxnResponse(harness.request({ txn: { success: [remove] } }).message);
  const removed = responses[0]!.response!.value as DeleteRangeResponse;
  assert.deepEqual([removed.deleted, removed.prevKvs.length], [keyCount, keyCount]);
  assert.ok(harness.turns > keyCount / sliceKeys, `${harness.turns} turns`);
});

test("stops finding once a response is over the limit, applies all writes, and says so", async () => {
  const harness = await filledHarness({ responseBytesMax: 10_000 });
  const { counts } = harness.applier;
  const before = counts.ranges;
  const nested: RequestOpInit = { request: { case: "requestTxn", value: { success: [rangeOp(), putOp("x")] } } };
  const reply = harness.request({
    txn: { success: [putOp("w"), nested, ...times(50, rangeOp), putOp("y"), rangeOp()] },
  });
  assert.equal(reply.code, 8);
  assert.match(
    reply.text,
    /^etcdserver: the write was applied at revision 1002, but its response was not sent: grpc: /,
  );
  assert.equal(counts.ranges - before, 1, "the first range exceeds the limit");
  assert.equal(harness.store.liveKeys, keyCount + 3);
  const unchanged = harness.request({ txn: { success: [rangeOp(), deleteOp(between("a", "b"))] } });
  assert.match(unchanged.text, /^grpc: trying to send message larger than max/);
  const next = harness.request({ txn: { success: [putOp("z"), rangeOp({ key: Buffer.from("x") })] } });
  assert.equal(next.text, "", "the next request succeeds");
});

test("ranges are checked but not read when no call waits", async () => {
  const [proposer, follower] = [await filledHarness(), await filledHarness()];
  const txn: TxnRequestInit = { success: [...times(20, rangeOp), putOp("x")] };
  proposer.request({ txn });
  follower.applyAsFollower({ txn });
  assert.ok(proposer.turns > 100);
  assert.deepEqual([follower.turns, follower.applier.counts.ranges], [1, 0]);
  const future: TxnRequestInit = { success: [putOp("never"), rangeOp({ ...all, revision: 5000 })] };
  assert.equal(proposer.request({ txn: future }).text, "etcdserver: mvcc: required revision is a future revision");
  follower.applyAsFollower({ txn: future });
  assert.equal(follower.store.currentRevision, proposer.store.currentRevision);
  assert.equal((await follower.store.hashKv(0)).hash, (await proposer.store.hashKv(0)).hash);
});

test("when the client cancels, the remaining writes are applied and the reads are skipped", async () => {
  for (const cancelAt of [0, 3, 42]) {
    const harness = await filledHarness();
    const compare: CompareInit = { ...all, target: 0, result: 0, targetUnion: { case: "version", value: 1 } };
    const remove: RequestOpInit = {
      request: { case: "requestDeleteRange", value: { key: Buffer.from("k00"), rangeEnd: Buffer.from("k05") } },
    };
    const txn: TxnRequestInit = { compare: [compare], success: [putOp("x"), ...times(50, rangeOp), remove] };
    harness.betweenSlices = () => {
      harness.applier.cancel(8);
      if (harness.turns === cancelAt) harness.applier.cancel(9);
    };
    const entry = encodeInternalRaftRequest({ txn, header: { ID: 77n } });
    assert.deepEqual(harness.applyEntries([entry], [9]), []);
    assert.ok(harness.turns <= (keyCount + 500 + 200) / sliceKeys, `${harness.turns} turns`);
    assert.equal(harness.store.liveKeys, keyCount + 1 - 500);
    assert.equal(harness.request({ put: { key: Buffer.from("after") } }).text, "");
    assert.equal(harness.request({ txn: { success: [putOp("z")] } }).text, "");
  }
});

/** Applies a transaction for call `callId` without waiting for its response. */
function applyTxn(harness: Harness, success: RequestOpInit[], callId = 900): Reply[] {
  harness.finishesLateResponses = false;
  return harness.applyEntries([encodeInternalRaftRequest({ txn: { success }, header: { ID: 77n } })], [callId]);
}

const allK = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
const deleteOp = (value: typeof all): RequestOpInit => ({ request: { case: "requestDeleteRange", value } });
const txnOp = (...success: RequestOpInit[]): RequestOpInit => ({ request: { case: "requestTxn", value: { success } } });
const between = (key: string, end: string): typeof all => ({ key: Buffer.from(key), rangeEnd: Buffer.from(end) });

for (const [name, isLate, ops] of [
  ["after the last write", true, [putOp("k0001"), rangeOp(allK)]],
  ["before the first write", true, [rangeOp(allK), putOp("k0999")]],
  ["before writes to other keys", true, [putOp("k0001"), rangeOp(allK), putOp("l"), deleteOp(between("a", "k"))]],
  ["at an old revision", true, [putOp("x"), rangeOp({ ...allK, revision: 900 }), putOp("k0500")]],
  ["in nested transactions", true, [txnOp(putOp("x"), txnOp(rangeOp()), rangeOp({ ...all, sortOrder: 2 })), rangeOp()]],
  ["before a put of its first key", false, [putOp("x"), rangeOp(allK), txnOp(putOp("k"))]],
  ["before a delete of its keys", false, [putOp("a"), rangeOp(allK), deleteOp(between("k0999", "\0"))]],
] as const) {
  test(`a long range ${name} is read ${isLate ? "after" : "within"} its entry, and sent in parts`, async () => {
    const unsliced = await filledHarness({ writeSlice: { keys: 1e9, bytes: 1e9 } });
    const harness = await filledHarness();
    assert.deepEqual(applyTxn(harness, [...ops]), []);
    assert.equal(harness.turns <= 1, isLate, `${harness.turns} turns`);
    assert.equal(harness.request({ put: { key: Buffer.from("k0800") } }).text, "", "later entries do not wait");
    harness.finishLateResponses();
    assert.deepEqual(harness.takeReplies(), applyTxn(unsliced, [...ops]));
    assert.ok(harness.sentBatchBytesMax < 4200, `${harness.sentBatchBytesMax} bytes`);
  });
}

test("a compaction removes nothing that the response to an earlier transaction needs", async () => {
  const harness = await filledHarness();
  applyTxn(harness, [rangeOp(), putOp("k0999")]);
  harness.applyAsFollower({ compaction: { revision: harness.store.currentRevision } });
  for (let i = 0; i < 100; i++) await turn();
  const [reply] = harness.finishReads();
  const { kvs } = decodeTxnResponse(reply!.message).responses[0]!.response!.value as RangeResponse;
  assert.equal(Buffer.from(kvs[999]!.value).toString(), "old");
  while (harness.store.pendingCompactions.length > 0) await turn();
});

test("a transaction waits for room for its response, which a canceled one frees", async () => {
  const harness = await filledHarness({ lateBytesMax: 1 });
  const success = [putOp("x"), rangeOp()];
  const responded = [1, 2].map((callId) => applyTxn(harness, success, callId).map((reply) => reply.callId));
  assert.deepEqual(responded, [[], [1]]);
  harness.accept(callRecord(2, 0, new Uint8Array(0), CallKind.Cancel));
  harness.turns = 0;
  assert.deepEqual([applyTxn(harness, success, 3), harness.turns <= 1], [[], true]);
  assert.deepEqual(
    harness.finishReads().map((reply) => reply.callId),
    [3],
  );
});

test("entries never wait until clients have read: a response without room is given up", async () => {
  const harness = await filledHarness({ lateBytesMax: 1, pendingReplyBytes: () => 1 << 30 });
  assert.deepEqual(applyTxn(harness, [putOp("x"), rangeOp()], 1), []);
  const [reply] = applyTxn(harness, [putOp("y"), rangeOp()], 2);
  assert.match(reply!.text, /^etcdserver: the write was applied .*: clients have not read their earlier responses$/);
});

test("the previous values of a transaction's puts are not held in its outline", async () => {
  const harness = await harnessWithLargeValues({ writeSlice: { keys: 512, bytes: 25_000 } });
  const puts = Array.from({ length: 100 }, (_, i): RequestOpInit => {
    return { request: { case: "requestPut", value: { key: Buffer.from(`k${100 + i}`), prevKv: true } } };
  });
  const { responses } = decodeTxnResponse(harness.request({ txn: { success: puts } }).message);
  assert.ok(responses.every(({ response }) => largeValue.equals((response!.value as PutResponse).prevKv!.value)));
  assert.ok(responses.length === 100 && harness.sentBatchBytesMax < 25_000, `${harness.sentBatchBytesMax} bytes`);
});

test("the size limit covers all ranges that are read after the entry", async () => {
  const harness = await filledHarness({ responseBytesMax: 50_000 });
  assert.equal(harness.request({ txn: { success: [putOp("x"), ...times(2, rangeOp)] } }).code, 0);
  assert.equal(harness.request({ txn: { success: [putOp("y"), ...times(3, rangeOp)] } }).code, 8);
  assert.equal(harness.store.liveKeys, keyCount + 2);
});

test("a short range does not wait for a long one", async () => {
  const harness = await filledHarness();
  applyTxn(harness, [putOp("x"), ...times(20, rangeOp)]);
  for (let callId = 1; callId <= 10; callId++) {
    applyTxn(harness, [putOp("x"), rangeOp(between("k0000", "k0150"))], callId);
    times(12, () => harness.longReads.work());
    assert.deepEqual(
      harness.takeReplies().map((reply) => reply.callId),
      [callId],
    );
  }
});

const deleteRange = { ...allK, prevKv: true };
const largeValue = Buffer.alloc(10_000, "v");

async function harnessWithLargeValues(options: HarnessOptions = {}): Promise<Harness> {
  const harness = await Harness.open({ writeSlice: slice, readSlice: slice, ...options });
  for (let i = 100; i < 400; i++) harness.applyAsFollower({ put: { key: Buffer.from(`k${i}`), value: largeValue } });
  return harness;
}

for (const [name, request, decode] of [
  ["a delete", { deleteRange }, decodeDeleteRangeResponse],
  [
    "a delete in a transaction",
    { txn: { success: [deleteOp(deleteRange), deleteOp(deleteRange), rangeOp()] } },
    (bytes: Uint8Array) => decodeTxnResponse(bytes).responses[0]!.response!.value as DeleteRangeResponse,
  ],
] as const) {
  test(`many previous values of ${name} are read in slices, and sent in parts`, async () => {
    const harness = await harnessWithLargeValues();
    const { kvs } = decodeRangeResponse(harness.range(allK).message);
    harness.sentBatchBytesMax = 0;
    const { deleted, prevKvs } = decode(harness.request(request).message);
    assert.deepEqual([deleted, prevKvs], [300, kvs]);
    assert.ok(harness.sentBatchBytesMax < 1_100_000, `${harness.sentBatchBytesMax} bytes`);
  });

  test(`the previous values of ${name} are dropped if they are too large, or the client cancels`, async () => {
    const limited = await harnessWithLargeValues({ responseBytesMax: 2_000_000 });
    assert.match(
      limited.request(request).text,
      /^etcdserver: the write was applied at revision 302, but its response was not sent: .* larger than max/,
    );
    const canceled = await harnessWithLargeValues();
    canceled.betweenSlices = () => canceled.applier.cancel(canceled.turns === 8 ? 9 : 8);
    assert.deepEqual(canceled.applyEntries([encodeInternalRaftRequest({ ...request, header: { ID: 77n } })], [9]), []);
    for (const harness of [limited, canceled]) assert.deepEqual(decode(harness.request(request).message).prevKvs, []);
  });
}
