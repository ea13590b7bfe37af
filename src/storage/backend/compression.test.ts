/** Tests that compression is transparent to readers, whichever setting the records were written with. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { open, type Database } from "lmdb";
import { SeededPrng } from "../../platform/base/index.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { findLmdbError } from "../../platform/native/index.js";
import { dictionaryOf, prepareCompressed, wordsOf, writeUntilCompressed } from "./compression.test-support.js";
import {
  Bucket,
  emptyRecordView,
  LmdbBackend,
  lmdbBackendDefaults,
  PinnedReader,
  RebuildError,
  StoreCorruptError,
} from "./index.js";

function dbPathOf(t: TestContext): string {
  return join(temporaryDirOf(t), "db");
}

function openIn(dbPath: string, compresses: boolean): LmdbBackend {
  return LmdbBackend.open({
    dbPath,
    ...lmdbBackendDefaults,
    compresses,
    sizesAgeMsMax: 0,
    onFatal: (error) => assert.fail(error),
  });
}

/** Modifies the `checks` database directly, bypassing the backend. */
async function changeChecks(
  dbPath: string,
  change: (checks: Database<Uint8Array, Uint8Array>) => unknown,
): Promise<void> {
  const root = open({ path: dbPath, noSubdir: true, maxDbs: 30, encoding: "binary", keyEncoding: "binary" });
  change(root.openDB<Uint8Array, Uint8Array>({ name: "checks", encoding: "binary", keyEncoding: "binary" }));
  await root.close();
}

const dictionaryKey = Buffer.from("dictionary 0001");

test("trains a dictionary from written records, and the option can change at any restart", async (t) => {
  const dbPath = dbPathOf(t);
  let backend = openIn(dbPath, true);
  let index = await writeUntilCompressed(backend, dbPath);
  const [first, plainBytes] = [index, backend.sizes().inUse];
  const prng = new SeededPrng(11);
  const written = new Map<number, Buffer>();
  for (const compresses of [true, false, true]) {
    await backend.close();
    assert.equal(findLmdbError(dbPath), null);
    backend = openIn(dbPath, compresses);
    const before = backend.sizes().inUse;
    for (let i = 0; i < first; i++) {
      // Occasionally write a value that needs overflow pages, an empty one, and an incompressible one.
      const length = [2000, 1_572_864, 0, 2000][index % 500 < 3 ? index % 500 : 3]!;
      const value = wordsOf(prng, length);
      if (index % 500 === 3) for (let at = 0; at < length; at++) value[at] = prng.below(256);
      written.set(++index, value);
      const at = backend.beginRecord(index, 0, false, length);
      backend.recordBlock.set(value, at);
      backend.endRecord(at + length);
      backend.endEntry(index, 1);
      if (backend.isFull) await backend.waitForCapacity();
    }
    await backend.flush();
    const bytes = backend.sizes().inUse - before;
    assert.equal(bytes < plainBytes / 2, compresses, `${bytes} bytes, compared with ${plainBytes} uncompressed`);
  }
  const view = emptyRecordView();
  for (const [main, value] of written) {
    assert.ok(backend.readRecord(main, 0, false, view));
    assert.ok(value.equals(view.bytes.subarray(view.start, view.end)), `revision ${main}`);
  }
  const reader = new PinnedReader(dbPath);
  const read = reader.pin();
  const cursor = read.open(Bucket.Key);
  for (let main = 1; cursor.next(); main++) {
    const value = written.get(main);
    if (value === undefined) continue;
    assert.equal(cursor.valueLength, value.length);
    assert.ok(value.equals(cursor.value), `revision ${main}, pinned`);
  }
  read.release();
  await reader.close();
  await backend.close();
});

test("stores no new dictionary during defragmentation, because the copy numbers its own", async (t) => {
  const dbPath = dbPathOf(t);
  let endCopy: (error: Error) => void = () => {};
  const copying = new Promise<void>((_, reject) => (endCopy = reject));
  const none = (): Promise<void> => assert.fail();
  const backend = LmdbBackend.open({
    dbPath,
    ...lmdbBackendDefaults,
    compresses: true,
    onFatal: (error) => assert.fail(error),
    startRebuild: () => ({
      copy: () => copying,
      finish: none,
      build: none,
      replace: none,
      cancel: () => {},
      end: async () => {},
    }),
  });
  let index = await writeUntilCompressed(backend, dbPath);
  const prng = new SeededPrng(7);
  const write = async (count: number): Promise<void> => {
    for (const last = index + count; index < last;) {
      const value = wordsOf(prng, 2000);
      const at = backend.beginRecord(++index, 0, false, value.length);
      backend.recordBlock.set(value, at);
      backend.endRecord(at + value.length);
      backend.endEntry(index, 1);
      if (index % 500 === 0) await backend.flush();
    }
    await backend.flush();
  };
  const defragmented = assert.rejects(backend.defragment(), /the disk is full/);
  await write(6000);
  assert.equal(dictionaryOf(dbPath)?.number, 1);
  endCopy(new RebuildError("the disk is full", false));
  await defragmented;
  // The dictionary is trained on another thread, which may take longer than the writes so far.
  while (dictionaryOf(dbPath)?.number === 1) await write(500);
  assert.equal(dictionaryOf(dbPath)?.number, 2);
  await backend.close();
});

test("detects a corrupt or missing dictionary at the next start", async (t) => {
  const dbPath = dbPathOf(t);
  await prepareCompressed(dbPath);
  const backend = openIn(dbPath, true);
  const value = wordsOf(new SeededPrng(3), 2000);
  const at = backend.beginRecord(1, 0, false, value.length);
  backend.recordBlock.set(value, at);
  backend.endRecord(at + value.length);
  backend.endEntry(1, 1);
  await backend.close();
  let stored = Buffer.alloc(0);
  await changeChecks(dbPath, (checks) => {
    stored = Buffer.from(checks.get(dictionaryKey)!);
    const other = Buffer.from(stored);
    other[1000]! ^= 1;
    checks.putSync(dictionaryKey, other);
  });
  assert.throws(() => openIn(dbPath, false), /"dictionary 0001" of bucket "checks" fails its checksum/);
  await changeChecks(dbPath, (checks) => checks.removeSync(dictionaryKey));
  assert.throws(() => openIn(dbPath, false), StoreCorruptError);
  assert.throws(() => openIn(dbPath, false), /needs a missing compression dictionary/);
  await changeChecks(dbPath, (checks) => checks.putSync(dictionaryKey, stored));
  const reopened = openIn(dbPath, false);
  assert.ok(reopened.readRecord(1, 0, false, emptyRecordView()));
  await reopened.close();
  assert.equal(dictionaryOf(dbPath)?.number, 1);
});
