import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { Lineage } from "../../backup/index.js";
import { EntryBatch, EntryType, silentLogger } from "../../platform/base/index.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { emptyConfState } from "../../proto/index.js";
import { encodeLogMetadata } from "../bootstrap/bootstrap.js";
import { HistoryFile } from "./history-file.js";

const directory = temporaryDirOf({ after });
const path = join(directory, "backup-lineage");

const entry = (index: number, term = 2, type: EntryType = EntryType.Normal): EntryBatch =>
  EntryBatch.single({ term, index, type, data: Buffer.from(`request ${index}`) });

function lineageOf(last: number): Lineage {
  const lineage = new Lineage();
  for (let index = 1; index <= last; index++) lineage.add(entry(index));
  return lineage;
}

/** Saves the lineage of a member that has WAL 1 and has applied ten entries. */
async function save(): Promise<void> {
  const file = new HistoryFile({ path, walMetadata: Uint8Array.of(1), logger: silentLogger });
  for (let index = 1; index <= 10; index++) file.add(entry(index));
  await file.saveIfChanged();
}

/** Restarts with a WAL that begins after `markIndex`. */
function restart(wal: number, markIndex: number, batches: EntryBatch[] = []): Lineage {
  const file = new HistoryFile({ path, walMetadata: Uint8Array.of(wal), logger: silentLogger });
  const mark = { index: markIndex, term: 2, confState: emptyConfState };
  file.load({ mark, batches }, batches.at(-1)?.lastIndex ?? markIndex);
  return new Lineage(file.segments);
}

test("proves ownership of a backup after a crash, although the WAL no longer has its entries", async () => {
  await save();
  assert.ok(restart(1, 5000, [entry(5001, 3)]).continues(lineageOf(100), 0));
});

test("drops lineage beyond the state of the data directory", async () => {
  await save();
  assert.equal(restart(1, 4).lastIndex, 4);
});

test("ignores a file that belongs to another WAL or is corrupt", async () => {
  await save();
  assert.ok(!restart(2, 5000).continues(lineageOf(100), 0));
  writeFileSync(path, "{");
  assert.ok(!restart(1, 5000).continues(lineageOf(100), 0));
});

test("--force-new-cluster contradicts a backup that has later entries of the same term", async () => {
  await save();
  const forced = restart(1, 10, [entry(11, 2, EntryType.ConfChange)]);
  assert.deepEqual([forced.contradicts(lineageOf(11)), forced.contradicts(lineageOf(10))], [true, false]);
});

test("the WAL overrides a file that was left behind when older snap and wal directories were put back", async () => {
  await save();
  const written = [entry(5, 2, EntryType.ConfChange), ...[6, 7, 8, 9, 10, 11].map((index) => entry(index, 3))];
  const joiner = lineageOf(4);
  for (const batch of written) joiner.add(batch);
  assert.ok(!restart(1, 4, written).contradicts(joiner));
});

test("entries beyond the data directory's state are removed from the file before any is applied again", async () => {
  await save();
  const file = new HistoryFile({ path, walMetadata: Uint8Array.of(1), logger: silentLogger });
  file.load({ mark: { index: 4, term: 2, confState: emptyConfState }, batches: [] }, 4);
  await file.saveIfOutdated();
  // After a crash, the WAL no longer has the entries that replaced them.
  assert.equal(restart(1, 5000).segments[0]!.lastIndex, 4);
});

/** Saves the file of a restored member with ten entries, adopts etcd's WAL with only `last`, and loads the result. */
async function adopt(last: EntryBatch, ids = {}): Promise<HistoryFile> {
  const open = (wal: number, changed = {}): HistoryFile => {
    const identity = { memberId: 1n, clusterId: 9n, ...changed };
    const walMetadata = encodeLogMetadata({ identity, pairId: Buffer.alloc(16, wal) });
    return new HistoryFile({ path, walMetadata, logger: silentLogger });
  };
  const earlier = open(1);
  for (let index = 1; index <= 10; index++) earlier.add(entry(index));
  earlier.restoredRevision = 77;
  earlier.setIdentity(["x"]);
  await earlier.save();
  const logged = new Lineage();
  logged.add(last);
  // The first attempt stands for an adoption that was interrupted.
  for (const wal of [2, 3]) await open(wal, ids).adopt(logged, last.lastIndex);
  const file = open(3, ids);
  file.load(
    { mark: { index: last.lastIndex, term: last.term, confState: emptyConfState }, batches: [] },
    last.lastIndex,
  );
  return file;
}

const contentOf = ({ identity, formerIdentity, restoredRevision, segments }: HistoryFile): unknown[] => [
  identity,
  formerIdentity,
  restoredRevision,
  segments.map(({ kind, firstIndex }) => `${kind} ${firstIndex}`),
];

test("adoption continues the earlier file, whose identity becomes a former one", async () => {
  const file = await adopt(entry(50, 3));
  assert.deepEqual(contentOf(file), [[], ["x"], 77, ["request 1", "request 50"]]);
  await file.resetIdentity();
  assert.deepEqual(file.formerIdentity, []);
});

test("adoption ignores the file of another member or cluster, and of a longer or contradicting Raft log", async () => {
  const cases = [[entry(50), { memberId: 2n }], [entry(50), { clusterId: 8n }], [entry(9)], [entry(10, 3)]] as const;
  for (const [last, ids] of cases)
    assert.deepEqual(contentOf(await adopt(last, ids)), [[], [], undefined, [`request ${last.lastIndex}`]]);
});
