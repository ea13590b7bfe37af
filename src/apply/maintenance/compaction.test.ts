/** Tests compaction as clients see it: response timing, in-progress reads and streams, and alarms. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { CallKind, ReplyKind } from "../../platform/native/index.js";
import {
  decodeCompactionResponse,
  decodeHashResponse,
  decodeRangeStreamResponse,
  encodeInternalRaftRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  type RangeRequestInit,
  type RangeResponse,
  SortTarget,
} from "../../proto/index.js";
import { MemoryBackend } from "../../storage/backend/index.js";
import { callRecord, type Reply } from "../../platform/native/batches.test-support.js";
import { methods, Harness, type HarnessOptions } from "../harness.test-support.js";

const all = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
const compacted = "etcdserver: mvcc: required revision has been compacted";
const future = "etcdserver: mvcc: required revision is a future revision";
const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Puts the keys k000000, k000001, … once each, so that key i has revision i + 2. */
async function filled(keys: number, options: HarnessOptions = {}): Promise<Harness> {
  const harness = await Harness.open(options);
  for (let i = 0; i < keys; i++) {
    harness.applyAsFollower({
      put: { key: Buffer.from(`k${String(i).padStart(6, "0")}`), value: Buffer.from(`v${i}`) },
    });
  }
  return harness;
}

/** Applies a compaction for the call `callId`. Returns the responses produced in the same turn. */
const compact = (harness: Harness, callId: number, revision: number, physical = false): Reply[] =>
  harness.applyEntries(
    [encodeInternalRaftRequest({ compaction: { revision, physical }, header: { ID: 5n } })],
    [callId],
  );

async function settle(harness: Harness): Promise<Reply[]> {
  for (let turns = 0; harness.store.pendingCompactions.length > 0 || turns < 5; turns++) {
    assert.ok(turns < 10_000, "the compaction did not finish");
    await tick();
  }
  assert.deepEqual(harness.failures, []);
  return harness.takeReplies();
}

const revisionOf = (reply: Reply | undefined): number =>
  decodeCompactionResponse(reply!.message).header?.revision ?? -1;

test("responds to a compaction immediately, and to a physical one on completion with the revision at that time", async () => {
  const harness = await filled(50, { compactionBatchLimit: 7 });
  harness.applyAsFollower({ deleteRange: all });
  const [first] = compact(harness, 1, 20);
  assert.equal(revisionOf(first), 52);
  assert.deepEqual(compact(harness, 2, 52, true), []);
  harness.applyAsFollower({ put: { key: Buffer.from("later") } });
  const [last, ...others] = await settle(harness);
  assert.deepEqual([last?.callId, revisionOf(last), others.length], [2, 53, 0]);
  // All keys were deleted at revision 52. Their tombstones remain until a later compaction.
  assert.equal(compact(harness, 3, 53, true).length, 0);
  await settle(harness);
  const left: number[] = [];
  harness.backend.scanRecords({ main: 0, sub: 0 }, { records: 100, bytes: 1e6 }, { visit: (main) => left.push(main) });
  assert.deepEqual(left, [53]);
});

test("rejects compacted and future revisions immediately, but a physical compacted one after pending compactions", async () => {
  const harness = await filled(30, { compactionBatchLimit: 3 });
  compact(harness, 1, 10);
  assert.deepEqual(
    compact(harness, 2, 10).map(({ text }) => text),
    [compacted],
  );
  assert.deepEqual(
    compact(harness, 3, 99, true).map(({ text }) => text),
    [future],
  );
  assert.deepEqual(compact(harness, 4, 9, true), []);
  const replies = await settle(harness);
  assert.deepEqual(
    replies.map(({ callId, text }) => [callId, text]),
    [[4, compacted]],
  );
  assert.deepEqual(
    compact(harness, 5, -7, true).map(({ text }) => text),
    [compacted],
    "no compaction is in progress",
  );
});

test("does not respond to a physical compaction before its completion is durable", async () => {
  const backend = new MemoryBackend({ flushAtOnce: false });
  const harness = await filled(10, { backend });
  assert.deepEqual(compact(harness, 1, 11, true), []);
  for (let turns = 0; harness.store.pendingCompactions.length > 0; turns++) {
    assert.ok(turns < 10_000, "the compaction did not finish");
    backend.flushNow();
    await tick();
  }
  assert.deepEqual(compact(harness, 2, 11, true), [], "the completion is not flushed yet");
  await tick();
  assert.deepEqual(harness.takeReplies(), []);
  backend.flushNow();
  const replies = await settle(harness);
  assert.deepEqual(
    replies.map(({ callId, text }) => [callId, text]),
    [
      [1, ""],
      [2, compacted],
    ],
  );
});

test("a CORRUPT alarm blocks compaction, but a NOSPACE alarm does not", async () => {
  const harness = await filled(5);
  harness.request({ alarm: { action: 1, memberID: 1n, alarm: 1 } });
  assert.equal(compact(harness, 1, 2)[0]?.text, "");
  harness.request({ alarm: { action: 1, memberID: 1n, alarm: 2 } });
  assert.equal(compact(harness, 2, 3)[0]?.text, "etcdserver: corrupt cluster");
  assert.equal(harness.store.compactRevision, 2);
  await settle(harness);
});

test("logs a compaction as etcd does, and resumes an interrupted one after a restart without storing its hash", async () => {
  const lines: (readonly [message: string, fields: Record<string, unknown>])[] = [];
  const info = (message: string, fields: Record<string, unknown> = {}): void => void lines.push([message, fields]);
  const logger = { ...silentLogger, info };
  const backend = new MemoryBackend();
  const harness = await filled(30, { backend, compactionBatchLimit: 3, logger });
  for (let i = 0; i < 3; i++) harness.applyAsFollower({ put: { key: Buffer.from("k000001") } });
  compact(harness, 1, 33);
  await settle(harness);
  const messages = lines.splice(0);
  assert.deepEqual(
    messages.map(([message]) => message),
    ["compact tree index", "finished scheduled compaction", "storing new hash"],
  );
  const [, finished, stored] = messages.map(([, fields]) => fields);
  assert.deepEqual(messages[0]?.[1], { revision: 33 });
  assert.deepEqual(
    [finished?.["compact-revision"], finished?.["number-of-keys-compacted"], finished?.["hash"]],
    [33, 2, stored?.["hash"]],
  );
  assert.deepEqual([stored?.["revision"], stored?.["compact-revision"]], [33, -1]);

  compact(harness, 2, 34);
  harness.compactor.stop();
  await harness.backend.flush();
  lines.length = 0;
  const restarted = await Harness.open({ backend: backend.crashed(), logger });
  assert.equal(restarted.store.compactRevision, 34);
  restarted.compactor.resume();
  await settle(restarted);
  assert.deepEqual(lines.shift(), ["resume scheduled compaction", { "scheduled-compact-revision": 34 }]);
  assert.deepEqual(
    lines.map(([message]) => message),
    [
      "compact tree index",
      "finished scheduled compaction",
      "previous compaction was interrupted, skip storing compaction hash value",
    ],
  );
  assert.deepEqual(restarted.store.compactionHashes.all(), []);
});

test("a compaction waits while a long delete is in progress", async () => {
  const harness = await filled(1500);
  compact(harness, 1, 100);
  harness.applyAsFollower({ deleteRange: all });
  await settle(harness);
  assert.equal(harness.store.compactRevision, 100);
});

test("a compaction removes nothing that a long read in progress needs, and fails those that start later", async () => {
  const harness = await filled(3000);
  const range = { request: { case: "requestRange", value: all } } as const;
  const calls = [
    ["range", encodeRangeRequest(all)],
    ["range", encodeRangeRequest({ ...all, revision: 2900 })],
    ["txn", encodeTxnRequest({ success: [range, range] })],
  ] as const;
  const expected = calls.map(([method, request]) => harness.read(method, request).message);
  for (const [i, [method, request]] of calls.entries())
    harness.accept(callRecord(11 + i, methods.indexOf(method), request));
  for (const _ of calls) harness.calls.work();
  harness.applyAsFollower({ deleteRange: all });
  harness.applyAsFollower({ compaction: { revision: 3002 } });
  for (let turn = 0; turn < 100; turn++) await tick();
  assert.equal(harness.store.pendingCompactions.length, 1);
  const replies = harness.finishReads().toSorted((a, b) => a.callId - b.callId);
  assert.deepEqual(
    replies.map(({ message }) => message),
    expected,
  );
  assert.equal(harness.range({ ...all, revision: 2900 }).text, compacted);
  await settle(harness);
  assert.equal(recordsOf(harness), 3000, "only the tombstones remain");
});

/** Returns the number of records left in the backend. */
function recordsOf(harness: Harness): number {
  let records = 0;
  harness.backend.scanRecords({ main: 0, sub: 0 }, { records: 10_000, bytes: 1e6 }, { visit: () => records++ });
  return records;
}

test("a compaction removes nothing until it is durable, and at a fixed pace sleeps and flushes after each batch", async () => {
  const backend = new MemoryBackend({ flushAtOnce: false });
  const slept: number[] = [];
  const compactionSleep = (milliseconds: number): Promise<void> => Promise.resolve(void slept.push(milliseconds));
  const harness = await filled(2500, { backend, compactionSleep, compactionSleepMs: 10 });
  harness.applyAsFollower({ deleteRange: all });
  compact(harness, 1, 2502);
  for (const left of [5000, 4000, 3000, 2500]) {
    for (let turns = 0; recordsOf(harness) !== left; turns++) {
      assert.ok(turns < 10_000, `${recordsOf(harness)} records are left, not ${left}`);
      await tick();
    }
    for (let turns = 0; turns < 50; turns++) await tick();
    assert.equal(recordsOf(harness), left, "the compaction continued without waiting for the flush");
    backend.flushNow();
  }
  for (let turns = 0; harness.store.pendingCompactions.length > 0; turns++) {
    assert.ok(turns < 10_000, "the compaction did not finish");
    await tick();
    backend.flushNow();
  }
  await settle(harness);
  assert.deepEqual(slept, [10, 10, 10, 10, 10], "5,000 records are scanned, and the tombstones remain");
});

test("hashing the whole store pauses a compaction, which then resumes", async () => {
  const harness = await filled(100, { compactionBatchLimit: 2 });
  harness.applyAsFollower({ deleteRange: all });
  assert.equal(recordsOf(harness), 200);
  compact(harness, 1, 102, true);
  for (let n = 0; recordsOf(harness) === 200; n++) {
    assert.ok(n < 10_000, "nothing was removed");
    await tick();
  }
  await harness.compactor.withoutCompaction(async () => {
    const [records, hash] = [recordsOf(harness), await harness.store.hash()];
    for (let n = 0; n < 20; n++) await tick();
    assert.deepEqual([recordsOf(harness), await harness.store.hash()], [records, hash]);
    assert.deepEqual(harness.takeReplies(), [], "the compaction is still in progress");
  });
  for (const callId of [2, 3]) {
    harness.accept(callRecord(callId, methods.indexOf("hash"), encodeRangeRequest({})));
  }
  const replies = await settle(harness);
  const hashes = replies.filter(({ callId }) => callId !== 1).map(({ message }) => decodeHashResponse(message));
  assert.deepEqual(
    hashes.map(({ header, hash }) => [header?.revision, hash]),
    [102, 102].map((revision) => [revision, hashes[0]?.hash]),
  );
  assert.equal(replies.filter(({ callId }) => callId === 1).length, 1);
});

/** Client side of a RangeStream call. `read` returns what was sent since the previous `read`. */
class StreamCall {
  readonly harness: Harness;
  readonly callId: number;

  constructor(harness: Harness, callId: number, request: RangeRequestInit) {
    this.harness = harness;
    this.callId = callId;
    harness.accept(callRecord(callId, methods.indexOf("rangeStream"), encodeRangeRequest(request)));
  }

  read(): Reply[] {
    return this.harness.finishReads().filter(({ callId }) => callId === this.callId);
  }

  signalWritable(): void {
    this.harness.accept(callRecord(this.callId, 0, new Uint8Array(0), CallKind.Writable));
  }

  cancel(): void {
    this.harness.accept(callRecord(this.callId, 0, new Uint8Array(0), CallKind.Cancel));
  }
}

const chunkOf = (reply: Reply): RangeResponse => decodeRangeStreamResponse(reply.message).rangeResponse!;

test("a stream sends each message after the previous one was read: 10, 20, then 40 keys, at one revision", async () => {
  const harness = await filled(100);
  const stream = new StreamCall(harness, 7, all);
  const sizes: number[] = [];
  for (let replies = stream.read(); ; replies = stream.read()) {
    sizes.push(chunkOf(replies[0]!).kvs.length);
    if (replies.length === 2) {
      assert.deepEqual([replies[1]?.kind, replies[1]?.code], [ReplyKind.End, 0]);
      const { header, count, more } = chunkOf(replies[0]!);
      assert.deepEqual([header?.revision, count, more], [101, 100, false]);
      break;
    }
    assert.deepEqual([replies.length, chunkOf(replies[0]!).header], [1, undefined]);
    assert.deepEqual(stream.read(), [], "nothing more is sent until the client has read the message");
    harness.applyAsFollower({ put: { key: Buffer.from("k000099"), value: Buffer.from("later") } });
    harness.applyAsFollower({ put: { key: Buffer.from("zzz") } });
    stream.signalWritable();
  }
  assert.deepEqual(sizes, [10, 20, 40, 30]);
  assert.equal(harness.calls.pendingCalls, 0);
});

test("a stream with a negative limit sends one message, split only if it is far too large", async () => {
  const harness = await filled(100);
  const [message, end] = new StreamCall(harness, 7, { ...all, limit: -1 }).read();
  const { header, kvs, count, more } = chunkOf(message!);
  assert.deepEqual([header?.revision, kvs.length, count, more], [101, 100, 100, false]);
  assert.deepEqual([end?.kind, end?.code], [ReplyKind.End, 0]);

  const bounded = await filled(1000, { streamMessageBytes: 1000 });
  const stream = new StreamCall(bounded, 7, { ...all, limit: -1 });
  const sizes: number[] = [];
  for (let replies: Reply[] = []; replies.length < 2; stream.signalWritable()) {
    replies = stream.read();
    sizes.push(chunkOf(replies[0]!).kvs.length);
  }
  assert.ok(sizes.length > 1, "the message was not split");
  assert.equal(
    sizes.reduce((sum, size) => sum + size, 0),
    1000,
  );
});

test("a stream with a sort target fails before it sends a key, unless all keys fit in one message", async () => {
  const harness = await filled(0);
  const name = (i: number): string => `s${String(i).padStart(2, "0")}`;
  const put = (i: number): void =>
    harness.applyAsFollower({ put: { key: Buffer.from(name(i)), value: Buffer.from(name(99 - i)) } });
  for (let i = 0; i < 10; i++) put(i);
  const sorted = { key: Buffer.from("s"), rangeEnd: Buffer.from("t"), sortTarget: SortTarget.VALUE };
  for (const keysOnly of [false, true]) {
    const { kvs } = chunkOf(new StreamCall(harness, 7, { ...sorted, keysOnly }).read()[0]!);
    assert.ok(kvs.every(({ value }) => (value.length === 0) === keysOnly));
    assert.deepEqual(
      kvs.map(({ key }) => Buffer.from(key).toString()),
      [9, 8, 7, 6, 5, 4, 3, 2, 1, 0].map(name),
    );
  }
  const textsOf = (limit: number): string[] =>
    new StreamCall(harness, 8, { ...sorted, limit }).read().map(({ text }) => text);
  assert.deepEqual(textsOf(3), ["RangeStream does not support custom sort orders"]);
  put(10);
  assert.deepEqual(textsOf(0), ["RangeStream does not support custom sort orders"]);
});

test("a stream fails if its revision is compacted between messages, and a canceled stream is dropped", async () => {
  const harness = await filled(100);
  const stream = new StreamCall(harness, 7, all);
  const other = new StreamCall(harness, 8, all);
  assert.equal(stream.read().length, 1);
  harness.applyAsFollower({ put: { key: Buffer.from("zzz") } });
  compact(harness, 1, 102);
  await settle(harness);
  stream.signalWritable();
  assert.equal(stream.read()[0]?.text, compacted);
  other.cancel();
  other.signalWritable();
  assert.deepEqual(other.read(), []);
  assert.equal(harness.calls.pendingCalls, 0);
  assert.equal(new StreamCall(harness, 9, { ...all, revision: 101 }).read()[0]?.text, compacted);
  assert.equal(new StreamCall(harness, 10, { ...all, revision: 999 }).read()[0]?.text, future);
});

test("a stream counts the keys beyond its limit, and sends fewer keys per message for large values", async () => {
  const harness = await filled(100, { streamMessageBytes: 10_000 });
  const limited = new StreamCall(harness, 7, { ...all, limit: 5 });
  const [reply] = limited.read();
  const { kvs, more, count } = chunkOf(reply!);
  assert.deepEqual([kvs.length, more, count], [5, true, 100]);
  const value = Buffer.alloc(3000, 1);
  for (let i = 0; i < 60; i++)
    harness.applyAsFollower({ put: { key: Buffer.from(`l${String(i).padStart(2, "0")}`), value } });
  const stream = new StreamCall(harness, 8, { key: Buffer.from("l"), rangeEnd: Buffer.from("m") });
  const sizes: number[] = [];
  for (let replies = stream.read(); ; replies = stream.read()) {
    sizes.push(chunkOf(replies[0]!).kvs.length);
    if (replies.length === 2) break;
    stream.signalWritable();
  }
  assert.deepEqual(sizes.slice(0, 3), [10, 5, 5]);
});
