import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import { lineageOfWal } from "./etcd-lineage.js";

const entries = (term: number, ...indexes: number[]): EntryBatch[] =>
  indexes.map((index) => EntryBatch.single({ term, index, type: EntryType.Normal, data: Uint8Array.of(index) }));

const summary = (...args: Parameters<typeof lineageOfWal>): string[] =>
  lineageOfWal(...args).segments.map(({ term, firstIndex, lastIndex }) => `${term}: ${firstIndex}-${lastIndex}`);

test("leaves out entries that were overwritten or are not applied", () => {
  const records = [...entries(2, 5, 6, 7, 8), ...entries(3, 7, 8, 9)];
  assert.deepEqual(summary(records, { index: 8, term: 3 }), ["2: 5-6", "3: 7-8"]);
});

test("keeps the entries before the member's own snapshots", () => {
  const records = [...entries(2, 5, 6), { index: 4, term: 2 }, { index: 6, term: 2 }, ...entries(2, 7)];
  assert.deepEqual(summary(records, { index: 7, term: 2 }), ["2: 5-7"]);
});

test("leaves out the entries that a leader's snapshot has superseded", () => {
  for (const stale of [entries(2, 5), entries(2, 5, 6), entries(2, 5, 6, 7, 8, 9)]) {
    const records = [...stale, { index: 7, term: 3 }, ...entries(3, 8)];
    assert.deepEqual(summary(records, { index: 8, term: 3 }), ["3: 7-7", "3: 8-8"]);
  }
});
