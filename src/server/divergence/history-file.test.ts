import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { Lineage } from "../../backup/index.js";
import { EntryBatch, EntryType, silentLogger } from "../../platform/base/index.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { emptyConfState } from "../../proto/index.js";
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
