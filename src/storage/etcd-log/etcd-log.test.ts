import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { EntryBatch } from "../../platform/base/index.js";
import { emptyConfState } from "../../proto/index.js";
import { entriesBehind, readEtcdLog, writeEtcdLog, type EtcdLogContent } from "./index.js";

const entries = (term: number, firstIndex: number, lengths: readonly number[]): EntryBatch => {
  let end = 0;
  const ends = Uint32Array.from(lengths, (length) => (end += length));
  const types = new Uint8Array(lengths.length);
  return new EntryBatch({ term, firstIndex, types, ends, bytes: new Uint8Array(end).fill(firstIndex) });
};

const content: EtcdLogContent = {
  memberId: 2n ** 64n - 1n,
  clusterId: 7n,
  mark: { index: 10, term: 2, confState: { ...emptyConfState, voters: [2n ** 64n - 1n] } },
  hardState: { term: 4, vote: 5n, commit: 13 },
  batches: [entries(2, 11, [0, 1, 600]), entries(3, 14, [2000, 3])],
};

/** A folder with that log, and its one segment. */
const written = (t: TestContext, what = content): { folder: string; segment: string } => {
  const folder = mkdtempSync(join(tmpdir(), "etcd-log-"));
  t.after(() => rmSync(folder, { recursive: true }));
  writeEtcdLog(folder, what);
  return { folder, segment: join(folder, readdirSync(folder)[0]!) };
};

const contentOf = (batches: Iterable<EntryBatch>): unknown =>
  [...batches].flatMap((batch) =>
    Array.from({ length: batch.count }, (_, i) => [
      batch.term,
      batch.firstIndex + i,
      Buffer.from(batch.dataOf(batch.firstIndex + i)).toString("hex"),
    ]),
  );

test("reads back what was written, with entries from any index", (t) => {
  const { folder } = written(t);
  const { mark, hardState, memberId, clusterId } = content;
  const head = { memberId, clusterId, hardState, snapshots: [mark], lastIndex: 15, torn: null };
  assert.deepEqual(readEtcdLog(folder), head);
  assert.deepEqual(contentOf(entriesBehind(folder, 10)), contentOf(content.batches));
  assert.deepEqual(contentOf(entriesBehind(folder, 14)), contentOf([content.batches[1]!.slice(15, 15)]));
  assert.throws(() => contentOf(entriesBehind(folder, 8)), /entries 9 to 10 are missing/);
});

test("a rewritten entry replaces all entries from its index on (§5.3)", (t) => {
  const { folder } = written(t, { ...content, batches: [...content.batches, entries(4, 12, [1])] });
  assert.deepEqual(
    [...entriesBehind(folder, 10)].map(({ term, firstIndex, lastIndex }) => [term, firstIndex, lastIndex]),
    [
      [2, 11, 13],
      [3, 14, 15],
      [4, 12, 12],
    ],
  );
  assert.equal(readEtcdLog(folder).lastIndex, 12);
  // It has replaced 13 and those behind it even for who has 12 already.
  assert.deepEqual([...entriesBehind(folder, 12)], []);
});

test("ignores a snapshot beyond the commit index", (t) => {
  const { folder } = written(t, { ...content, hardState: { term: 4, vote: 0n, commit: 9 } });
  assert.deepEqual(readEtcdLog(folder).snapshots, []);
});

test("skips a torn tail, and reports any other corruption with its location", (t) => {
  const { folder, segment } = written(t);
  const bytes = readFileSync(segment);
  const damaged = (from: number, to: number, value: number): void => {
    writeFileSync(segment, Buffer.from(bytes).fill(value, from, to));
  };
  // The entry of 2,000 bytes is the last but two.
  const long = bytes.indexOf(Buffer.alloc(2000, 14));
  damaged(long + 100, bytes.length, 0);
  const { torn, lastIndex } = readEtcdLog(folder);
  assert.equal(lastIndex, 13);
  assert.ok(torn !== null && torn.offset < long && torn.offset > long - 40);
  truncateSync(segment, long + 100);
  assert.deepEqual(readEtcdLog(folder).torn, torn);

  damaged(long + 100, long + 101, 1);
  const place = new RegExp(`${segment}: the record at byte ${torn.offset} is corrupt: its checksum`);
  assert.throws(() => readEtcdLog(folder), place);
  damaged(long + 100, long + 1500, 0);
  // As the last segment it would count as torn.
  renameSync(segment, join(folder, `${"0".repeat(16)}-${"0".repeat(16)}.wal`));
  writeFileSync(join(folder, `${"1".padStart(16, "0")}-${"0".repeat(16)}.wal`), bytes);
  assert.throws(() => readEtcdLog(folder), /0000\.wal: the record at byte \d+ is corrupt/);
  renameSync(
    join(folder, `${"1".padStart(16, "0")}-${"0".repeat(16)}.wal`),
    join(folder, `${"2".padStart(16, "0")}-${"0".repeat(16)}.wal`),
  );
  assert.throws(() => readEtcdLog(folder), /the preceding segment is missing/);
});
