/** Tests copying a bbolt file into a new environment, whose pages native code writes directly. */
import assert from "node:assert/strict";
import { readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { BoltFile, runToCompletion } from "../bolt/index.js";
import { checkEnvironment, LmdbBackend, lmdbBackendDefaults, PinnedReader, type Backend } from "../backend/index.js";
import { checkSnapshotFile, copyFile, environmentBytesOf, SnapshotFileWriter } from "./index.js";

const seed = chooseSeed(5);
const records = 6000;
/** LMDB stores larger nodes on overflow pages. */
const nodeBytesMax = 2034;

const open = (dbPath: string): LmdbBackend =>
  LmdbBackend.open({ ...lmdbBackendDefaults, dbPath, onFatal: (error) => assert.fail(error) });

/** Returns the revision, length and last byte of each record. */
function contentsOf(backend: Backend): string[] {
  const found: string[] = [];
  const visit = (main: number, sub: number, dead: boolean, bytes: Uint8Array, start: number, end: number): void =>
    void found.push(`${main}.${sub} ${dead} ${end - start} ${bytes[end - 1]}`);
  const position = { main: 0, sub: 0 };
  while (backend.scanRecords(position, { records: 1000, bytes: 1 << 20 }, { visit }));
  return found;
}

/** Returns a random value length: usually short, often near the node size limit, and occasionally many pages. */
function lengthOf(prng: SeededPrng): number {
  const kind = prng.below(10);
  if (kind === 0) return 3 + prng.below(20_000);
  return kind < 4 ? nodeBytesMax - 50 + prng.below(60) : 3 + prng.below(300);
}

/** Writes a KeyValue that has only a value field. */
function put(backend: Backend, main: number, length: number): void {
  const at = backend.beginRecord(main, 0, main % 9 === 0, length + 4);
  backend.recordBlock.set([0x2a, 0x80 | (length & 127), 0x80 | ((length >> 7) & 127), length >> 14], at);
  backend.recordBlock.fill(main, at + 4, at + 4 + length);
  backend.endRecord(at + 4 + length);
  backend.endEntry(main, 1);
}

/** Writes the database as a bbolt file, and returns that file's path. */
async function writeSnapshotOf(dbPath: string): Promise<string> {
  const reader = new PinnedReader(dbPath);
  const read = reader.pin();
  const writer = new SnapshotFileWriter(read);
  const path = `${dbPath}.snapshot`;
  const chunks = [...writer.write(runToCompletion(writer.size()))].filter((chunk) => chunk !== null);
  writeFileSync(path, Buffer.concat(chunks));
  read.release();
  await reader.close();
  return path;
}

function isOpen(path: string): boolean {
  const { ino } = statSync(path);
  return readdirSync("/proc/self/fd").some(
    (fd) => statSync(`/proc/self/fd/${fd}`, { throwIfNoEntry: false })?.ino === ino,
  );
}

// A file that stays open keeps its disk space after it is removed. On NFS and FUSE, its directory cannot be removed.
test("checking and copying a file leave it closed", async (t) => {
  const dir = temporaryDirOf(t);
  const source = open(join(dir, "source"));
  put(source, 2, 10);
  await source.flush();
  const path = await writeSnapshotOf(join(dir, "source"));
  await source.close();

  checkSnapshotFile(path, { index: 2, term: 1 });
  assert.equal(isOpen(path), false, "after the check");
  const from = BoltFile.open(path);
  const { into } = await copyFile({ from, dbPath: join(dir, "copy"), quotaBytes: 0 });
  into.close();
  assert.equal(isOpen(path), true);
  from.close();
  assert.equal(isOpen(path), false, "after the copy");
});

for (const lengths of [[1950, 1950, 250], [1300, 1500, 1500], [1980], [2002], [4050], [4080, 10]]) {
  test(`the estimate covers a database whose records repeat the lengths ${lengths.join(", ")}`, async (t) => {
    const dir = temporaryDirOf(t);
    const source = open(join(dir, "source"));
    for (let main = 2; main < records; main++) put(source, main, lengths[main % lengths.length]!);
    await source.flush();
    const from = BoltFile.open(await writeSnapshotOf(join(dir, "source")));
    await source.close();
    const { into } = await copyFile({ from, dbPath: join(dir, "copy"), quotaBytes: 0 });
    const estimate = environmentBytesOf(from, 0);
    from.close();
    await into.flush();
    into.close();
    const { size } = statSync(join(dir, "copy"));
    assert.ok(size <= estimate, `${size} bytes were estimated as ${estimate}`);
  });
}

test("LMDB can keep writing to a copied environment, with records of any length", async (t) => {
  const dir = temporaryDirOf(t);
  const prng = new SeededPrng(seed);
  const source = open(join(dir, "source"));
  for (let main = 2; main < records; main++) put(source, main, lengthOf(prng));
  await source.flush();
  const path = await writeSnapshotOf(join(dir, "source"));

  const dbPath = join(dir, "copy");
  const from = BoltFile.open(path);
  const { into, lastMain } = await copyFile({ from, dbPath, quotaBytes: 0 });
  const estimate = environmentBytesOf(from, 0);
  from.close();
  await into.flush();
  into.close();
  const { size } = statSync(dbPath);
  assert.ok(size <= estimate && estimate < 1.2 * size, `${size} bytes were estimated as ${estimate}`);
  assert.equal(lastMain, records - 1);
  checkEnvironment(dbPath);
  const copy = open(dbPath);
  assert.deepEqual(contentsOf(copy), contentsOf(source));

  // Make LMDB empty, merge and split pages.
  for (const backend of [source, copy]) {
    const changePrng = new SeededPrng(seed);
    for (let main = 2; main < records; main++)
      if (changePrng.below(5) > 0) backend.deleteRecord(main, 0, main % 9 === 0);
    for (let main = records; main < records + 500; main++) put(backend, main, lengthOf(changePrng));
    await backend.flush();
  }
  assert.deepEqual(contentsOf(copy), contentsOf(source));
  await Promise.all([copy.close(), source.close()]);
  checkEnvironment(dbPath);
});
