/** Tests the check of all records on an LMDB file, alone and together with compactions. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { SeededPrng } from "../../platform/base/index.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { LmdbBackend, lmdbBackendDefaults, StoreCorruptError, summarizeRecords } from "../../storage/backend/index.js";
import { Harness } from "../harness.test-support.js";
import { RecordCheck } from "./record-check.js";

const all = { records: Infinity, bytes: Infinity };

/** Opens a store of several tree levels, with inline values, overflow pages and tombstones. */
async function openHarness(t: TestContext, compresses = false): Promise<{ harness: Harness; dbPath: string }> {
  const dbPath = join(temporaryDirOf(t), "db");
  const backend = LmdbBackend.open({
    ...lmdbBackendDefaults,
    dbPath,
    compresses,
    onFatal: (error) => assert.fail(error),
  });
  const harness = await Harness.open({ backend, compactionBatchLimit: 100 });
  t.after(async () => {
    harness.compactor.stop();
    await backend.close();
  });
  const prng = new SeededPrng(1);
  for (let i = 0; i < 3000; i++) {
    const key = Buffer.from(`k${prng.below(500)}`);
    const value = Buffer.alloc(i % 500 === 0 ? 300_000 : prng.below(5000), `value ${i} `);
    harness.applyAsFollower(prng.below(10) === 0 ? { deleteRange: { key } } : { put: { key, value } });
    if (i % 500 === 0) await backend.flush();
  }
  await backend.flush();
  return { harness, dbPath };
}

async function failureOf(harness: Harness): Promise<unknown> {
  let isChecked = false;
  void harness.compactor.checkRecords().then(() => (isChecked = true));
  while (harness.failures.length === 0) {
    assert.equal(isChecked, false);
    await turn();
  }
  return harness.failures[0];
}

for (const compresses of [false, true]) {
  test(`reader threads summarize the same records as a scan (compression: ${compresses})`, async (t) => {
    const { backend } = (await openHarness(t, compresses)).harness;
    const expected = summarizeRecords(backend, { main: 0, sub: 0 }, all);
    for (const limits of [
      { records: 7, bytes: 1 << 20 },
      { records: 1000, bytes: 20_000 },
      { records: 5000, bytes: 1 << 30 },
    ]) {
      const [position, found] = [{ main: 0, sub: 0 }, [] as unknown[]];
      for (let records; (records = await backend.verifyRecords(position, limits)).length > 0;) found.push(...records);
      assert.deepEqual(found, expected);
    }
  });
}

test("a check finishes although writes continue and a compaction is always pending", async (t) => {
  const { harness } = await openHarness(t);
  const { compactor, store } = harness;
  const state = { isChecked: false, compactions: 0 };
  void compactor.checkRecords().then(() => (state.isChecked = true));
  await turn();
  await turn();
  assert.equal(compactor.isRunning, false, "a check alone is not reported as a compaction");
  while (!state.isChecked) {
    assert.deepEqual(harness.failures, []);
    harness.applyAsFollower({ put: { key: Buffer.from("k1"), value: Buffer.from("new") } });
    if (store.pendingCompactions.length < 2) {
      assert.ok(++state.compactions < 5, "the check is starved");
      harness.applyAsFollower({ compaction: { revision: 500 * state.compactions } });
    }
    await turn();
  }
  assert.deepEqual(harness.failures, []);
});

test("a check accounts for the records that a compaction removes ahead of it", async (t) => {
  const { harness } = await openHarness(t);
  const { backend, store } = harness;
  const check = new RecordCheck(backend, store);
  assert.equal(await check.read({ records: 100, bytes: Infinity }), 100);
  for (const [i, record] of summarizeRecords(backend, { main: 0, sub: 0 }, all).entries()) {
    if (i % 2 === 1 && i !== 99) continue;
    backend.deleteRecord(record.main, record.sub, record.tombstone, record);
    check.removed(record);
  }
  await backend.flush();
  let slices = 0;
  while ((await check.read({ records: 1000, bytes: Infinity })) !== 0) slices++;
  assert.equal(slices, 2);
});

test("a check detects a flipped bit", async (t) => {
  const { harness, dbPath } = await openHarness(t);
  const file = readFileSync(dbPath);
  file[file.indexOf("value 1500 value") + 100_000]! ^= 1;
  writeFileSync(dbPath, file, { flag: "r+" });
  const failure = await failureOf(harness);
  assert.ok(failure instanceof StoreCorruptError);
  assert.match(failure.message, /revision \d+\.0 of the bucket "key" fails its checksum/);
});

test("a check detects that intact records are not those of the digest", async (t) => {
  const { harness } = await openHarness(t);
  const [first, second] = summarizeRecords(harness.backend, { main: 0, sub: 0 }, all);
  harness.backend.deleteRecord(first!.main, first!.sub, first!.tombstone, second);
  const failure = await failureOf(harness);
  assert.ok(failure instanceof StoreCorruptError);
  assert.match(failure.message, /lost or stale records/);
});
