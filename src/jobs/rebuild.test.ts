/** Tests that a database rebuild loses nothing, despite concurrent writes, concurrent reads and crashes. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { copyFileSync, existsSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, test, type TestContext } from "node:test";
import { fileURLToPath } from "node:url";
import { silentLogger } from "../platform/base/index.js";
import { temporaryDirOf } from "../platform/base/temporary-dir.test-support.js";
import { watchTruncation } from "../platform/native/large-files.test-support.js";
import {
  emptyRecordView,
  LmdbBackend,
  lmdbBackendDefaults,
  MemoryBackend,
  PinnedReader,
  smallBuckets,
  type Backend,
  type CopyPace,
} from "../storage/backend/index.js";
import { dictionaryOf, prepareCompressed } from "../storage/backend/compression.test-support.js";
import { JobPool } from "./job-pool.js";
import { createRebuildStarter } from "./rebuild-client.js";
import type { FromRebuild } from "./rebuild-messages.js";
import { applyEntry, crashEntries, crashEntryBytes, oldEntries } from "./rebuild-crash.test-support.js";
import { RebuildJob } from "./rebuild-job.js";
import { SnapshotFileWriter } from "../storage/snap/index.js";

const jobs = new JobPool({
  logger: silentLogger,
  fatal: (message, fields) => assert.fail(`${message} ${JSON.stringify(fields)}`),
});
after(() => jobs.close());

function tempDbPath(t: TestContext): string {
  return join(temporaryDirOf(t), "db");
}

function openIn(dbPath: string, compresses = false, startRebuild = jobs.startRebuild): LmdbBackend {
  return LmdbBackend.open({
    ...lmdbBackendDefaults,
    compresses,
    dbPath,
    sizesAgeMsMax: 0,
    onFatal: (error) => assert.fail(error),
    startRebuild,
  });
}

function contentsOf(backend: Backend): unknown {
  const records: string[] = [];
  const position = { main: 0, sub: 0 };
  const visitor = {
    visit: (main: number, sub: number, tombstone: boolean, bytes: Uint8Array, start: number, end: number): void => {
      records.push(`${main} ${sub} ${tombstone} ${end - start} ${bytes[end - 1]}`);
    },
  };
  while (backend.scanRecords(position, { records: 1000, bytes: 1 << 20 }, visitor));
  const small = smallBuckets.filter((bucket) => bucket !== "meta").map((bucket) => backend.entries(bucket).map(String));
  return { records, small };
}

function freeBytesOf(backend: Backend): number {
  const { total, inUse } = backend.sizes();
  return total - inUse;
}

/** Returns an in-memory backend with the same entries, as the expected result. */
function referenceBackend(entries: number, bytes: number): MemoryBackend {
  const backend = new MemoryBackend();
  for (let index = 1; index <= entries; index++) applyEntry(backend, index, bytes);
  return backend;
}

/** Maximum number of entries in the test below, including those written during the copy. */
const entriesMax = 12_000;

test("defragmentation shrinks the file and keeps concurrent writes", async (t) => {
  const dbPath = tempDbPath(t);
  const backend = openIn(dbPath);
  let index = 0;
  for (; index < 4000;) applyEntry(backend, ++index, 3000);
  await backend.flush();
  const removed = 3000;
  for (let main = 2; main <= removed + 1; main++) {
    for (let sub = 0; sub <= (main - 1) % 2; sub++) backend.deleteRecord(main, sub, (main - 1) % 7 === 0);
  }
  await backend.flush();
  const before = freeBytesOf(backend);
  assert.ok(before > 10 << 20, `${before} bytes free`);
  let defragmenting = true;
  const done = backend.defragment().finally(() => (defragmenting = false));
  while (defragmenting) {
    // Limit the writes: on a busy machine the copy's thread gets little CPU time while this thread has work.
    for (let i = 0; i < 20 && index < entriesMax; i++) applyEntry(backend, ++index, 3000);
    const view = emptyRecordView();
    assert.ok(backend.readRecord(index - 500, 0, (index - 501) % 7 === 0, view));
    assert.equal(view.end - view.start, 3000);
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  await done;
  for (let i = 0; i < 500; i++) applyEntry(backend, ++index, 3000);
  const expected = referenceBackend(index, 3000);
  for (let main = 2; main <= removed + 1; main++) {
    for (let sub = 0; sub <= (main - 1) % 2; sub++) expected.deleteRecord(main, sub, (main - 1) % 7 === 0);
  }
  assert.deepEqual(contentsOf(backend), contentsOf(expected));
  await backend.flush();
  const after = freeBytesOf(backend);
  assert.ok(after < 2 << 20, `${before} → ${after} bytes free`);
  const fileBytes = statSync(dbPath).size;
  // A few of the file's pages are LMDB's own overhead.
  const { total, inUse, inUseOnDisk } = backend.sizes();
  const reported = total + inUseOnDisk - inUse;
  assert.ok(fileBytes <= reported + (8 << 12), `${fileBytes} bytes, reported ${reported} with the padding`);
  await backend.close();
  assert.deepEqual(readdirSync(dirname(dbPath)).toSorted(), ["db", "db-lock"]);
  const reopened = openIn(dbPath);
  assert.equal(reopened.consistentIndex, index);
  assert.deepEqual(contentsOf(reopened), contentsOf(expected));
  await reopened.close();
});

test("a defragmentation fails instead of hiding that records are missing", async (t) => {
  const dbPath = tempDbPath(t);
  const failures: Error[] = [];
  const onFatal = (error: Error): void => void failures.push(error);
  const backend = LmdbBackend.open({ ...lmdbBackendDefaults, dbPath, onFatal, startRebuild: jobs.startRebuild });
  for (let index = 1; index <= 5; index++) applyEntry(backend, index, 100);
  await backend.flush();
  // The wrong checksum leaves a digest that the remaining records do not have.
  backend.deleteRecord(2, 0, false, { main: 2, sub: 0, tombstone: false, checksum: 1, valueBytes: 100 });
  const { ino } = statSync(dbPath);
  await assert.rejects(backend.defragment(), /lost or stale records/);
  assert.deepEqual([failures.length, statSync(dbPath).ino], [1, ino]);
});

test("defragments a compressed database repeatedly while a reader keeps the old file open", async (t) => {
  const dbPath = tempDbPath(t);
  await prepareCompressed(dbPath);
  const backend = openIn(dbPath, true);
  for (let index = 1; index <= 100; index++) applyEntry(backend, index, 100);
  await backend.flush();
  const reader = new PinnedReader(dbPath);
  const read = reader.pin();
  for (let round = 0; round < 3; round++) {
    await backend.defragment();
    for (let i = 1; i <= 100; i++) applyEntry(backend, (round + 1) * 100 + i, 100);
    await backend.flush();
  }
  assert.equal(reader.isReplaced, true);
  const cursor = read.open("key");
  let count = 0;
  while (cursor.next()) count++;
  assert.equal(count, 150);
  read.release();
  await reader.close();
  const expected = contentsOf(referenceBackend(400, 100));
  assert.deepEqual(contentsOf(backend), expected);
  await backend.close();
  // The dictionary was carried over to each new file.
  assert.equal(dictionaryOf(dbPath)?.number, 1);
  const reopened = openIn(dbPath);
  assert.deepEqual(contentsOf(reopened), expected);
  await reopened.close();
});

test("closing the backend during a rebuild leaves the database unchanged", async (t) => {
  const dbPath = tempDbPath(t);
  const backend = openIn(dbPath);
  for (let index = 1; index <= 3000; index++) applyEntry(backend, index, 3000);
  await backend.flush();
  const outcome = assert.rejects(backend.defragment(), /the member is stopping/);
  await backend.close();
  await outcome;
  const reopened = openIn(dbPath);
  assert.deepEqual(contentsOf(reopened), contentsOf(referenceBackend(3000, 3000)));
  await reopened.close();
});

test("changes nothing if there is not enough disk space for the copy", async (t) => {
  const dbPath = tempDbPath(t);
  const backend = openIn(dbPath);
  applyEntry(backend, 1, 10);
  await backend.flush();
  const responses: FromRebuild[] = [];
  const init = { dbPath, quotaBytes: 0, bytesInUse: 1000, compresses: false };
  const job = new RebuildJob(init, {
    post: (response) => responses.push(response),
    sleep: () => Promise.resolve(),
    space: () => ({ freeBytes: 1 << 20, volumeBytes: 1e12 }),
  });
  await job.handle({ type: "copy", pace: "normal" });
  assert.equal(await job.handle({ type: "end" }), true);
  assert.equal(responses[0]!.type, "failed");
  assert.match(JSON.stringify(responses[0]), /not enough disk space.*"isFatal":false/);
  assert.equal(existsSync(`${dbPath}.rebuild`), false);
  await backend.close();
});

test("the disk space check is monotonic: more free space never makes a copy fail", async (t) => {
  const dbPath = tempDbPath(t);
  const backend = openIn(dbPath);
  applyEntry(backend, 1, 10);
  await backend.flush();
  const copySucceeds = async (bytesInUse: number, freeBytes: number): Promise<boolean> => {
    const responses: FromRebuild[] = [];
    const job = new RebuildJob(
      { dbPath, quotaBytes: 0, bytesInUse, compresses: false },
      {
        post: (response) => responses.push(response),
        sleep: () => Promise.resolve(),
        space: () => ({ freeBytes, volumeBytes: 2 ** 31 }),
      },
    );
    await job.handle({ type: "copy", pace: "normal" });
    await job.handle({ type: "end" });
    return responses[0]!.type === "done";
  };
  const sizes = [60, 70, 200, 255, 257, 300, 500, 700].map((mebibytes) => mebibytes * 2 ** 20);
  const countSuccesses = async (mebibytes: number): Promise<number> => {
    const results: boolean[] = [];
    for (const free of sizes) results.push(await copySucceeds(mebibytes * 2 ** 20, free));
    assert.deepEqual(results, results.toSorted(), `${mebibytes} MiB`);
    return results.filter(Boolean).length;
  };
  assert.deepEqual([await countSuccesses(1), await countSuccesses(100), await countSuccesses(300)], [8, 6, 2]);
  await backend.close();
});

test("a gentle copy writes smaller transactions than a normal one", async (t) => {
  const dbPath = tempDbPath(t);
  const backend = openIn(dbPath);
  for (let index = 1; index <= 400; index++) applyEntry(backend, index, 10_000);
  await backend.flush();
  const countPauses = async (pace: CopyPace): Promise<number> => {
    let pauses = 0;
    const sleep = async (milliseconds: number): Promise<void> => void (milliseconds > 0 && pauses++);
    const job = new RebuildJob(
      { dbPath, quotaBytes: 0, bytesInUse: 4e6, compresses: false },
      { post: () => {}, sleep },
    );
    await job.handle({ type: "copy", pace });
    await job.handle({ type: "end" });
    return pauses;
  };
  assert.ok((await countPauses("gentle")) > 2 * (await countPauses("normal")));
  await backend.close();
});

const points = ["started", "copied", "flushed", "replaced", "ended"] as const;

/** Runs the crash test's child process until it kills itself. */
function runToCrash(...args: string[]): void {
  const program = fileURLToPath(new URL("./rebuild-crash.test-support.js", import.meta.url));
  const { signal, stdout, stderr } = spawnSync(process.execPath, [program, ...args], { env: {} });
  assert.equal(signal, "SIGKILL", stderr.toString());
  assert.equal(stdout.toString(), "flushed\n");
}

for (const point of points) {
  test(`a kill at the "${point}" point leaves one complete database`, (t) => {
    const dbPath = tempDbPath(t);
    runToCrash(point, dbPath);
    const backend = openIn(dbPath);
    assert.equal(existsSync(`${dbPath}.rebuild`), false);
    assert.equal(backend.consistentIndex, crashEntries);
    assert.deepEqual(contentsOf(backend), contentsOf(referenceBackend(crashEntries, crashEntryBytes)));
    return backend.close();
  });
}

/** Creates two snapshot files that hold all entries, one in bbolt format and one in LMDB format. */
async function snapshotsIn(dir: string): Promise<string[]> {
  const source = openIn(join(dir, "source"));
  for (let index = 1; index <= crashEntries; index++) applyEntry(source, index, crashEntryBytes);
  await source.flush();
  const reader = new PinnedReader(join(dir, "source"));
  const read = reader.pin();
  const writer = new SnapshotFileWriter(read);
  const layout = finish(writer.size());
  const chunks = [...writer.write(layout)].filter((chunk) => chunk !== null);
  read.release();
  const lmdb = reader.pinFile()!;
  const files = [chunks, [...lmdb.file.chunks(1 << 16)]].map((bytes, i) => {
    writeFileSync(join(dir, `snapshot${i}`), Buffer.concat(bytes));
    return join(dir, `snapshot${i}`);
  });
  lmdb.file.close();
  lmdb.read.release();
  await reader.close();
  await source.close();
  return files;
}

function finish<T>(steps: Generator<unknown, T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

test("a kill at any step of a snapshot installation leaves either the old or the new database intact", async (t) => {
  const files = await snapshotsIn(dirname(tempDbPath(t)));
  const expected = contentsOf(referenceBackend(crashEntries, crashEntryBytes));
  const points = ["started", "flushed", "replaced", "ended"];
  for (const [point, sent] of points.flatMap((each) => files.map((file) => [each, file] as const))) {
    const dbPath = tempDbPath(t);
    const file = `${dbPath}.snapshot`;
    copyFileSync(sent, file);
    runToCrash(point, dbPath, file);
    const backend = openIn(dbPath);
    assert.equal(existsSync(`${dbPath}.rebuild`), false);
    const isNew = point === "replaced" || point === "ended";
    assert.equal(backend.consistentIndex, isNew ? crashEntries : oldEntries, point);
    if (!isNew) {
      assert.deepEqual(contentsOf(backend), contentsOf(referenceBackend(oldEntries, crashEntryBytes)));
      // Repeat the installation, as the next startup would.
      await backend.finishInstall(await backend.beginInstall(file), () => {});
    }
    assert.deepEqual(contentsOf(backend), expected, point);
    await backend.close();
  }
});

test("a snapshot is installed on the backend's own thread if no other can start", async (t) => {
  const startRebuild = createRebuildStarter((_, port) => port.close());
  for (const file of await snapshotsIn(dirname(tempDbPath(t)))) {
    const backend = openIn(tempDbPath(t), false, startRebuild);
    await backend.finishInstall(await backend.beginInstall(file), () => {});
    applyEntry(backend, crashEntries + 1, crashEntryBytes);
    await backend.flush();
    assert.deepEqual(contentsOf(backend), contentsOf(referenceBackend(crashEntries + 1, crashEntryBytes)));
    await backend.close();
  }
});

test("a large replaced file stays intact for its reader, and is then freed incrementally", async (t) => {
  const dbPath = tempDbPath(t);
  const backend = openIn(dbPath);
  for (let index = 1; index <= 100; index++) applyEntry(backend, index, 300_000);
  await backend.flush();
  const shrunk = watchTruncation(dbPath);
  const reader = new PinnedReader(dbPath);
  const read = reader.pin();
  await backend.defragment();
  // Reading a record verifies its checksum.
  const cursor = read.open("key");
  let bytes = 0;
  while (cursor.next()) bytes += cursor.value.length;
  assert.equal(bytes, 150 * 300_000);
  read.release();
  await reader.close();
  await shrunk();
  assert.deepEqual(contentsOf(backend), contentsOf(referenceBackend(100, 300_000)));
  await backend.close();
});
