/** Tests the compactor's pacing, what it waits for, and its metrics. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { encodeInternalRaftRequest } from "../../proto/index.js";
import { Harness, type HarnessOptions } from "../harness.test-support.js";

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Opens a store with one key that has the given number of revisions, starting at 2. */
async function open(revisions: number, options: HarnessOptions = {}): Promise<Harness> {
  const harness = await Harness.open(options);
  for (let i = 0; i < revisions; i++) harness.applyAsFollower({ put: { key: Buffer.from("k") } });
  return harness;
}

function compact(harness: Harness, revision: number): void {
  const entry = encodeInternalRaftRequest({ compaction: { revision, physical: true }, header: { ID: 5n } });
  harness.applyEntries([entry], [1]);
}

function recordsOf(harness: Harness): number {
  let records = 0;
  harness.backend.scanRecords({ main: 0, sub: 0 }, { records: 10_000, bytes: 1e6 }, { visit: () => records++ });
  return records;
}

/** Waits until the compaction is done, and returns the number of responses. */
async function awaitResponseCount(harness: Harness): Promise<number> {
  for (let turns = 0, idleTurns = 0; idleTurns < 10; turns++) {
    assert.ok(turns < 10_000, "the compaction did not finish");
    await turn();
    idleTurns = harness.store.pendingCompactions.length === 0 ? idleTurns + 1 : 0;
  }
  assert.deepEqual(harness.failures, []);
  return harness.takeReplies().length;
}

test("honors --compaction-batch-limit and --compaction-sleep-interval", async () => {
  const slept: number[] = [];
  const left: number[] = [];
  const harness: Harness = await open(250, {
    compactionBatchLimit: 100,
    compactionSleepMs: 25,
    compactionSleep: (milliseconds) => {
      slept.push(milliseconds);
      left.push(recordsOf(harness));
      return turn();
    },
  });
  compact(harness, 251);
  assert.equal(await awaitResponseCount(harness), 1);
  assert.deepEqual(
    [slept, left],
    [
      [25, 25],
      [150, 50],
    ],
  );
});

test("without those options, flushes less often, unless requests are slow", async (t) => {
  const flushesWith = async (latencyMs: number): Promise<number> => {
    const harness = await open(4000);
    const flush = t.mock.method(harness.backend, "flush");
    compact(harness, 4001);
    for (let i = 0; i < 10; i++) harness.metrics.observeRequest("Range", true, 0, latencyMs);
    assert.equal(await awaitResponseCount(harness), 1);
    return flush.mock.callCount();
  };
  // One flush precedes the removals, and one follows them.
  assert.deepEqual([await flushesWith(1), await flushesWith(1000)], [2, 4]);
});

test("removes nothing while an entry is partly applied", async () => {
  const harness = await open(100);
  harness.isEntryOpen = true;
  compact(harness, 101);
  for (let turns = 0; turns < 50; turns++) await turn();
  assert.equal(recordsOf(harness), 100);
  harness.isEntryOpen = false;
  assert.equal(await awaitResponseCount(harness), 1);
  assert.equal(recordsOf(harness), 1);
});

test("abandons and restarts a compaction when the store is replaced", async () => {
  const lines: string[] = [];
  const logger = { ...silentLogger, info: (line: string) => void lines.push(line), named: () => logger };
  const harness = await open(100, { compactionBatchLimit: 10, logger });
  compact(harness, 101);
  for (let turns = 0; recordsOf(harness) === 100; turns++) {
    assert.ok(turns < 1000, "nothing was removed");
    await turn();
  }
  harness.compactor.restored();
  assert.equal(await awaitResponseCount(harness), 1);
  assert.equal(recordsOf(harness), 1);
  assert.equal(lines.filter((line) => line === "finished scheduled compaction").length, 1);
  assert.equal(lines.filter((line) => line === "compact tree index").length, 2);
});

test("reports total, pause and index durations, removed keys, and the completion time", async () => {
  const harness = await open(100, { compactionBatchLimit: 40 });
  compact(harness, 101);
  await awaitResponseCount(harness);
  const text = harness.registry.text();
  const valueOf = (name: string): number => Number(new RegExp(`^${name} (.*)$`, "m").exec(text)?.[1]);
  const counted = ["db_compaction_total", "db_compaction_pause", "index_compaction_pause"].map((name) =>
    valueOf(`etcd_debugging_mvcc_${name}_duration_milliseconds_count`),
  );
  assert.deepEqual(counted, [1, 3, 1]);
  assert.equal(valueOf("etcd_debugging_mvcc_db_compaction_keys_total"), 99);
  // The harness clock started at this second and has advanced less than 1,000 ms.
  assert.equal(valueOf("etcd_debugging_mvcc_db_compaction_last"), 1.7e9);
});

test("a paused compaction does not busy-wait", async () => {
  const harness = await open(10);
  let turns = 0;
  await harness.compactor.withoutCompaction(async () => {
    compact(harness, 11);
    await turn();
    const before = harness.compactorTurns;
    for (; turns < 50; turns++) await turn();
    assert.ok(harness.compactorTurns - before <= 1, `${harness.compactorTurns - before} turns`);
    assert.equal(recordsOf(harness), 10);
  });
  assert.equal(await awaitResponseCount(harness), 1);
  assert.equal(recordsOf(harness), 1);
});
