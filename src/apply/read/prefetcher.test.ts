/** Tests reads of records that are not in the page cache. */
import assert from "node:assert/strict";
import { closeSync, openSync, readFileSync, rmSync, statfsSync, writeSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { SeededPrng } from "../../platform/base/index.js";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import { ErrCompacted } from "../../proto/errors/index.js";
import { CallKind, majorPageFaults, writeThrough } from "../../platform/native/index.js";
import {
  decodeRangeResponse,
  encodeRangeRequest,
  encodeTxnRequest,
  OpKind,
  rangeOp,
  type RangeRequestInit,
  type TxnRequestInit,
} from "../../proto/index.js";
import { LmdbBackend, lmdbBackendDefaults } from "../../storage/backend/index.js";
import { callRecord, type Reply } from "../../platform/native/batches.test-support.js";
import { concat, methods, Harness } from "../harness.test-support.js";
import { RecordsToRead } from "./records-to-read.js";

const ext4 = 0xef53;
const [rangeMethod, txnMethod] = [methods.indexOf("range"), methods.indexOf("txn")];
const keyOf = (i: number): Buffer => Buffer.from(`k${i}`);
/** Some values are large enough to need overflow pages. */
const valueOf = (i: number): Buffer => Buffer.alloc(i % 300 === 0 ? 200_000 : 1000, `${i} `);
const valueIn = ({ message }: Reply): Buffer => Buffer.from(decodeRangeResponse(message).kvs[0]!.value);

/** Opens a harness with `keys` keys flushed to disk. */
async function openHarness(t: TestContext, keys: number, waits: () => number): Promise<[Harness, string]> {
  const dir = createTemporaryDir();
  const dbPath = join(dir, "db");
  const backend = LmdbBackend.open({ ...lmdbBackendDefaults, dbPath, onFatal: (error) => assert.fail(error) });
  const harness = await Harness.open({ backend, majorPageFaults: waits });
  t.after(async () => {
    harness.compactor.stop();
    await backend.close();
    rmSync(dir, { recursive: true });
  });
  for (let i = 0; i < keys; i++) harness.applyAsFollower({ put: { key: keyOf(i), value: valueOf(i) } });
  await backend.flush();
  return [harness, dbPath];
}

/** Sends the requests with call IDs from 1, and returns the responses produced in the same turn. */
function sendRanges(harness: Harness, requests: readonly RangeRequestInit[]): Reply[] {
  harness.calls.beginTurn();
  harness.accept(concat(requests.map((request, i) => callRecord(i + 1, rangeMethod!, encodeRangeRequest(request)))));
  return harness.takeReplies();
}

async function laterReplies(harness: Harness): Promise<Reply[]> {
  const replies: Reply[] = [];
  while (harness.calls.pendingCalls > 0) {
    await turn();
    harness.calls.beginTurn();
    harness.calls.work();
    replies.push(...harness.takeReplies());
  }
  return replies;
}

test("after the first major page fault, other threads do the disk reads", async (t) => {
  const [harness, path] = await openHarness(t, 12_000, majorPageFaults);
  if (statfsSync(path).type !== ext4) return t.skip("other file systems have no disk or use their own cache");
  const file = await open(path);
  await writeThrough(file.fd, (await file.stat()).size);
  await file.close();
  const keyNumbers = Array.from({ length: 200 }, (_, i) => ((i * 77) % 200) * 60);
  const before = majorPageFaults();
  const immediate = sendRanges(
    harness,
    keyNumbers.map((i) => ({ key: keyOf(i) })),
  );
  const replies = [...immediate, ...(await laterReplies(harness))];
  const waits = majorPageFaults() - before;
  assert.equal(replies.length, keyNumbers.length);
  for (const reply of replies) assert.deepEqual(valueIn(reply), valueOf(keyNumbers[reply.callId - 1]!));
  assert.ok(waits < keyNumbers.length / 2, `${waits} major page faults`);
});

test("a deferred get sees the store as of when it is served, and does not block other gets", async (t) => {
  let waits = 0;
  const [harness] = await openHarness(t, 10, () => waits);
  waits++;
  assert.equal(sendRanges(harness, [{ key: keyOf(0) }]).length, 1);
  harness.applyAsFollower({ put: { key: keyOf(9), value: valueOf(1) } });
  const previous = harness.store.currentRevision;
  const immediate = sendRanges(harness, [
    { key: keyOf(1) },
    { key: keyOf(2), revision: previous },
    { key: keyOf(3), countOnly: true },
    { key: keyOf(9) },
    { key: keyOf(10) },
    { key: keyOf(4), revision: previous + 1 },
  ]);
  assert.deepEqual(
    immediate.map(({ callId }) => callId),
    [3, 4, 5, 6],
    "only the gets that need no disk read are served immediately",
  );
  harness.applyAsFollower({ put: { key: keyOf(1), value: valueOf(7) } });
  harness.applyAsFollower({ compaction: { revision: previous + 1 } });
  const [changed, compacted] = (await laterReplies(harness)).toSorted((a, b) => a.callId - b.callId);
  assert.deepEqual(valueIn(changed!), valueOf(7));
  assert.equal(compacted!.text, ErrCompacted.message);
});

test("small ranges and read-only transactions are deferred too, but not large ranges", async (t) => {
  let waits = 0;
  const [harness] = await openHarness(t, 200, () => waits);
  waits++;
  sendRanges(harness, [{ key: keyOf(0) }]);
  const range = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
  sendRanges(harness, [range]);
  assert.equal(harness.calls.prefetcher.pending, 0);
  await laterReplies(harness);
  assert.deepEqual(sendRanges(harness, [{ ...range, limit: 20 }]), []);
  harness.accept(callRecord(2, txnMethod!, encodeTxnRequest({ success: [rangeOp({ key: keyOf(5) })] })));
  assert.equal(harness.calls.prefetcher.pending, 21);
  const nest = (value: TxnRequestInit): TxnRequestInit => ({ failure: [{ request: { case: "requestTxn", value } }] });
  harness.accept(callRecord(4, txnMethod!, encodeTxnRequest(nest(nest({ success: [rangeOp({ key: keyOf(7) })] })))));
  assert.equal(harness.calls.prefetcher.pending, 22);
  harness.accept(callRecord(3, rangeMethod!, encodeRangeRequest({ key: keyOf(6) })));
  harness.accept(callRecord(3, rangeMethod!, new Uint8Array(0), CallKind.Cancel));
  assert.equal((await laterReplies(harness)).length, 3, "the canceled call is not served");
});

test("prefetches only for the first of very many nested transactions", async (t) => {
  const [harness] = await openHarness(t, 2, () => 0);
  const records = new RecordsToRead(harness.store, harness.watches);
  const value = { success: Array.from({ length: 60 }, (_, i) => rangeOp({ key: keyOf(i % 2) })) };
  const txn = encodeTxnRequest({
    success: Array.from({ length: 60 }, () => ({ request: { case: "requestTxn", value } })),
  });
  records.add(OpKind.Txn, txn, 0, txn.length, true);
  assert.equal(records.revisions.length / 2, 6 * 60);
});

test("stops deferring gets after a run of page cache hits", async (t) => {
  let waits = 0;
  const [harness] = await openHarness(t, 2, () => waits);
  waits++;
  const get = [{ key: keyOf(1) }];
  sendRanges(harness, get);
  let deferred = 0;
  for (; sendRanges(harness, get).length === 0; deferred++) {
    assert.ok(deferred < 1000, "prefetching did not stop");
    assert.equal((await laterReplies(harness)).length, 1);
  }
  assert.ok(deferred >= 8, `${deferred} gets were deferred`);
});

test("leaves out records that are much newer than all misses, until the thread has a page fault", async (t) => {
  const [harness] = await openHarness(t, 1000, () => 0);
  const { prefetcher } = harness.calls;
  let evictedMainMax = 200;
  let loaded: readonly number[] = [];
  t.mock.method(harness.backend as LmdbBackend, "prefetchRecords", (at: number[], done: (miss: boolean) => void) => {
    loaded = at.filter((_, i) => i % 2 === 0);
    done(loaded.some((main) => main <= evictedMainMax));
    return true;
  });
  const load = (...mains: number[]): readonly number[] => {
    loaded = [];
    prefetcher.beginRecords(
      mains.flatMap((main) => [main, 0]),
      () => {},
    );
    return loaded;
  };
  prefetcher.turnOn();
  assert.deepEqual(load(200, 500, 700, 900), [200, 500, 700, 900]);
  for (let i = 0; i < 256; i++) load(200, 500, 700, 900);
  assert.deepEqual([load(200, 500, 700, 900), load(900)], [[200, 500], []]);
  evictedMainMax = 500;
  load(500);
  assert.deepEqual(load(700, 900), [700], "a newer miss takes effect at once");
  prefetcher.turnOn();
  assert.deepEqual(load(900), [900]);
  for (let i = 0; i < 256; i++) load(200, 500, 700, 900);
  assert.deepEqual(load(850, 900), [850], "after a page fault, the estimate is half of what it was");
});

test("serves gets directly if they are large or exceed the prefetch limit", async (t) => {
  let waits = 0;
  const [harness] = await openHarness(t, 2, () => waits);
  const longKey = Buffer.alloc(5000, "k");
  harness.applyAsFollower({ put: { key: longKey, value: valueOf(1) } });
  await harness.backend.flush();
  waits++;
  const get = { key: keyOf(1) };
  sendRanges(harness, [get]);
  assert.equal(sendRanges(harness, [{ key: longKey }]).length, 1);
  let immediate = 0;
  for (let i = 0; i < 4100; i++) {
    harness.calls.beginTurn();
    harness.accept(callRecord(i + 1, rangeMethod!, encodeRangeRequest(get)));
    immediate += harness.takeReplies().length;
  }
  assert.deepEqual([immediate, harness.calls.pendingCalls], [4, 4096]);
  assert.equal((await laterReplies(harness)).length, 4096);
});

test("a prefetch completes whatever the file contains, since LMDB may be writing to it", async (t) => {
  const keys = 40;
  const [harness, path] = await openHarness(t, keys, () => 0);
  const original = readFileSync(path);
  const file = openSync(path, "r+");
  const random = new SeededPrng(1);
  const pageBytes = 4096;
  /** Offsets of the pages that have a header. The contents of the first value's overflow pages are never examined. */
  const pages = Array.from({ length: original.length / pageBytes }, (_, i) => i * pageBytes).filter(
    (at) => original.readBigUInt64LE(at) === BigInt(at / pageBytes) && original[at + 18] !== 0,
  );
  const fetched = (...mains: number[]): Promise<unknown> =>
    new Promise((resolve) =>
      assert.ok(
        harness.backend.prefetchRecords!(
          mains.flatMap((main) => [main, 0]),
          resolve,
        ),
      ),
    );
  try {
    for (let round = 0; round < 2000; round++) {
      const at = pages[random.below(pages.length)]!;
      // Keep the page number, but sometimes use another page's nodes. Corrupt bytes near both ends, where page headers
      // and small nodes are.
      const from = round % 4 === 0 ? pages[random.below(pages.length)]! : at;
      const page = Buffer.concat([original.subarray(at, at + 8), original.subarray(from + 8, from + pageBytes)]);
      for (let i = 0; i < 4; i++)
        page[(pageBytes + 64 - random.below(i === 0 ? 64 : 400)) % pageBytes] = random.below(256);
      writeSync(file, page, 0, pageBytes, at);
      await fetched(2 + random.below(keys), 2);
      writeSync(file, original, at, pageBytes, at);
    }
  } finally {
    writeSync(file, original, 0, original.length, 0);
    closeSync(file);
  }
  assert.deepEqual(valueIn(sendRanges(harness, [{ key: keyOf(0) }])[0]!), valueOf(0));
});

test("a turn ends early when its reads wait for the disk, so that its responses are sent", async (t) => {
  let [waits, step] = [0, 0];
  const [harness] = await openHarness(t, 2, () => (waits += step));
  // A request of this size is not prefetched.
  const txn = encodeTxnRequest({ success: [rangeOp({ key: Buffer.alloc(5000, "k") })] });
  const inOneTurn = (): number => {
    harness.calls.beginTurn();
    harness.accept(concat(Array.from({ length: 100 }, (_, i) => callRecord(i + 1, txnMethod!, txn))));
    const answered = harness.takeReplies().length;
    assert.equal(answered + harness.finishReads().length, 100);
    return answered;
  };
  assert.equal(inOneTurn(), 100);
  step = 1;
  // Each read takes one millisecond on the harness clock.
  assert.equal(inOneTurn(), 4);
});
