/** Tests that reading a store's records directly from LMDB's pages results in the same bbolt file as a cursor does. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { runToCompletion, PageOutput, sizeBuckets, writeBuckets, type BucketSource } from "../bolt/index.js";
import { writeUntilCompressed, wordsOf } from "../backend/compression.test-support.js";
import {
  Bucket,
  EnvironmentWriter,
  LmdbBackend,
  lmdbBackendDefaults,
  PinnedReader,
  revisionKey,
} from "../backend/index.js";
import { bucketSources } from "./snapshot-file-writer.js";

const seed = chooseSeed(3);

function fileOf(sources: readonly BucketSource[]): Buffer {
  const output = new PageOutput();
  runToCompletion(writeBuckets(sources, runToCompletion(sizeBuckets(sources)), output));
  return Buffer.from(output.bytes.subarray(0, output.length));
}

/** Asserts that both ways of reading produce the same file for the store at `dbPath`. */
async function assertSameFile(dbPath: string): Promise<void> {
  const reader = new PinnedReader(dbPath);
  const read = reader.pin();
  const sources = bucketSources(read);
  assert.ok(sources.some(({ tree }) => tree !== undefined));
  const nativeFile = fileOf(sources);
  assert.ok(nativeFile.equals(fileOf(sources.map(({ name, open }) => ({ name, open })))));
  read.release();
  await reader.close();
}

/** Returns a record of random length that starts like a marshaled KeyValue. */
function recordOf(prng: SeededPrng): Buffer {
  const kind = prng.below(20);
  const length = kind === 0 ? prng.below(30_000) : kind < 4 ? 1900 + prng.below(200) : prng.below(200);
  return Buffer.alloc(4 + length, "\n as of many a record");
}

test(`records of any number and length (seed ${seed})`, async (t) => {
  for (const count of [0, 3, 30, 9000]) {
    const dbPath = join(temporaryDirOf(t), "db");
    const prng = new SeededPrng(seed);
    const writer = new EnvironmentWriter({ dbPath, quotaBytes: 0 });
    for (let main = 2; main < count + 2; main++) {
      const key = [revisionKey(main, 0), Buffer.from(prng.below(9) === 0 ? "t" : "")];
      writer.put(Bucket.Key, Buffer.concat(key), recordOf(prng), true);
    }
    writer.put(Bucket.Alarm, Buffer.from("an"), Buffer.from("alarm"), false);
    await writer.flush();
    writer.close();
    await assertSameFile(dbPath);
  }
});

test("compressed records", async (t) => {
  const dbPath = join(temporaryDirOf(t), "db");
  const onFatal = (error: Error): void => assert.fail(error);
  const backend = LmdbBackend.open({ dbPath, ...lmdbBackendDefaults, compresses: true, onFatal });
  const index = await writeUntilCompressed(backend, dbPath);
  const at = backend.beginRecord(index + 1, 0, false, 5000);
  backend.recordBlock.set(wordsOf(new SeededPrng(seed), 5000), at);
  backend.endRecord(at + 5000);
  backend.endEntry(index + 1, 1);
  await backend.flush();
  await assertSameFile(dbPath);
  await backend.close();
});

test("native code can still read the pinned records after a later commit", async (t) => {
  const dbPath = join(temporaryDirOf(t), "db");
  const backend = LmdbBackend.open({ dbPath, ...lmdbBackendDefaults, onFatal: (error) => assert.fail(error) });
  const commit = (main: number): Promise<void> => {
    backend.endRecord(backend.beginRecord(main, 0, false, 10) + 10);
    backend.endEntry(main, 1);
    return backend.flush();
  };
  await commit(1);
  const reader = new PinnedReader(dbPath);
  // Make the first pin attempt fail, as it does when it races with a commit.
  t.mock.getter(reader, "isReplaced", () => true, { times: 1 });
  const read = reader.pin();
  await commit(2);
  assert.ok(bucketSources(read).some(({ tree }) => tree !== undefined));
  assert.equal(read.records!.bboltTree(null).count()!.entries, 1);
  read.release();
  await reader.close();
  await backend.close();
});
