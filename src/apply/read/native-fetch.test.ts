/**
 * Compares ranges that native threads read from the LMDB file with the same ranges from an in-memory store.
 */
import assert from "node:assert/strict";
import { closeSync, openSync, readFileSync, rmSync, writeSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { copyOf, SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import {
  CallKind,
  gatewayCallBit,
  InboxBuffer,
  Mailbox,
  mailboxPrefixBytes,
  ReplyKind,
  setGatewayMailbox,
} from "../../platform/native/index.js";
import { ErrPermissionDenied } from "../../proto/errors/index.js";
import {
  decodeRangeResponse,
  decodeRangeStreamResponse,
  encodeRangeRequest,
  SortOrder,
  SortTarget,
  type PutRequestInit,
  type RangeRequestInit,
  type RequestOpInit,
} from "../../proto/index.js";
import { LmdbBackend, lmdbBackendDefaults, StoreCorruptError } from "../../storage/backend/index.js";
import { prepareCompressed } from "../../storage/backend/compression.test-support.js";
import { callRecord, ReplyJoiner, type Reply } from "../../platform/native/batches.test-support.js";
import { concat, methods, Harness, type HarnessOptions } from "../harness.test-support.js";

const seed = chooseSeed(90_210);
const rangeMethod = methods.indexOf("range");
const streamMethod = methods.indexOf("rangeStream");
const all = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
const keyOf = (i: number): Buffer => Buffer.from(`k${String(i).padStart(5, "0")}`);

/** Makes calls with gateway call IDs, so that responses from any thread arrive in a mailbox. */
class Caller {
  readonly #harness: Harness;
  readonly #mailbox: Mailbox;
  readonly #inbox = new InboxBuffer();
  readonly #streams = new Set<number>();
  readonly #joiner = new ReplyJoiner((callId) => !this.#streams.has(callId));
  #nextCall = gatewayCallBit + 1;

  constructor(harness: Harness, mailbox: Mailbox) {
    this.#harness = harness;
    this.#mailbox = mailbox;
  }

  send(request: RangeRequestInit, method = rangeMethod, connectionId = 0): number {
    const callId = this.#nextCall++;
    if (method === streamMethod) this.#streams.add(callId);
    this.#harness.calls.beginTurn();
    const record = callRecord(callId, method, encodeRangeRequest(request));
    new DataView(record.buffer).setUint32(20, connectionId, true);
    this.#harness.accept(record);
    return callId;
  }

  cancel(callId: number): void {
    this.#harness.accept(callRecord(callId, rangeMethod, new Uint8Array(0), CallKind.Cancel));
  }

  /** Runs one turn, and returns the replies produced so far. */
  async turn(): Promise<Reply[]> {
    this.#harness.calls.beginTurn();
    this.#harness.calls.work();
    await turn();
    assert.deepEqual(this.#harness.failures, []);
    return [...this.#harness.takeReplies(), ...this.#received()];
  }

  #received(): Reply[] {
    const inbox = this.#inbox;
    const replies: Reply[] = [];
    for (;;) {
      const length = inbox.receive((into) => this.#mailbox.receive(into));
      if (length === 0) return replies;
      for (let at = 0; at < length;) {
        const batch = inbox.view.getUint32(at, true);
        at += mailboxPrefixBytes;
        replies.push(...this.#joiner.parse(copyOf(inbox.bytes, at, at + batch), batch));
        at += Math.ceil(batch / 8) * 8;
      }
    }
  }

  /** Waits for the call's response. Returns its message, or the error text. */
  async awaitResponse(callId: number, between: () => void = () => {}): Promise<Uint8Array | string> {
    for (;;) {
      for (const reply of await this.turn()) {
        if (reply.callId !== callId) continue;
        return reply.kind === ReplyKind.End ? reply.text : reply.message;
      }
      between();
    }
  }

  /** Reads a RangeStream without delay. Returns its messages and its final status text. */
  async stream(request: RangeRequestInit, between: () => void = () => {}): Promise<[Uint8Array[], string]> {
    const callId = this.send(request, streamMethod);
    const messages: Uint8Array[] = [];
    for (;;) {
      for (const reply of await this.turn()) {
        if (reply.callId !== callId) continue;
        if (reply.kind === ReplyKind.End) return [messages, reply.text];
        messages.push(reply.message);
        this.#harness.accept(callRecord(callId, 0, new Uint8Array(0), CallKind.Writable));
      }
      between();
    }
  }
}

interface Pair {
  readonly dbPath: string;
  readonly lmdb: Harness;
  readonly memory: Harness;
  readonly caller: Caller;
  readonly memoryCaller: Caller;
  readonly both: readonly Harness[];
}

async function openPair(t: TestContext, compresses = false, options: HarnessOptions = {}): Promise<Pair> {
  const dir = createTemporaryDir();
  const dbPath = join(dir, "db");
  if (compresses) await prepareCompressed(dbPath);
  const onFatal = (error: Error): void => assert.fail(error);
  const backend = LmdbBackend.open({ dbPath, ...lmdbBackendDefaults, batchIntervalMs: 5, compresses, onFatal });
  const mailbox = new Mailbox(1 << 20);
  setGatewayMailbox(mailbox.handle);
  const lmdb = await Harness.open({ ...options, backend });
  const memory = await Harness.open();
  t.after(async () => {
    lmdb.compactor.stop();
    setGatewayMailbox(null);
    mailbox.close();
    await backend.close();
    rmSync(dir, { recursive: true, force: true });
  });
  const [caller, memoryCaller] = [new Caller(lmdb, mailbox), new Caller(memory, mailbox)];
  return { dbPath, lmdb, memory, caller, memoryCaller, both: [lmdb, memory] };
}

/** Adds enough bytes to the turn's responses that short ranges go to native threads. */
function makeTurnBusy({ replies }: Harness): void {
  replies.message(0, ReplyKind.Message, new Uint8Array(16 << 10));
}

const putOp = (value: PutRequestInit): RequestOpInit => ({ request: { case: "requestPut", value } });

/** Applies the same random change to both stores. */
function change({ both }: Pair, prng: SeededPrng, keys: number): void {
  const key = keyOf(prng.below(keys));
  const other = keyOf(keys + prng.below(9));
  const size = prng.below(30) === 0 ? 3_000 + prng.below(90_000) : prng.below(300);
  const put = { key, value: Buffer.alloc(size, `${size} `) };
  const kind = prng.below(20);
  for (const harness of both) {
    if (kind === 0) harness.applyAsFollower({ deleteRange: { key } });
    else if (kind === 1) harness.applyAsFollower({ txn: { success: [putOp(put), putOp({ key: other, value: key })] } });
    else harness.applyAsFollower({ put });
  }
}

function randomRange(prng: SeededPrng, keys: number, current: number): RangeRequestInit {
  const [from, to] = [prng.below(keys / 2), keys / 2 + prng.below(keys / 2)];
  return {
    ...(prng.below(3) === 0 ? all : { key: keyOf(from), rangeEnd: keyOf(to) }),
    revision: prng.below(3) === 0 ? 0 : current - prng.below(Math.min(current, 3_000)),
    limit: prng.below(2) === 0 ? 0 : prng.below(keys),
    ...(prng.below(2) === 0 ? {} : { sortOrder: prng.below(3), sortTarget: prng.below(5) }),
    keysOnly: prng.below(4) === 0,
    ...(prng.below(4) === 0 ? { minModRevision: prng.below(current) } : {}),
    ...(prng.below(4) === 0 ? { maxCreateRevision: prng.below(current) } : {}),
  };
}

for (const compresses of [false, true]) {
  test(`native threads return the same responses as the apply thread, records ${compresses ? "compressed" : "plain"}`, async (t) => {
    t.diagnostic(`seed ${seed}`);
    const pair = await openPair(t, compresses);
    const { lmdb, memory, caller, memoryCaller } = pair;
    const prng = new SeededPrng(seed);
    const keys = 2_000;
    for (let round = 0; round < 40; round++) {
      for (let i = prng.below(400); i >= 0; i--) change(pair, prng, keys);
      if (prng.below(4) === 0) await lmdb.backend.flush();
      if (prng.below(12) === 0) {
        const revision = memory.store.currentRevision - prng.below(500);
        for (const harness of pair.both) harness.applyAsFollower({ compaction: { revision: Math.max(1, revision) } });
      }
      const request = randomRange(prng, keys, memory.store.currentRevision);
      const expected = memory.range(request);
      const found = await caller.awaitResponse(caller.send(request));
      if (typeof found === "string") assert.equal(found, expected.text);
      else assert.ok(Buffer.from(expected.message).equals(found), `round ${round}: ${JSON.stringify(request)}`);
      const streamed = { ...request, sortOrder: 0, sortTarget: 0, minModRevision: 0, maxCreateRevision: 0 };
      assert.deepEqual(await caller.stream(streamed), await memoryCaller.stream(streamed), JSON.stringify(streamed));
    }
  });
}

test("a sort by value with a limit reads few records on the apply thread, and keeps ties in key order", async (t) => {
  const { lmdb, both, caller, memoryCaller } = await openPair(t);
  const prng = new SeededPrng(seed + 3);
  const puts = Array.from({ length: 5_000 }, (_, i) => ({
    key: keyOf(i),
    value: Buffer.alloc(prng.below(4), prng.below(256)),
  }));
  for (const put of puts) for (const harness of both) harness.applyAsFollower({ put });
  await lmdb.backend.flush();
  const reads = t.mock.method(lmdb.store, "readRevision");
  for (const [sortOrder, sign] of [
    [SortOrder.ASCEND, 1],
    [SortOrder.DESCEND, -1],
  ] as const)
    for (const [limit, keys] of [
      [1, 5_000],
      [30, 5_000],
      [30, 600],
    ] as const) {
      const request = { key: keyOf(0), rangeEnd: keyOf(keys), limit, sortOrder, sortTarget: SortTarget.VALUE };
      const sorted = puts.slice(0, keys).toSorted((a, b) => sign * Buffer.compare(a.value, b.value));
      const expected = [sorted.slice(0, limit).map(({ key }) => String(key)), true, keys];
      reads.mock.resetCalls();
      for (const each of [caller, memoryCaller]) {
        const { kvs, more, count } = decodeRangeResponse((await each.awaitResponse(each.send(request))) as Uint8Array);
        assert.deepEqual([kvs.map(({ key }) => String(Buffer.from(key))), more, count], expected);
      }
      assert.ok(reads.mock.callCount() <= 10 * limit, `${reads.mock.callCount()} reads`);
    }
});

test("a large range is isolated from concurrent puts, deletes, commits and compactions", async (t) => {
  const pair = await openPair(t);
  const { lmdb, memory, caller } = pair;
  const prng = new SeededPrng(seed + 1);
  const keys = 20_000;
  for (let i = 0; i < keys; i++)
    for (const harness of pair.both) harness.applyAsFollower({ put: { key: keyOf(i), value: keyOf(i) } });
  await lmdb.backend.flush();
  const before = memory.range(all).message;
  const first = caller.send(all);
  let rounds = 0;
  const change100 = (): void => {
    rounds++;
    for (let i = 0; i < 100; i++) change(pair, prng, keys);
  };
  const during = await caller.awaitResponse(first, change100);
  assert.ok(rounds > 5, `${rounds} turns`);
  assert.ok(Buffer.from(before).equals(during as Uint8Array));

  const beforeCompaction = memory.range(all).message;
  const second = caller.send(all);
  let compacted = 0;
  const after = await caller.awaitResponse(second, () => {
    change100();
    if (++compacted !== 3) return;
    for (const harness of pair.both)
      harness.applyAsFollower({ compaction: { revision: memory.store.currentRevision } });
  });
  assert.ok(Buffer.from(beforeCompaction).equals(after as Uint8Array));
});

test("a stream splits a message where values become large, and is isolated from concurrent writes", async (t) => {
  const messageBytes = 20_000;
  const pair = await openPair(t, false, { streamMessageBytes: messageBytes });
  const { lmdb, memory, both, caller } = pair;
  const keys = 3_000;
  const valueOf = (i: number): Buffer => (i < 2_000 ? keyOf(i) : Buffer.alloc(3_000, `${i} `));
  for (let i = 0; i < keys; i++)
    for (const harness of both) harness.applyAsFollower({ put: { key: keyOf(i), value: valueOf(i) } });
  await lmdb.backend.flush();
  const frame = t.mock.method(lmdb.backend.reads!, "fetchParts");
  const prng = new SeededPrng(seed + 2);
  for (const limit of [0, 2_100]) {
    const request = { ...all, limit, revision: keys + 1 };
    const expected = decodeRangeResponse(memory.range(request).message);
    const [messages, text] = await caller.stream(request, () => change(pair, prng, keys));
    const parts = messages.map((message) => decodeRangeStreamResponse(message).rangeResponse!);
    assert.deepEqual([{ ...parts.at(-1)!, kvs: parts.flatMap(({ kvs }) => kvs) }, text], [expected, ""]);
    const read = frame.mock.calls.length;
    assert.ok(read > 5, `threads have read ${read} slices`);
    const firstLarge = messages[parts.findIndex(({ kvs }) => kvs.at(-1)!.value.length >= 3_000)]!;
    assert.ok(firstLarge.length < 4 * messageBytes + 4_000, `a message of ${firstLarge.length} bytes`);
  }
});

test("a stream canceled while a thread reads for it does not affect the next stream", async (t) => {
  const { lmdb, both, caller, memoryCaller } = await openPair(t);
  for (let i = 0; i < 3_000; i++)
    for (const harness of both) harness.applyAsFollower({ put: { key: keyOf(i), value: keyOf(i) } });
  const gone = caller.send({ ...all, limit: -1 }, streamMethod);
  while (lmdb.calls.hasWork) lmdb.calls.work();
  assert.equal(lmdb.calls.pendingCalls, 1);
  caller.cancel(gone);
  const next = { key: keyOf(2_000), rangeEnd: keyOf(2_500), limit: -1 };
  assert.deepEqual(await caller.stream(next), await memoryCaller.stream(next));
});

test("while too many replies are unread, paginated ranges are served and unpaginated ones wait", async (t) => {
  const { lmdb, memory, both, caller } = await openPair(t, false, { pendingReplyBytes: () => 300 << 20 });
  for (let i = 0; i < 1_000; i++)
    for (const harness of both) harness.applyAsFollower({ put: { key: keyOf(i), value: keyOf(i) } });
  caller.send(all);
  const page = { ...all, limit: 500 };
  const expected = Buffer.from(memory.range(page).message);
  for (let i = 0; i < 2; i++) assert.ok(expected.equals((await caller.awaitResponse(caller.send(page))) as Uint8Array));
  assert.equal(lmdb.calls.pendingCalls, 1);
});

test("native threads, each hashing some of the records, compute the same hash as the apply thread", async (t) => {
  const { lmdb, memory, both } = await openPair(t);
  const keys = 12_000;
  for (let i = 0; i < keys; i++)
    for (const harness of both) harness.applyAsFollower({ put: { key: keyOf(i), value: keyOf(i) } });
  for (const compacted of [false, true]) {
    if (compacted) for (const harness of both) harness.applyAsFollower({ compaction: { revision: keys / 2 } });
    await lmdb.backend.flush();
    assert.deepEqual(await lmdb.store.hashKv(0), await memory.store.hashKv(0));
  }
});

test("stops reading a large range when the client cancels", async (t) => {
  const { lmdb, caller } = await openPair(t);
  for (let i = 0; i < 10_000; i++) lmdb.applyAsFollower({ put: { key: keyOf(i) } });
  const gone = caller.send(all);
  await caller.turn();
  caller.cancel(gone);
  while (lmdb.calls.pendingCalls > 0) await caller.turn();
  const next = await caller.awaitResponse(caller.send(all));
  assert.equal(decodeRangeResponse(next as Uint8Array).kvs.length, 10_000);
});

for (const request of [all, { key: keyOf(77) }])
  test(`a corrupt record in a ${request === all ? "list" : "get"} causes the usual fatal error`, async (t) => {
    const { dbPath, lmdb, caller } = await openPair(t, false, { hasSpareCores: true });
    for (let i = 0; i < 500; i++)
      lmdb.applyAsFollower({ put: { key: keyOf(i), value: Buffer.from(`value ${i} of a record`) } });
    await lmdb.backend.flush();
    const bytes = readFileSync(dbPath);
    const fd = openSync(dbPath, "r+");
    for (let at = bytes.indexOf("value 77 "); at !== -1; at = bytes.indexOf("value 77 ", at + 1)) {
      writeSync(fd, Buffer.from("value 78 "), 0, 9, at);
    }
    closeSync(fd);
    makeTurnBusy(lmdb);
    caller.send(request);
    while (lmdb.failures.length === 0) {
      lmdb.calls.beginTurn();
      lmdb.calls.work();
      await turn();
    }
    const [failure] = lmdb.failures;
    assert.ok(failure instanceof StoreCorruptError);
    // The first key was created at revision 2.
    assert.match(failure.message, /^backend: revision 79\.0 of the bucket "key" fails its checksum/);
  });

for (const [kind, request, method] of [
  ["ranges", all, rangeMethod],
  ["ranges of keys only", { ...all, keysOnly: true }, rangeMethod],
  ["range streams", { ...all, limit: -1 }, streamMethod],
] as const) {
  test(`a list does not wait for 100 ${kind} of another connection`, async (t) => {
    const { lmdb, caller } = await openPair(t);
    for (let i = 0; i < 10_000; i++) lmdb.applyAsFollower({ put: { key: keyOf(i) } });
    const others = Array.from({ length: 100 }, () => caller.send(request, method, 1));
    await caller.turn();
    const callId = caller.send(request, method, 2);
    const ended: number[] = [];
    while (!ended.includes(callId)) {
      for (const reply of await caller.turn())
        if (reply.kind === ReplyKind.End || reply.kind === ReplyKind.MessageAndEnd) ended.push(reply.callId);
    }
    // One reader thread may be descheduled while the others work.
    assert.ok(ended.indexOf(callId) < 20, `${ended.indexOf(callId)} lists ended first`);
    for (const each of others) caller.cancel(each);
    while (lmdb.calls.pendingCalls > 0) await caller.turn();
  });
}

function randomShortRange(prng: SeededPrng, keys: number, current: number): RangeRequestInit {
  const from = prng.below(keys);
  const options: RangeRequestInit[] = [
    { revision: current - prng.below(50) },
    { limit: prng.below(12) - 1 },
    { sortOrder: prng.below(3), sortTarget: prng.below(5) },
    { minModRevision: prng.below(current) },
    { keysOnly: true },
    { countOnly: true },
  ];
  const end = prng.below(2) === 0 ? {} : { rangeEnd: keyOf(from + prng.below(15) - 1) };
  return { key: keyOf(from), ...end, ...options[prng.below(12)] };
}

for (const compresses of [false, true]) {
  test(`a busy turn passes short ranges to native threads, records ${compresses ? "compressed" : "plain"}`, async (t) => {
    const pair = await openPair(t, compresses, { hasSpareCores: true });
    const { lmdb, memory, caller } = pair;
    const respond = t.mock.method(lmdb.backend.reads!, "respond");
    const prng = new SeededPrng(seed);
    const keys = 300;
    for (let round = 0; round < 10; round++) {
      for (let i = 0; i < 200; i++) change(pair, prng, keys);
      await lmdb.backend.flush();
      for (let i = 0; i < 30; i++) change(pair, prng, keys);
      const expected = new Map<number, Uint8Array>();
      for (let i = 0; i < 200; i++) {
        const request = randomShortRange(prng, keys, memory.store.currentRevision);
        expected.set(caller.send(request), memory.range(request).message);
      }
      while (expected.size > 0) {
        for (const { callId, message } of await caller.turn()) {
          assert.deepEqual(message, expected.get(callId));
          expected.delete(callId);
        }
      }
    }
    const passedOn = respond.mock.calls.reduce((sum, call) => sum + call.arguments[0].length, 0);
    assert.ok(passedOn > 500 && passedOn > 10 * respond.mock.callCount(), `${passedOn} ranges`);
    assert.equal(lmdb.applier.counts.ranges, memory.applier.counts.ranges);
  });
}

test("gets that arrive together are passed on from the first, unless they are little work", async (t) => {
  const { lmdb, caller } = await openPair(t, false, { hasSpareCores: true });
  lmdb.applyAsFollower({ put: { key: keyOf(1), value: Buffer.alloc(4000) } });
  await lmdb.backend.flush();
  const get = callRecord(gatewayCallBit + 1, rangeMethod, encodeRangeRequest({ key: keyOf(1) }));
  const servedAtOnce = (count: number): number => {
    lmdb.accept(concat(Array.from({ length: count }, () => get)));
    return lmdb.takeReplies().length;
  };
  assert.deepEqual([3, 8].map(servedAtOnce), [3, 0]);
  for (let pending = 8; pending > 0;) pending -= (await caller.turn()).length;
});

test("the apply thread serves a get itself when it is idle, or the others are behind", async (t) => {
  const { lmdb, caller } = await openPair(t, false, { hasSpareCores: true });
  const key = keyOf(1);
  lmdb.applyAsFollower({ put: { key, value: Buffer.alloc(200_000) } });
  await lmdb.backend.flush();
  const isServedAtOnce = (isBusy = true): boolean => {
    if (isBusy) makeTurnBusy(lmdb);
    const callId = caller.send({ key });
    return lmdb.takeReplies().some((reply) => reply.callId === callId);
  };
  assert.ok(isServedAtOnce(false));
  t.mock.method(lmdb.authorizer, "checkRead", () => ErrPermissionDenied, { times: 1 });
  assert.ok(isServedAtOnce(), "a denied get");
  let pending = 0;
  while (pending < 200 && !isServedAtOnce()) pending++;
  assert.equal(pending, 84, "16 MiB");
  while (pending > 0) pending -= (await caller.turn()).length;
});
