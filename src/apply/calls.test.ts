/** Tests read scheduling: waiting for an index, slices, turns, queue limits, and the non-KV calls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CallKind } from "../platform/native/index.js";
import {
  decodeHashKVResponse,
  decodeMemberListResponse,
  decodeRangeResponse,
  decodeStatusResponse,
  decodeTxnResponse,
  decodeWatchResponse,
  encodeHashKVRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  encodeWatchRequest,
  SortOrder,
  SortTarget,
  type RangeRequestInit,
  type RangeResponse,
} from "../proto/index.js";
import { ErrDiverged } from "../proto/errors/index.js";
import { MemoryBackend } from "../storage/backend/index.js";
import { InternalCallWriter, InternalOp } from "./leases/internal-calls.js";
import { callRecord, type Reply } from "../platform/native/batches.test-support.js";
import {
  clusterId,
  concat,
  memberId,
  methods,
  Harness,
  raftTerm,
  type HarnessOptions,
} from "./harness.test-support.js";

const all = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
const rangeMethod = methods.indexOf("range");
const rangeStreamMethod = methods.indexOf("rangeStream");
const txnMethod = methods.indexOf("txn");
const keyCount = 3000;

/** Puts the keys in ascending order, with values that sort in the opposite order. */
async function filledHarness(valueBytes = 20, keys = keyCount, options: HarnessOptions = {}): Promise<Harness> {
  const harness = await Harness.open(options);
  for (let i = 0; i < keys; i++) {
    const value = Buffer.from(String(keys - i).padStart(valueBytes, "0"));
    harness.applyAsFollower({ put: { key: Buffer.from(`k${String(i).padStart(6, "0")}`), value } });
  }
  return harness;
}

function rangeOf(reply: Reply): RangeResponse {
  assert.equal(reply.text, "");
  return decodeRangeResponse(reply.message);
}

const names = (response: RangeResponse): string[] => response.kvs.map((kv) => Buffer.from(kv.key).toString());

test("a long range is read in slices at one revision while puts and short reads continue", async () => {
  const harness = await filledHarness();
  const revision = harness.store.currentRevision;
  harness.accept(callRecord(1, rangeMethod, encodeRangeRequest(all)));
  assert.deepEqual(harness.takeReplies(), [], "the range does not fit in the first slice");
  assert.equal(harness.calls.pendingCalls, 1);
  harness.calls.beginTurn();
  harness.calls.work();
  let turns = 1;
  for (; harness.calls.hasWork; turns++) {
    harness.applyAsFollower({ put: { key: Buffer.from("k000000"), value: Buffer.from("later") } });
    harness.applyAsFollower({ deleteRange: { key: Buffer.from(`k00${String(2000 + turns)}`) } });
    harness.calls.beginTurn();
    harness.accept(callRecord(100 + turns, rangeMethod, encodeRangeRequest({ key: Buffer.from("k000000") })));
    const [short] = harness.takeReplies();
    assert.equal(short?.callId, 100 + turns, "a short read is served in the turn in which it arrives");
    harness.calls.work();
  }
  assert.ok(turns > keyCount / 1024, `${turns} turns`);
  const response = rangeOf(harness.sent[0]!);
  assert.equal(response.count, keyCount);
  assert.equal(response.kvs.length, keyCount);
  assert.equal(Number(Buffer.from(response.kvs[0]!.value).toString()), keyCount);
  assert.equal(response.header?.revision, revision);
  assert.equal(harness.calls.pendingCalls, 0);
});

/** Reads all keys, with a put between slices. Returns the number of turns and the response. */
function readInSlices(harness: Harness, form: RangeRequestInit): { turns: number; response: RangeResponse } {
  harness.accept(callRecord(1, rangeMethod, encodeRangeRequest({ ...all, ...form })));
  assert.deepEqual(harness.takeReplies(), [], "the range does not fit in the first slice");
  let turns = 1;
  for (harness.calls.beginTurn(), harness.calls.work(); harness.calls.hasWork; turns++) {
    harness.applyAsFollower({ put: { key: Buffer.from("between"), value: Buffer.from("slices") } });
    harness.calls.beginTurn();
    harness.calls.work();
  }
  return { turns, response: rangeOf(harness.takeReplies()[0]!) };
}

const descend = { sortOrder: SortOrder.DESCEND };
/** Variants of a range over all keys, with the expected number of results and the minimum number of time slices. */
const longForms: readonly { name: string; form: RangeRequestInit; kvs: number; turnsMin: number }[] = [
  { name: "keys only", form: { keysOnly: true }, kvs: keyCount, turnsMin: 5 },
  {
    name: "sorted by value with a limit",
    form: { sortTarget: SortTarget.VALUE, ...descend, limit: 2 },
    kvs: 2,
    turnsMin: 3,
  },
  {
    name: "sorted by create revision",
    form: { sortTarget: SortTarget.CREATE, ...descend },
    kvs: keyCount,
    turnsMin: 10,
  },
  { name: "keys only, descending", form: { keysOnly: true, ...descend }, kvs: keyCount, turnsMin: 10 },
  { name: "a filter that matches one key", form: { minModRevision: keyCount + 1 }, kvs: 1, turnsMin: 2 },
  { name: "a filter that matches no key", form: { maxCreateRevision: 1, limit: 1 }, kvs: 0, turnsMin: 2 },
];

for (const { name, form, kvs, turnsMin } of longForms) {
  test(`a long range is read in slices with puts in between: ${name}`, async () => {
    const { turns, response } = readInSlices(await filledHarness(), form);
    assert.ok(turns >= turnsMin, `${turns} turns`);
    assert.equal(response.kvs.length, kvs);
    assert.equal(response.count, keyCount, "the count is for the revision at which the read started");
  });
}

test("counting keys at the current revision needs no extra slices", async () => {
  const harness = await filledHarness();
  const rest = rangeOf(harness.range({ ...all, limit: 2 }));
  assert.deepEqual([rest.count, rest.kvs.length, rest.more], [keyCount, 2, true]);
  harness.accept(callRecord(1, rangeMethod, encodeRangeRequest({ ...all, countOnly: true })));
  assert.equal(rangeOf(harness.takeReplies()[0]!).count, keyCount);
});

test("keys at an old revision are counted in slices, which are larger than those for reading", async () => {
  const keys = 30_000;
  const harness = await filledHarness(1, keys);
  // The first key was created at revision 2.
  const revision = 10_001;
  const { turns, response } = readInSlices(harness, { countOnly: true, revision });
  assert.ok(turns >= 2 && turns <= 20, `${turns} turns`);
  assert.deepEqual([response.count, response.kvs.length], [revision - 1, 0]);
  const filtered = readInSlices(harness, { countOnly: true, maxModRevision: 2, revision });
  assert.equal(filtered.response.count, revision - 1, "revision filters do not change the count");
  assert.ok(filtered.turns <= 20, `${filtered.turns} turns`);
});

test("a long sorted range is merged in slices", async () => {
  const harness = await filledHarness();
  const target = { ...all, sortTarget: SortTarget.VALUE, sortOrder: SortOrder.ASCEND };
  const response = rangeOf(harness.range(target));
  assert.equal(response.kvs.length, keyCount);
  assert.deepEqual(names(response), names(rangeOf(harness.range({ ...all, sortOrder: SortOrder.DESCEND }))));
  const created = rangeOf(
    harness.range({ ...target, sortTarget: SortTarget.CREATE, sortOrder: SortOrder.DESCEND, limit: 3 }),
  );
  assert.deepEqual(names(created), ["k002999", "k002998", "k002997"]);
  assert.equal(created.more, true);
  assert.equal(created.count, keyCount);
  const ties = rangeOf(harness.range({ ...target, sortTarget: SortTarget.VERSION }));
  assert.deepEqual(names(ties), names(ties).toSorted(), "ties stay in key order, even across sorted runs");
  const keysOnly = rangeOf(harness.range({ ...target, keysOnly: true, limit: 2 }));
  assert.deepEqual(names(keysOnly), ["k002999", "k002998"]);
  assert.equal(keysOnly.kvs[0]!.value.length, 0);
  assert.equal(keysOnly.kvs[0]!.version, 1);
});

test("sort order NONE with a non-key target sorts all keys before it applies the limit", async () => {
  const harness = await filledHarness();
  const response = rangeOf(harness.range({ ...all, sortTarget: SortTarget.VALUE, limit: 3 }));
  const ascending = { ...all, sortTarget: SortTarget.VALUE, sortOrder: SortOrder.ASCEND, limit: 3 };
  assert.deepEqual(names(response), names(rangeOf(harness.range(ascending))));
  assert.equal(response.more, true);
});

test("a long read-only transaction is read in slices at its starting revision", async () => {
  const harness = await filledHarness();
  const request = encodeTxnRequest({
    compare: [{ ...all, target: 0, result: 0, targetUnion: { case: "version", value: 1 } }],
    success: [
      { request: { case: "requestRange", value: all } },
      { request: { case: "requestRange", value: { ...all, countOnly: true } } },
    ],
  });
  const revision = harness.store.currentRevision;
  harness.accept(callRecord(1, txnMethod, request));
  harness.calls.beginTurn();
  harness.calls.work();
  for (let turn = 0; harness.calls.hasWork; turn++) {
    harness.applyAsFollower({ put: { key: Buffer.from(`new${turn}`) } });
    harness.calls.beginTurn();
    harness.calls.work();
  }
  const response = decodeTxnResponse(harness.sent[0]!.message);
  assert.equal(response.succeeded, true);
  assert.equal(response.header?.revision, revision);
  const [read, counted] = response.responses.map(({ response: op }) => op?.value as RangeResponse);
  assert.equal(read?.kvs.length, keyCount);
  assert.equal(read?.header?.revision, revision);
  assert.equal(counted?.count, keyCount);
});

test("a read waits until its index is applied, but not for other reads", async () => {
  const harness = await Harness.open();
  const request = encodeRangeRequest({ key: Buffer.from("a") });
  harness.accept(callRecord(3, rangeMethod, request), { minAppliedIndex: 3 });
  harness.accept(callRecord(1, rangeMethod, request), { minAppliedIndex: 2 });
  harness.accept(callRecord(2, rangeMethod, request), { minAppliedIndex: 0 });
  assert.deepEqual(
    harness.takeReplies().map(({ callId }) => callId),
    [2],
  );
  harness.applyAsFollower({ put: { key: Buffer.from("a") } });
  assert.deepEqual(harness.finishReads(), []);
  harness.applyAsFollower({ put: { key: Buffer.from("a") } });
  const [reply] = harness.finishReads();
  assert.equal(reply?.callId, 1);
  assert.equal(rangeOf(reply!).kvs[0]?.version, 2);
  assert.equal(harness.calls.pendingCalls, 1);
  harness.applyAsFollower({ put: { key: Buffer.from("a") } });
  assert.equal(harness.finishReads()[0]?.callId, 3);
  assert.equal(harness.calls.pendingBytes, 0);
  assert.equal(harness.calls.pendingCalls, 0);
});

test("a turn serves a bounded number of calls and queues the rest", async () => {
  const harness = await Harness.open();
  harness.applyAsFollower({ put: { key: Buffer.from("a") } });
  const request = encodeRangeRequest({ key: Buffer.from("a") });
  harness.calls.beginTurn();
  harness.accept(concat(Array.from({ length: 2000 }, (_, i) => callRecord(i + 1, rangeMethod, request))));
  const first = harness.takeReplies();
  assert.ok(first.length >= 100 && first.length < 2000, `${first.length} calls in the first turn`);
  const rest = harness.finishReads();
  assert.deepEqual(
    [...first, ...rest].map(({ callId }) => callId),
    Array.from({ length: 2000 }, (_, i) => i + 1),
  );
  assert.equal(harness.calls.pendingBytes, 0);
  assert.equal(harness.calls.pendingCalls, 0);
});

test("rejects each call over the queue limit once, and still honors cancellations", async () => {
  const harness = await filledHarness(1, 20);
  harness.calls.beginTurn();
  const short = encodeRangeRequest({ key: Buffer.from("a") });
  harness.accept(concat(Array.from({ length: 512 }, () => callRecord(1000, rangeMethod, short))));
  harness.accept(callRecord(1001, rangeStreamMethod, encodeRangeRequest(all)));
  harness.takeReplies();
  const request = encodeRangeRequest({ key: Buffer.alloc(1 << 20) });
  const rejected: number[] = [];
  for (let i = 1; i <= 80; i++) {
    harness.accept(callRecord(i, rangeMethod, request), { minAppliedIndex: 1000 });
    for (const reply of harness.takeReplies()) {
      assert.equal(reply.text, "etcdserver: too many requests");
      rejected.push(reply.callId);
    }
  }
  assert.ok(rejected.length > 10 && rejected.length < 20, `${rejected.length} rejected`);
  harness.accept(callRecord(1001, 0, new Uint8Array(0), CallKind.Cancel));
  assert.deepEqual(harness.finishReads(), []);
  assert.equal(harness.calls.pendingCalls + rejected.length, 80);
});

test("never rejects the main thread's internal calls, even when the queue is full", async () => {
  const harness = await Harness.open();
  const wait = (bytes: number): void =>
    harness.accept(callRecord(1, rangeMethod, encodeRangeRequest({ key: Buffer.alloc(bytes) })), {
      minAppliedIndex: 1000,
    });
  for (let i = 0; i < 64; i++) wait(1 << 20);
  for (let bytes = 1 << 19; bytes >= 1; bytes /= 2) wait(bytes);
  assert.ok(harness.takeReplies().length > 0, "the queue is full");
  const barrier = new InternalCallWriter();
  barrier.appendCall(0, InternalOp.Barrier, 0, 0, 0, 7);
  harness.accept(barrier.bytes.subarray(0, barrier.length), { minAppliedIndex: 1 });
  harness.applyAsFollower({ put: { key: Buffer.from("a") } });
  harness.finishReads();
  assert.deepEqual(harness.events, [{ type: "barrier", token: 7 }]);
});

test("while too many replies are unread, paginated ranges run one at a time and unpaginated ones wait", async () => {
  const harness = await filledHarness(20, keyCount, { pendingReplyBytes: () => 300 << 20 });
  for (const [i, limit] of [0, 500, 600, 10_001].entries())
    harness.accept(callRecord(i + 1, rangeMethod, encodeRangeRequest({ ...all, limit })));
  assert.deepEqual(
    harness.finishReads().map((reply) => [reply.callId, rangeOf(reply).kvs.length]),
    [
      [2, 500],
      [3, 600],
    ],
  );
  assert.equal(harness.calls.pendingCalls, 2);
});

test("a canceled long read is dropped", async () => {
  const harness = await filledHarness();
  for (let callId = 1; callId <= 4; callId++) harness.accept(callRecord(callId, rangeMethod, encodeRangeRequest(all)));
  harness.calls.beginTurn();
  harness.calls.work();
  harness.calls.beginTurn();
  for (const callId of [1, 3]) harness.accept(callRecord(callId, 0, new Uint8Array(0), CallKind.Cancel));
  const replies = harness.finishReads();
  assert.deepEqual(replies.map(({ callId }) => callId).sort(), [2, 4]);
  for (const reply of replies) assert.equal(rangeOf(reply).kvs.length, keyCount);
});

test("rejects a compacted or future revision", async () => {
  const harness = await Harness.open();
  const reply = harness.range({ key: Buffer.from("a"), revision: 2 });
  assert.equal(reply.code, 11);
  assert.equal(reply.text, "etcdserver: mvcc: required revision is a future revision");
  const key = Buffer.from("a");
  for (let i = 0; i < 2; i++) harness.applyAsFollower({ put: { key } });
  harness.applyAsFollower({ compaction: { revision: 3 } });
  const { code, text } = harness.range({ key, revision: 2 });
  assert.deepEqual([code, text], [11, "etcdserver: mvcc: required revision has been compacted"]);
  assert.equal(harness.range({ key, revision: 3 }).code, 0);
});

test("Status, MemberList and HashKV report this member's state", async () => {
  const harness = await Harness.open();
  harness.applyAsFollower({ put: { key: Buffer.from("a") } });
  harness.accept(callRecord(1, methods.indexOf("status"), new Uint8Array(0)), {
    leaderId: 0n,
    commitIndex: 9,
  });
  const status = decodeStatusResponse(harness.takeReplies()[0]!.message);
  assert.equal(status.version, "3.7.5");
  assert.equal(status.raftIndex, 9);
  assert.equal(status.raftAppliedIndex, 1);
  assert.equal(status.raftTerm, raftTerm);
  assert.deepEqual(status.errors, ["etcdserver: no leader"]);
  assert.equal(status.dbSizeQuota, 2 ** 31);
  assert.deepEqual(status.downgradeInfo, { enabled: false, targetVersion: "" });
  const list = decodeMemberListResponse(harness.read("memberList", new Uint8Array(0)).message);
  assert.deepEqual(list.header, { clusterId, memberId, revision: 0, raftTerm });
  harness.accept(callRecord(2, methods.indexOf("hashKv"), encodeHashKVRequest({ revision: 9 })));
  harness.accept(callRecord(3, methods.indexOf("hashKv"), new Uint8Array(0)));
  await new Promise((resolve) => setImmediate(resolve));
  const [future, hash] = harness.finishReads();
  assert.equal(future?.text, "etcdserver: mvcc: required revision is a future revision");
  const response = decodeHashKVResponse(hash!.message);
  assert.equal(response.hashRevision, 2);
  assert.equal(response.compactRevision, -1);
  assert.notEqual(response.hash, 0);
  assert.deepEqual(harness.failures, []);
});

test("the ranges and compares of one transaction share a slice", async () => {
  const harness = await filledHarness();
  // Each one fits in a slice, but together they read 40 × 400 keys.
  const some = { key: Buffer.from("k000000"), rangeEnd: Buffer.from("k000400") };
  const compare = { ...some, target: 0, result: 1, targetUnion: { case: "version" as const, value: 0 } };
  const success = Array.from({ length: 20 }, () => ({ request: { case: "requestRange" as const, value: some } }));
  harness.calls.beginTurn();
  harness.accept(callRecord(1, txnMethod, encodeTxnRequest({ compare: Array(20).fill(compare), success })));
  assert.deepEqual(harness.takeReplies(), []);
  let turns = 0;
  for (; harness.calls.hasWork; turns++) {
    harness.calls.beginTurn();
    harness.calls.work();
  }
  const [reply] = harness.takeReplies();
  const response = decodeTxnResponse(reply!.message);
  assert.deepEqual([response.succeeded, response.responses.length], [true, 20]);
  assert.ok(turns >= (40 * 400) / 2 / 512, `${turns} turns`);
});

test("a read that is canceled while its records are fetched sends nothing, and frees its share of the budget", async () => {
  const backend = new MemoryBackend();
  const harness = await filledHarness(400, keyCount, { backend });
  const completions: (() => void)[] = [];
  backend.completeFetch = (complete) => void completions.push(complete);
  const list = { request: { case: "requestRange", value: all } } as const;
  harness.accept(callRecord(900, txnMethod, encodeTxnRequest({ success: [list, list] })));
  assert.deepEqual(harness.finishReads(), []);
  assert.ok(completions.length === 4 && harness.budget.reservedBytes > 2 * 400 * keyCount);
  harness.accept(callRecord(900, txnMethod, new Uint8Array(0), CallKind.Cancel));
  for (const complete of completions) complete();
  assert.deepEqual([harness.finishReads(), harness.budget.reservedBytes, harness.calls.pendingCalls], [[], 0, 0]);
});

test("a response is rejected by its size before any record is read, also at an old revision", async (t) => {
  const harness = await filledHarness(400, keyCount, { responseBytesMax: 1_000_000 });
  const revision = harness.store.currentRevision;
  harness.applyAsFollower({ deleteRange: all });
  const read = t.mock.method(harness.backend, "readRecord");
  const sorted = { ...all, revision, sortTarget: SortTarget.MOD };
  const txn = { success: [{ request: { case: "requestRange", value: sorted } }] } as const;
  for (const { text } of [harness.range({ ...all, revision }), harness.range(sorted), harness.readTxn(txn)])
    assert.match(text, /^grpc: trying to send message larger than max \(\d+ vs\. 1000000\)$/);
  assert.equal(read.mock.callCount(), 0);
  assert.equal(rangeOf(harness.range({ ...sorted, limit: 2000 })).kvs.length, 2000);
});

test("a response waits until the others leave room for it in the budget", async () => {
  const backend = new MemoryBackend();
  const harness = await filledHarness(400, 1000, { backend, responseBytesMax: 1_000_000 });
  const completions: (() => void)[] = [];
  backend.completeFetch = (complete) => void completions.push(complete);
  for (const callId of [1, 2, 3]) harness.accept(callRecord(callId, rangeMethod, encodeRangeRequest(all)));
  const served: number[] = [];
  for (harness.finishReads(); completions.length > 0; served.push(harness.finishReads().length)) {
    assert.ok(harness.budget.reservedBytes < 1_000_000);
    for (const complete of completions.splice(0)) complete();
  }
  assert.deepEqual(served, [2, 1]);
});

const watchMethod = methods.indexOf("watch");

/** Returns the records of a stream that creates watches with the IDs 1 to `count`. */
function watchStream(callId: number, count: number, key = Buffer.from("k")): Uint8Array {
  const requests = Array.from({ length: count }, (_, i) =>
    encodeWatchRequest({ requestUnion: { case: "createRequest", value: { key, watchId: BigInt(i + 1) } } }),
  );
  const records = requests.map((request) => callRecord(callId, watchMethod, request, CallKind.Message));
  return concat([callRecord(callId, watchMethod, new Uint8Array(0)), ...records]);
}

test("reads and other streams do not wait behind the requests of a watch stream, which stay in order", async () => {
  const harness = await Harness.open();
  harness.accept(
    concat([watchStream(1, 2000), watchStream(2, 1), callRecord(3, rangeMethod, encodeRangeRequest(all))]),
  );
  assert.deepEqual([harness.takeReplies()[0]?.callId, harness.watches.watchers], [3, 16]);
  harness.calls.beginTurn();
  const cancel = encodeWatchRequest({ requestUnion: { case: "cancelRequest", value: { watchId: 2000n } } });
  harness.accept(callRecord(1, watchMethod, cancel, CallKind.Message));
  harness.finishReads();
  harness.watches.flush();
  const replies = harness.takeReplies();
  assert.equal(
    replies.findIndex(({ callId }) => callId === 2),
    32,
  );
  assert.deepEqual(
    replies.filter(({ callId }) => callId === 1).map(({ message }) => Number(decodeWatchResponse(message).watchId)),
    [...Array.from({ length: 2000 }, (_, i) => i + 1), 2000],
  );
});

test("waiting watch requests are limited in size, and end with their stream", async () => {
  const harness = await Harness.open();
  const key = Buffer.alloc(1 << 20);
  harness.accept(watchStream(1, 16));
  harness.accept(watchStream(3, 33, key));
  harness.accept(watchStream(2, 32, key));
  harness.accept(callRecord(2, watchMethod, new Uint8Array(0), CallKind.Cancel));
  assert.equal(harness.calls.hasWork, false);
  harness.accept(watchStream(4, 33, key));
  harness.watches.flush();
  const errors = harness.takeReplies().filter(({ text }) => text !== "");
  assert.deepEqual(
    errors.map(({ callId, text }) => [callId, text]),
    [[3, "etcdserver: too many requests"]],
  );
});

test("a read that waits for an index can be rejected, and is then not served", async () => {
  const harness = await Harness.open();
  harness.accept(callRecord(1, rangeMethod, encodeRangeRequest(all)), { minAppliedIndex: 100 });
  harness.calls.rejectWaiting(ErrDiverged);
  assert.equal(harness.calls.pendingCalls, 0);
  harness.calls.applied(100);
  assert.deepEqual(
    harness.finishReads().map(({ text }) => text),
    [ErrDiverged.message],
  );
});
