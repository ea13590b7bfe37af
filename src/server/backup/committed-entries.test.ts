import assert from "node:assert/strict";
import { test } from "node:test";
import { readBatches } from "../../backup/index.js";
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import { CommittedEntries } from "./committed-entries.js";

const batchOf = (firstIndex: number, count: number, entryBytes = 10): EntryBatch =>
  new EntryBatch({
    term: 3,
    firstIndex,
    types: new Uint8Array(count).fill(EntryType.Normal),
    ends: Uint32Array.from({ length: count }, (_, i) => (i + 1) * entryBytes),
    bytes: new Uint8Array(count * entryBytes).fill(firstIndex),
  });

/**
 * Summarizes the part that starts at `index`: the index, revision and time at its end, and the index range of each
 * batch.
 */
const read = (entries: CommittedEntries, index: number): unknown => {
  const part = entries.from(index);
  if (part === null) return null;
  const batches = [...readBatches("part", part.bytes)].map(({ batch, timeMs }) => [
    batch.firstIndex,
    batch.lastIndex,
    timeMs,
  ]);
  return { first: part.firstIndex, index: part.index, revision: part.revision, timeMs: part.timeMs, batches };
};

test("returns entries from any index once the apply thread has reported their revision", () => {
  const entries = new CommittedEntries();
  entries.add(batchOf(5, 10), 1000);
  entries.add(batchOf(15, 10), 1000);
  assert.equal(entries.from(0), null);
  entries.applied({ appliedIndex: 17, revision: 40 }, 0);
  entries.applied({ appliedIndex: 17, revision: 40 }, 0);
  const whole = {
    first: 5,
    index: 17,
    revision: 40,
    timeMs: 1000,
    batches: [
      [5, 14, 1000],
      [15, 17, 1000],
    ],
  };
  assert.deepEqual(read(entries, 0), whole);
  assert.deepEqual(read(entries, 12), {
    ...whole,
    first: 12,
    batches: [
      [12, 14, 1000],
      [15, 17, 1000],
    ],
  });
  assert.equal(entries.from(18), null);
  entries.applied({ appliedIndex: 24, revision: 45 }, 0);
  assert.deepEqual(read(entries, 16), {
    first: 16,
    index: 24,
    revision: 45,
    timeMs: 1000,
    batches: [
      [16, 17, 1000],
      [18, 24, 1000],
    ],
  });
});

test("discards the entries that precede a peer's snapshot", () => {
  const entries = new CommittedEntries();
  entries.add(batchOf(1, 10), 1000);
  entries.applied({ appliedIndex: 10, revision: 2 }, 0);
  entries.add(batchOf(100, 10), 1000);
  entries.applied({ appliedIndex: 99, revision: 80 }, 0);
  assert.equal(entries.from(0), null);
  entries.applied({ appliedIndex: 109, revision: 90 }, 0);
  assert.equal(entries.from(0)?.firstIndex, 100);
});

test("bounds the buffer, with a lower bound for old entries", () => {
  const entries = new CommittedEntries();
  const megabyte = 1 << 20;
  let index = 0;
  const add = (count: number, timeMs: number): void => {
    for (let i = 0; i < count; i++) {
      entries.add(batchOf(++index, 1, megabyte), timeMs);
      entries.applied({ appliedIndex: index, revision: index }, timeMs);
    }
  };
  add(100, 1000);
  const oldest = entries.from(0)!.firstIndex;
  assert.ok(oldest > 100 - 64 && oldest < 100 - 60, `${oldest}`);
  add(1, 62_000);
  assert.equal(entries.from(0)!.firstIndex, 101);
});

test("returns small parts to a reader that is nearly caught up, and large parts to one far behind", () => {
  const entries = new CommittedEntries();
  for (let index = 1; index <= 3000; index++) {
    entries.add(batchOf(index, 1, 10_000), 1000);
    entries.applied({ appliedIndex: index, revision: index }, 0);
  }
  const countFrom = (index: number): number => entries.from(index)!.index - index + 1;
  assert.deepEqual([countFrom(2900), countFrom(1)], [13, 102]);
});

test("entries keep their wall-clock time when the clock goes backward", () => {
  const entries = new CommittedEntries();
  entries.add(batchOf(1, 1), 9000);
  entries.add(batchOf(2, 1), 1000);
  entries.applied({ appliedIndex: 2, revision: 3 }, 0);
  assert.equal(entries.from(0)?.timeMs, 1000);
});

test("never labels entries with the revision of a snapshot that superseded them", () => {
  const entries = new CommittedEntries();
  entries.add(batchOf(1, 10), 1000);
  entries.applied({ appliedIndex: 99, revision: 80 }, 0);
  assert.equal(entries.from(0), null);
});

test("knows the last request before any buffered entry, unless a peer's snapshot has replaced it", () => {
  const entries = new CommittedEntries();
  const indexes = (...at: number[]): unknown => at.map((index) => entries.lastRequestAt(index)?.index ?? null);
  entries.add(batchOf(1, 1, 0), 1000);
  entries.add(batchOf(2, 2, 1 << 20), 1000);
  entries.applied({ appliedIndex: 3, revision: 3 }, 0);
  entries.add(batchOf(4, 1, 0), 1000);
  entries.add(batchOf(5, 1), 1000);
  assert.deepEqual(indexes(0, 1, 2, 3, 4, 5, 6), [0, 0, 2, 3, 3, 5, null]);
  const third = entries.lastRequestAt(3);
  entries.applied({ appliedIndex: 4, revision: 3 }, 61_000);
  assert.equal(entries.from(0)!.firstIndex, 4);
  assert.deepEqual(indexes(2, 3, 4, 5), [null, 3, 3, 5]);
  assert.deepEqual(entries.lastRequestAt(4), third);
  entries.add(batchOf(100, 1, 0), 1000);
  entries.add(batchOf(101, 1), 1000);
  assert.deepEqual(indexes(5, 99, 100, 101), [null, null, null, 101]);
});

test("hands each retained entry to the backup job once, before it is dropped for its size or age", () => {
  const entries = new CommittedEntries();
  entries.retainFrom(1);
  let next = 1;
  for (let index = 1; index <= 100; index++) {
    entries.add(batchOf(index, 1, 1 << 20), 0);
    entries.applied({ appliedIndex: index, revision: index }, index * 100_000);
    for (const part of entries.takeOverflow()) {
      assert.equal(part.firstIndex, next);
      next = part.index + 1;
    }
    entries.retainFrom(1);
  }
  assert.deepEqual([next, entries.from(next)?.firstIndex], [86, 86]);
  entries.retainFrom(Infinity);
  entries.add(batchOf(101, 20, 1 << 20), 0);
  entries.applied({ appliedIndex: 120, revision: 120 }, 20_000_000);
  assert.deepEqual([entries.takeOverflow(), entries.from(next)?.firstIndex], [[], 101]);
});
