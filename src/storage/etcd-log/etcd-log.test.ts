import assert from "node:assert/strict";
import { readdirSync, readFileSync, renameSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { EntryBatch } from "../../platform/base/index.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { emptyConfState } from "../../proto/index.js";
import { entriesAfter, readEtcdLog, writeEtcdLog, type EtcdLogContent } from "./index.js";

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

/** Writes a WAL to a temporary directory. Returns the directory and the path of its only segment. */
const writeTemporaryWal = (t: TestContext, walContent = content): { dir: string; segment: string } => {
  const dir = temporaryDirOf(t);
  writeEtcdLog(dir, walContent);
  return { dir, segment: join(dir, readdirSync(dir)[0]!) };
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
  const { dir } = writeTemporaryWal(t);
  const { mark, hardState, memberId, clusterId } = content;
  const head = { memberId, clusterId, hardState, snapshots: [mark], lastIndex: 15, torn: null };
  assert.deepEqual(readEtcdLog(dir), head);
  assert.deepEqual(contentOf(entriesAfter(dir, 10)), contentOf(content.batches));
  assert.deepEqual(contentOf(entriesAfter(dir, 14)), contentOf([content.batches[1]!.slice(15, 15)]));
  assert.throws(() => contentOf(entriesAfter(dir, 8)), /entries 9 to 10 are missing/);
});

test("a rewritten entry replaces all entries from its index on (§5.3)", (t) => {
  const { dir } = writeTemporaryWal(t, { ...content, batches: [...content.batches, entries(4, 12, [1])] });
  assert.deepEqual(
    [...entriesAfter(dir, 10)].map(({ term, firstIndex, lastIndex }) => [term, firstIndex, lastIndex]),
    [
      [2, 11, 13],
      [3, 14, 15],
      [4, 12, 12],
    ],
  );
  assert.equal(readEtcdLog(dir).lastIndex, 12);
  // The new entry 12 also discards 13 and later entries for a reader that starts after 12.
  assert.deepEqual([...entriesAfter(dir, 12)], []);
});

test("ignores a snapshot beyond the commit index", (t) => {
  const { dir } = writeTemporaryWal(t, { ...content, hardState: { term: 4, vote: 0n, commit: 9 } });
  assert.deepEqual(readEtcdLog(dir).snapshots, []);
});

test("skips a torn tail, and reports any other corruption with its location", (t) => {
  const { dir, segment } = writeTemporaryWal(t);
  const bytes = readFileSync(segment);
  const corrupt = (from: number, to: number, value: number): void => {
    writeFileSync(segment, Buffer.from(bytes).fill(value, from, to));
  };
  // The 2,000-byte entry is the third record from the end.
  const long = bytes.indexOf(Buffer.alloc(2000, 14));
  corrupt(long + 100, bytes.length, 0);
  const { torn, lastIndex } = readEtcdLog(dir);
  assert.equal(lastIndex, 13);
  assert.ok(torn !== null && torn.offset < long && torn.offset > long - 40);
  truncateSync(segment, long + 100);
  assert.deepEqual(readEtcdLog(dir).torn, torn);

  corrupt(long + 100, long + 101, 1);
  const location = new RegExp(`${segment}: the record at byte ${torn.offset} is corrupt: its checksum`);
  assert.throws(() => readEtcdLog(dir), location);
  corrupt(long + 100, long + 1500, 0);
  // Add a second segment, because in the last segment this would count as a torn write.
  renameSync(segment, join(dir, `${"0".repeat(16)}-${"0".repeat(16)}.wal`));
  writeFileSync(join(dir, `${"1".padStart(16, "0")}-${"0".repeat(16)}.wal`), bytes);
  assert.throws(() => readEtcdLog(dir), /0000\.wal: the record at byte \d+ is corrupt/);
  renameSync(
    join(dir, `${"1".padStart(16, "0")}-${"0".repeat(16)}.wal`),
    join(dir, `${"2".padStart(16, "0")}-${"0".repeat(16)}.wal`),
  );
  assert.throws(() => readEtcdLog(dir), /the preceding segment is missing/);
});
