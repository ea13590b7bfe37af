import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { EntryBatch, normalEntryTypes, silentLogger, type Logger } from "../platform/base/index.js";
import { createTemporaryDir, temporaryDirOf } from "../platform/base/temporary-dir.test-support.js";
import { Registry } from "../platform/metrics/index.js";
import { CallKind, crc32c, Mailbox } from "../platform/native/index.js";
import {
  decodeRangeResponse,
  encodeInternalRaftRequest,
  encodeRangeRequest,
  encodeWatchRequest,
} from "../proto/index.js";
import { LmdbBackend, lmdbBackendDefaults, MemoryBackend } from "../storage/backend/index.js";
import { ApplyThread } from "./apply-thread.js";
import { callRecord, parseReplies, ReplyJoiner, type Reply } from "../platform/native/batches.test-support.js";
import { Harness, methods } from "./harness.test-support.js";
import { ApplyMessageKind, ApplyMessageWriter } from "./messages/messages.js";

/** The responses that were sent together, and the number of lease events that had been sent before them. */
interface SentResponses {
  readonly responses: number;
  readonly bytes: number;
  readonly reported: number;
}

function startThread(
  dir: string,
  fromMain: Mailbox,
  overrides: Partial<Parameters<typeof ApplyThread.start>[1]>,
): Promise<ApplyThread> {
  return ApplyThread.start(
    {
      backendPath: join(dir, "db"),
      snapshotDir: dir,
      memberId: 1n,
      clusterId: 1n,
      methods,
      toApply: fromMain.handle,
      toMain: 0,
      quotaBackendBytes: 0,
      backendBatchLimit: 10_000,
      backendBatchIntervalMs: 0,
      maxLearners: 1,
      warningApplyDurationMs: Infinity,
      logLevel: "error",
    },
    {
      post: (message) => assert.ifError(message.type === "fatal" ? message.message : null),
      fromMain,
      toMain: { send: () => true },
      reply: () => {},
      crc32c,
      schedule: (run) => void setImmediate(run),
      clock: performance,
      registry: new Registry(),
      logger: silentLogger,
      ...overrides,
    },
  );
}

function sendCalls(fromMain: Mailbox, calls: readonly Uint8Array[]): void {
  const writer = new ApplyMessageWriter();
  writer.beginCalls({ raftTerm: 1, minAppliedIndex: 0, commitIndex: 0, leaderId: 1n, startMs: 0 });
  for (const record of calls) writer.appendCall(record, 0, record.length);
  writer.finishCalls();
  assert.ok(fromMain.send(writer.bytes, writer.length));
}

/** Sends one batch of entries. The call ID of each is its index. */
function sendEntries(fromMain: Mailbox, firstIndex: number, entries: readonly Uint8Array[]): void {
  const callIds = Uint32Array.from(entries, (_, i) => firstIndex + i);
  let end = 0;
  const ends = Uint32Array.from(entries, ({ length }) => (end += length));
  const types = normalEntryTypes(entries.length);
  const batch = new EntryBatch({ term: 1, firstIndex, types, ends, bytes: Buffer.concat(entries) });
  const writer = new ApplyMessageWriter();
  writer.entries(batch, callIds, 0, batch.term);
  assert.ok(fromMain.send(writer.bytes, writer.length));
}

/** Runs an apply thread on the call records, and then on one batch of entries whose call IDs start at 1. */
async function run(
  t: TestContext,
  entries: readonly Uint8Array[],
  calls: readonly Uint8Array[] = [],
): Promise<SentResponses[]> {
  const dir = createTemporaryDir();
  const fromMain = new Mailbox(1 << 20);
  let reported = 0;
  const sent: SentResponses[] = [];
  const send = (bytes: Uint8Array): boolean => {
    const message = Buffer.from(bytes);
    if (message.readUInt32LE(0) === ApplyMessageKind.Leases) reported += message.readUInt32LE(4);
    return true;
  };
  const reply = (bytes: Uint8Array, length: number): void => {
    sent.push({ responses: parseReplies(bytes, length).length, bytes: length, reported });
  };
  const thread = await startThread(dir, fromMain, { toMain: { send }, reply });
  t.after(() => {
    fromMain.close();
    rmSync(dir, { recursive: true });
  });

  sendCalls(fromMain, calls);
  await thread.settled();
  sendEntries(fromMain, 1, entries);
  await thread.handle({ type: "stop" });
  return sent;
}

const grant = (id: number): Uint8Array =>
  encodeInternalRaftRequest({ header: { ID: BigInt(id) }, leaseGrant: { ID: BigInt(id), TTL: 60 } });

test("the main thread learns of each lease before its grant is acknowledged, also within a large batch", async (t) => {
  const sent = await run(
    t,
    Array.from({ length: 2000 }, (_, i) => grant(i + 1)),
  );
  let acknowledged = 0;
  for (const { responses, reported } of sent) assert.equal(reported, (acknowledged += responses));
  assert.equal(acknowledged, 2000);
  assert.ok(sent.length > 1, "the responses were sent in parts");
});

test("the main thread learns of a lease before a watcher sees a key with it, also within a batch", async (t) => {
  const [key, value] = [Buffer.from("key"), Buffer.alloc(50_000)];
  const watch = methods.indexOf("watch");
  // Each stream gets other events next to the large one, so that the responses cannot share their bytes.
  const others = Array.from({ length: 40 }, (_, i) => Buffer.from([...key, i]));
  const streams = others.map((rangeEnd, i) => [
    callRecord(100 + i, watch, new Uint8Array(0)),
    callRecord(
      100 + i,
      watch,
      encodeWatchRequest({ requestUnion: { case: "createRequest", value: { key, rangeEnd } } }),
      CallKind.Message,
    ),
  ]);
  const puts = [{ key, value, lease: 1n }, ...others.map((other) => ({ key: other }))];
  const success = puts.map((each) => ({ request: { case: "requestPut" as const, value: each } }));
  const put = encodeInternalRaftRequest({ header: { ID: 2n }, txn: { success } });
  const withEvents = (await run(t, [grant(1), put], streams.flat())).filter(({ bytes }) => bytes > value.length);
  assert.ok(withEvents.length > 1, "the events were sent in parts");
  assert.equal(withEvents[0]!.reported, 1);
});

test("a compaction waits for a long read of an earlier revision", async (t) => {
  const [keyCount, readId] = [500, 9000];
  const all = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
  const fromMain = new Mailbox(1 << 20);
  t.after(() => fromMain.close());
  const joiner = new ReplyJoiner(() => true);
  const replies: Reply[] = [];
  const thread = await startThread(temporaryDirOf(t), fromMain, {
    openBackend: () => new MemoryBackend(),
    // The read then takes far more turns than the compaction.
    limits: { calls: { readSlice: { keys: 1, bytes: 1 << 20 } } },
    reply: (bytes, length) => void replies.push(...joiner.parse(bytes, length)),
  });
  const header = { ID: 1n };
  const put = (i: number): Uint8Array => encodeInternalRaftRequest({ header, put: { key: Buffer.from(`k${i}`) } });
  const puts = Array.from({ length: keyCount }, (_, i) => put(i));
  sendEntries(fromMain, 1, puts);
  const revision = await thread.settled();
  sendCalls(fromMain, [callRecord(readId, methods.indexOf("range"), encodeRangeRequest(all))]);
  thread.wake();
  await turn();
  sendEntries(fromMain, keyCount + 1, [
    encodeInternalRaftRequest({ header, deleteRange: all }),
    encodeInternalRaftRequest({ header, compaction: { revision: revision + 1, physical: true } }),
  ]);
  for (let turns = 0; replies.length < keyCount + 3; turns++) {
    assert.ok(turns < 10_000, "a call got no response");
    await turn();
  }
  await thread.handle({ type: "stop" });
  const last = replies.slice(keyCount);
  assert.deepEqual(
    last.map(({ callId, code }) => [callId, code]),
    [
      [keyCount + 1, 0],
      [readId, 0],
      [keyCount + 2, 0],
    ],
  );
  assert.equal(decodeRangeResponse(last[1]!.message).kvs.length, keyCount);
});

test("resumes an interrupted compaction at startup", async (t) => {
  const dir = temporaryDirOf(t);
  const backend = LmdbBackend.open({ dbPath: join(dir, "db"), ...lmdbBackendDefaults, onFatal: assert.ifError });
  const harness = await Harness.open({ backend });
  harness.compactor.stop();
  for (let i = 0; i < 3; i++) harness.applyAsFollower({ put: { key: Buffer.from("key") } });
  harness.applyAsFollower({ compaction: { revision: 4 } });
  await backend.flush();
  await backend.close();

  const messages: string[] = [];
  const logger: Logger = { ...silentLogger, info: (message) => void messages.push(message), named: () => logger };
  const fromMain = new Mailbox(1 << 20);
  t.after(() => fromMain.close());
  const thread = await startThread(dir, fromMain, { logger });
  await thread.handle({ type: "stop" });
  assert.ok(messages.includes("resume scheduled compaction"), messages.join());
});
