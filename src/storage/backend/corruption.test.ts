/** Tests bit rot in the database file: each flipped bit is either detected or has no effect on what is read. */
import assert from "node:assert/strict";
import fs, {
  closeSync,
  copyFileSync,
  existsSync,
  writeFileSync,
  openSync,
  readFileSync,
  readSync,
  rmSync,
  statSync,
  writeSync,
} from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { constants } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { open } from "lmdb";
import { SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { findLmdbError } from "../../platform/native/index.js";
import { prepareCompressed } from "./compression.test-support.js";
import {
  Bucket,
  emptyRecordView,
  LmdbBackend,
  lmdbBackendDefaults,
  MemoryBackend,
  PinnedReader,
  revisionKey,
  smallBuckets,
  StoreCorruptError,
  type Backend,
} from "./index.js";
import { LmdbStores, type RevisionKey } from "./lmdb-stores.js";

const seed = chooseSeed(20_261);

function openIn(dbPath: string, compresses = false): LmdbBackend {
  return LmdbBackend.open({ dbPath, ...lmdbBackendDefaults, compresses, onFatal: (error) => assert.fail(error) });
}

function writeRecord(backend: Backend, main: number, sub: number, value: Uint8Array): void {
  const at = backend.beginRecord(main, sub, false, value.length);
  backend.recordBlock.set(value, at);
  backend.endRecord(at + value.length);
}

/** Fills the store so that it has branch pages, overflow pages, free pages and entries in small buckets. */
async function fill(backend: Backend, prng: SeededPrng): Promise<void> {
  for (let index = 1; index <= 1_200; index++) {
    const size = prng.below(20) === 0 ? 5_000 + prng.below(9_000) : prng.below(400);
    writeRecord(backend, index, 0, Buffer.alloc(size, `${index} `));
    if (index % 3 === 0) writeRecord(backend, index, 1, Buffer.from(`second ${index}`));
    backend.put(Bucket.Lease, Buffer.from(`lease${index % 300}`), Buffer.alloc(30, `${index}`));
    if (index % 7 === 0) backend.delete(Bucket.Lease, Buffer.from(`lease${prng.below(300)}`));
    backend.endEntry(index, 1 + Math.floor(index / 500), Buffer.from(`{"voters":[${index}]}`));
    if (index % 100 === 0) await backend.flush();
  }
  for (let main = 1; main <= 400; main += 1 + prng.below(2)) backend.deleteRecord(main, 0, false);
  backend.putOutsideEntry(Bucket.Meta, Buffer.from("finishedCompactRev"), revisionKey(400, 0));
  await backend.flush();
}

/** Returns the backend's entire contents as strings. */
function contents(backend: Backend): string[] {
  const found = [`${backend.consistentIndex} ${backend.term}`];
  for (const bucket of smallBuckets) {
    for (const { key, value } of backend.entries(bucket)) {
      found.push(`${bucket} ${Buffer.from(key).toString("latin1")} ${Buffer.from(value).toString("latin1")}`);
    }
  }
  const position = { main: 0, sub: 0 };
  const visit = (main: number, sub: number, _: boolean, bytes: Uint8Array, start: number, end: number): void => {
    found.push(`${main}.${sub} ${Buffer.from(bytes.subarray(start, end)).toString("latin1")}`);
  };
  while (backend.scanRecords(position, { records: 1_000, bytes: 1 << 20 }, { visit }));
  return found;
}

/** Corrupts between one bit and eight bytes at a random offset, favoring page headers and meta pages. */
function corruptFile(path: string, prng: SeededPrng): string {
  const pages = statSync(path).size / 4096;
  const page = prng.below(8) === 0 ? prng.below(2) : prng.below(pages);
  const offset = [prng.below(24), prng.below(200), 2048 + prng.below(200), prng.below(4096)][prng.below(4)]!;
  const bytes = new Uint8Array(1 + prng.below(2) * prng.below(8));
  const fd = openSync(path, "r+");
  const at = page * 4096 + Math.min(offset, 4096 - bytes.length);
  readSync(fd, bytes, 0, bytes.length, at);
  for (let i = 0; i < bytes.length; i++) bytes[i]! ^= i === 0 ? 1 << prng.below(8) : prng.below(256);
  writeSync(fd, bytes, 0, bytes.length, at);
  closeSync(fd);
  return `page ${page}, offset ${offset}, ${bytes.length} bytes`;
}

async function contentsOf(dbPath: string): Promise<string[]> {
  const backend = openIn(dbPath);
  const found = contents(backend);
  await backend.close();
  return found;
}

test("a file with flipped bits is either rejected or reads back as written", async (t) => {
  t.diagnostic(`seed ${seed}`);
  const prng = new SeededPrng(seed);
  for (const compresses of [false, true]) await flipBits(t, prng, compresses);
});

const rounds = 120;

async function flipBits(t: TestContext, prng: SeededPrng, compresses: boolean): Promise<void> {
  const dir = temporaryDirOf(t);
  const intact = join(dir, "sound");
  if (compresses) await prepareCompressed(intact);
  const backend = openIn(intact, compresses);
  await fill(backend, prng);
  const written = contents(backend);
  await backend.close();
  assert.equal(findLmdbError(intact), null);
  assert.deepEqual(await contentsOf(intact), written);
  let rejected = 0;
  for (let round = 0; round < rounds; round++) {
    const dbPath = join(dir, `${round}`);
    copyFileSync(intact, dbPath);
    const where = corruptFile(dbPath, prng);
    const before = readFileSync(dbPath);
    try {
      const found = await contentsOf(dbPath);
      assert.deepEqual(found, written, where);
    } catch (error) {
      if (error instanceof assert.AssertionError) throw error;
      assert.match((error as Error).message, /cannot be opened: .*Nothing was changed/s, where);
      assert.ok(readFileSync(dbPath).equals(before), "the rejected file was modified");
      rejected++;
    }
    rmSync(dbPath, { recursive: true });
  }
  t.diagnostic(`${rejected} of ${rounds} rejected`);
  assert.ok(rejected > rounds / 5, `only ${rejected} were rejected`);
}

test("reading a record that was corrupted while the store is open throws instead of returning it", async (t) => {
  const dbPath = join(temporaryDirOf(t), "db");
  const backend = openIn(dbPath);
  for (let index = 1; index <= 50; index++) {
    writeRecord(backend, index, 0, Buffer.from(`value ${index} of a record`));
    backend.endEntry(index, 1);
  }
  await backend.flush();
  const bytes = readFileSync(dbPath);
  const fd = openSync(dbPath, "r+");
  for (let at = bytes.indexOf("value 20 "); at !== -1; at = bytes.indexOf("value 20 ", at + 1)) {
    writeSync(fd, Buffer.from("value 21 "), 0, 9, at);
  }
  closeSync(fd);
  const view = emptyRecordView();
  assert.ok(backend.readRecord(19, 0, false, view));
  assert.throws(() => backend.readRecord(20, 0, false, view), StoreCorruptError);
  assert.throws(() => contents(backend), /revision 20\.0 of the bucket "key" fails its checksum/);
  const reader = new PinnedReader(dbPath);
  const read = reader.pin();
  const cursor = read.open(Bucket.Key);
  assert.throws(() => {
    while (cursor.next());
  }, StoreCorruptError);
  read.release();
  await reader.close();
  await backend.close();
});

test("rejects an environment with an unknown layout", async (t) => {
  const dbPath = join(temporaryDirOf(t), "db");
  await openIn(dbPath).close();
  const root = open({ path: dbPath, noSubdir: true, maxDbs: 30, encoding: "binary", keyEncoding: "binary" });
  const checks = root.openDB<Uint8Array, Uint8Array>({ name: "checks", encoding: "binary", keyEncoding: "binary" });
  checks.removeSync(Buffer.from("layout"));
  await root.close();
  assert.throws(() => openIn(dbPath), /unsupported file layout/);
});

test("detects entries that are missing entirely", async (t) => {
  const dbPath = join(temporaryDirOf(t), "db");
  const backend = openIn(dbPath);
  backend.put(Bucket.Alarm, Buffer.from("one"), Buffer.from("1"));
  backend.put(Bucket.Alarm, Buffer.from("two"), Buffer.from("2"));
  backend.endEntry(1, 1);
  await backend.close();
  const root = open({ path: dbPath, noSubdir: true, maxDbs: 30, encoding: "binary", keyEncoding: "binary" });
  const alarm = root.openDB<Uint8Array, Uint8Array>({ name: "alarm", encoding: "binary", keyEncoding: "binary" });
  alarm.removeSync(Buffer.from("one"));
  await root.close();
  assert.throws(() => openIn(dbPath), /bucket "alarm" has 1 entries .* expected 2/);
});

test("the in-memory backend detects corruption, and overwriting an entry repairs it", async () => {
  const backend = new MemoryBackend();
  writeRecord(backend, 1, 0, Buffer.from("record"));
  backend.put(Bucket.Alarm, Buffer.from("a"), Buffer.from("1"));
  backend.endEntry(1, 1);
  assert.equal(backend.flipBit(0), "revision 1.0");
  assert.throws(() => backend.readRecord(1, 0, false, emptyRecordView()), StoreCorruptError);
  assert.throws(() => contents(backend.crashed()), StoreCorruptError);
  for (let place = 1; place < 5; place++) backend.flipBit(place);
  assert.throws(() => backend.entries(Bucket.Alarm), StoreCorruptError);
  backend.put(Bucket.Alarm, Buffer.from("a"), Buffer.from("2"));
  assert.equal(backend.entries(Bucket.Alarm).length, 1);
});

/** Returns an open backend with one record at each of these revisions. */
async function storeWith(
  t: TestContext,
  mains: readonly number[],
  dbPath = join(temporaryDirOf(t), "db"),
): Promise<LmdbBackend> {
  const backend = openIn(dbPath);
  for (const main of mains) {
    writeRecord(backend, main, 0, Buffer.from("value"));
    backend.endEntry(main, 1);
    backend.commit();
  }
  await backend.flush();
  return backend;
}

function mainsFrom(backend: Backend, main: number): number[] {
  const [position, mains] = [{ main, sub: 0 }, [] as number[]];
  while (backend.scanRecords(position, { records: 2, bytes: Infinity }, { visit: (found) => void mains.push(found) }));
  return mains;
}

test("a scan rejects a well-formed leaf that lacks a revision, as after a lost write", async (t) => {
  for (const lost of [2, 4, 6]) {
    const dbPath = join(temporaryDirOf(t), "db");
    const backend = await storeWith(t, [2, 3, 4, 5, 6], dbPath);
    const other = LmdbStores.reopen({ dbPath, quotaBytes: 0 });
    other.key.removeSync(revisionKey(lost, 0) as RevisionKey & Uint8Array);
    other.close();
    assert.throws(() => mainsFrom(backend, 2), /lost or stale records/);
    await backend.close();
  }
});

test("a scan accepts gaps that the data was written with, and reads all records only once to confirm them", async (t) => {
  const mains = [4, 5, 9, 10, 13];
  const backend = await storeWith(t, mains);
  const { mock } = t.mock.method(LmdbStores.prototype, "readDigests");
  for (let from = 0; from < 15; from++)
    assert.deepEqual(
      mainsFrom(backend, from),
      mains.filter((main) => main >= from),
    );
  assert.equal(mock.callCount(), 1);
  await backend.close();
});

test("a scan accepts the gaps of a bumped restore and of a running compaction without reading all records", async (t) => {
  const backend = await storeWith(t, [2, 3, 4, 1000]);
  const { mock } = t.mock.method(LmdbStores.prototype, "readDigests");
  backend.putOutsideEntry(Bucket.Meta, Buffer.from("scheduledCompactRev"), revisionKey(1000, 0));
  backend.deleteRecord(3, 0, false);
  await backend.flush();
  assert.deepEqual(mainsFrom(backend, 0), [2, 4, 1000]);
  backend.deleteRecord(1000, 0, false);
  await backend.flush();
  writeRecord(backend, 1001, 0, Buffer.from("value"));
  backend.endEntry(1001, 1);
  assert.deepEqual(mainsFrom(backend, 0), [2, 4, 1001]);
  assert.equal(mock.callCount(), 0);
  await backend.close();
});

test("a missing reader table on a full disk is reported as a lack of space", async (t) => {
  const dbPath = join(temporaryDirOf(t), "db");
  await openIn(dbPath).close();
  rmSync(`${dbPath}-lock`);
  const { mock } = t.mock.method(fs, "appendFileSync", (path: string) => {
    writeFileSync(path, "");
    throw Object.assign(new Error("full"), { code: "ENOSPC", errno: -constants.errno.ENOSPC });
  });
  syncBuiltinESMExports();
  assert.throws(() => openIn(dbPath), /cannot create .*db-lock: no space left/);
  mock.restore();
  syncBuiltinESMExports();
  assert.ok(!existsSync(`${dbPath}-lock`));
  await openIn(dbPath).close();
});
