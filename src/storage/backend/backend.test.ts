/** Tests the LMDB backend, mainly against `MemoryBackend`: both receive the same random calls and must always agree. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { open } from "lmdb";
import { SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { checksDatabase, checksKey, withChecksum } from "./checks.js";
import {
  Bucket,
  emptyRecordView,
  LmdbBackend,
  lmdbBackendDefaults,
  MemoryBackend,
  metaKey,
  PinnedReader,
  smallBuckets,
  type Backend,
  type ScanPosition,
  type LmdbBackendOptions,
} from "./index.js";

const seed = chooseSeed(4711);

function openIn(dir: string, options: Partial<LmdbBackendOptions> = {}): LmdbBackend {
  const onFatal = (error: Error): void => assert.fail(error);
  return LmdbBackend.open({ dbPath: join(dir, "member", "lmdb"), ...lmdbBackendDefaults, onFatal, ...options });
}

function writeRecord(backend: Backend, main: number, sub: number, tombstone: boolean, value: Uint8Array): void {
  const at = backend.beginRecord(main, sub, tombstone, value.length + 10);
  backend.recordBlock.set(value, at);
  backend.endRecord(at + value.length);
}

function recordOf(backend: Backend, main: number, sub: number, tombstone: boolean): string | undefined {
  const view = emptyRecordView();
  if (!backend.readRecord(main, sub, tombstone, view)) return undefined;
  return Buffer.from(view.bytes.subarray(view.start, view.end)).toString("hex");
}

/** Scans all records in slices. The visitor stops each slice after `enough` records. */
function scanAll(backend: Backend, from: ScanPosition, records: number, bytes: number, enough = Infinity): string[] {
  const found: string[] = [];
  const position = { ...from };
  let visited = 0;
  const visitor = {
    get hasEnough(): boolean {
      return visited === enough;
    },
    visit(main: number, sub: number, tombstone: boolean, value: Uint8Array, start: number, end: number): void {
      assert.ok(++visited <= Math.min(records, enough), "the scan did not stop at its limit");
      found.push(`${main}.${sub}${tombstone ? "t" : ""} ${Buffer.from(value.subarray(start, end)).toString("hex")}`);
    },
  };
  while (backend.scanRecords(position, { records, bytes }, visitor)) visited = 0;
  return found;
}

function entriesOf(backend: Backend, bucket: (typeof smallBuckets)[number]): string[] {
  return backend
    .entries(bucket)
    .map(({ key, value }) => `${Buffer.from(key).toString("hex")}=${Buffer.from(value).toString("hex")}`);
}

function assertEqual(lmdb: Backend, memory: Backend, prng: SeededPrng, lastMain: number): void {
  for (const bucket of smallBuckets) {
    if (bucket === Bucket.Meta) continue; // LMDB's meta bucket gets the index and term only at commit
    assert.deepEqual(entriesOf(lmdb, bucket), entriesOf(memory, bucket), bucket);
  }
  const from = { main: prng.below(lastMain + 2), sub: prng.below(3) };
  const records = 1 + prng.below(20);
  const bytes = 1 + prng.below(3000);
  const all = scanAll(memory, from, 1000, Infinity, 1 + prng.below(20));
  assert.deepEqual(scanAll(lmdb, from, records, bytes, 1 + prng.below(10)), all);
  for (let i = 0; i < 10; i++) {
    const main = prng.below(lastMain + 3);
    const sub = prng.below(4);
    const tombstone = prng.below(3) === 0;
    assert.equal(recordOf(lmdb, main, sub, tombstone), recordOf(memory, main, sub, tombstone));
  }
}

/** Applies one random entry to all backends. Returns the last main revision. */
function randomEntry(backends: readonly Backend[], prng: SeededPrng, lastMain: number): number {
  const main = lastMain + 1;
  const changes = prng.below(5);
  let records = 0;
  for (let i = 0; i < changes; i++) {
    const value = new Uint8Array(prng.below(20) === 0 ? prng.below(300_000) : prng.below(200)).fill(prng.below(256));
    const key = Uint8Array.of(prng.below(4), prng.below(256) >> 5);
    const bucket = smallBuckets[1 + prng.below(smallBuckets.length - 1)]!;
    const kind = prng.below(4);
    const tombstone = prng.below(3) === 0;
    for (const backend of backends) {
      if (kind === 0) backend.put(bucket, key, value);
      else if (kind === 1) backend.delete(bucket, key);
      else writeRecord(backend, main, records, tombstone, value);
    }
    if (kind > 1) records++;
  }
  return records > 0 ? main : lastMain;
}

for (const transactionChangesMax of [1, 40, 1000]) {
  test(`LMDB agrees with the in-memory backend, with ${transactionChangesMax} changes per transaction (seed ${seed})`, async (t) => {
    const dir = temporaryDirOf(t);
    const prng = new SeededPrng(seed + transactionChangesMax);
    let lmdb = openIn(dir, { transactionChangesMax, batchIntervalMs: 5 });
    const memory = new MemoryBackend();
    let lastMain = 1;
    for (let index = 1; index <= 400; index++) {
      lastMain = randomEntry([lmdb, memory], prng, lastMain);
      const confState = prng.below(50) === 0 ? Uint8Array.of(prng.below(256)) : undefined;
      lmdb.endEntry(index, 1 + (index >> 6), confState);
      memory.endEntry(index, 1 + (index >> 6), confState);
      if (prng.below(8) === 0) assertEqual(lmdb, memory, prng, lastMain);
      if (prng.below(20) === 0) await lmdb.flush();
      else if (prng.below(3) === 0) await new Promise((resolve) => setImmediate(resolve));
      if (prng.below(80) === 0) {
        await lmdb.close();
        lmdb = openIn(dir, { transactionChangesMax, batchIntervalMs: 5 });
        assert.equal(lmdb.consistentIndex, index);
        assert.equal(lmdb.flushedIndex, index);
        assert.equal(lmdb.term, 1 + (index >> 6));
      }
    }
    await lmdb.flush();
    assertEqual(lmdb, memory, prng, lastMain);
    assert.deepEqual(entriesOf(lmdb, Bucket.Meta), entriesOf(memory, Bucket.Meta));
    assert.equal(lmdb.flushedIndex, 400);
    assert.equal(lmdb.overlayBytes, 0);
    await lmdb.close();
  });
}

test("reopens after a value of several pages was replaced with a short one in the same transaction", async (t) => {
  const dir = temporaryDirOf(t);
  const backend = openIn(dir);
  backend.put(Bucket.Lease, Uint8Array.of(1), new Uint8Array(100_000));
  backend.put(Bucket.Lease, Uint8Array.of(1), Uint8Array.of(2));
  backend.endEntry(1, 1);
  await backend.close();
  const reopened = openIn(dir);
  assert.deepEqual(entriesOf(reopened, Bucket.Lease), ["01=02"]);
  await reopened.close();
});

test("an entry is not committed before it is ended", async (t) => {
  const dir = temporaryDirOf(t);
  const backend = openIn(dir);
  backend.put(Bucket.Lease, Uint8Array.of(1), Uint8Array.of(1));
  backend.endEntry(1, 1);
  backend.put(Bucket.Lease, Uint8Array.of(2), Uint8Array.of(2));
  const flushed = backend.flush();
  writeRecord(backend, 2, 0, false, Uint8Array.of(7));
  backend.endEntry(2, 1);
  await flushed;
  backend.put(Bucket.Lease, Uint8Array.of(3), Uint8Array.of(3)); // belongs to an entry that is never ended
  await backend.close();
  const reopened = openIn(dir);
  assert.equal(reopened.consistentIndex, 2);
  assert.deepEqual(entriesOf(reopened, Bucket.Lease), ["01=01", "02=02"]);
  assert.equal(recordOf(reopened, 2, 0, false), "07");
  await reopened.close();
});

test("values larger than lmdb's buffer are read from memory, from the file and by a scan", async (t) => {
  const backend = openIn(temporaryDirOf(t));
  const large = new Uint8Array(20 << 20).map((_, i) => i >> 12);
  writeRecord(backend, 2, 0, false, large);
  writeRecord(backend, 3, 0, false, Uint8Array.of(3));
  backend.endEntry(1, 1);
  const view = emptyRecordView();
  for (const place of ["memory", "file"]) {
    assert.ok(backend.readRecord(2, 0, false, view), place);
    assert.ok(Buffer.from(large).equals(view.bytes.subarray(view.start, view.end)), place);
    assert.deepEqual(scanAll(backend, { main: 3, sub: 0 }, 10, 10), ["3.0 03"]);
    assert.equal(scanAll(backend, { main: 2, sub: 0 }, 10, 10)[0], `2.0 ${Buffer.from(large).toString("hex")}`);
    await backend.flush();
  }
  await backend.close();
});

test("rejects a foreign, wrong-version or truncated file and names it in the error", async (t) => {
  const dir = temporaryDirOf(t);
  const path = join(dir, "member", "lmdb");
  const backend = openIn(dir);
  for (let n = 1; n < 100; n++) {
    writeRecord(backend, n + 1, 0, false, new Uint8Array(2000));
    backend.endEntry(n, 1);
  }
  await backend.close();
  const intact = readFileSync(path);
  const version = Buffer.from(intact).fill(3, 28, 29);
  for (const corrupt of [Buffer.alloc(16384, 7), Buffer.alloc(0), version, intact.subarray(0, 12_000)]) {
    writeFileSync(path, corrupt);
    assert.throws(() => openIn(dir), /lmdb cannot be opened: it is/);
    assert.deepEqual(readFileSync(path), corrupt, "a rejected file must not be modified");
  }
  for (let length = 16_384; length < intact.length; length += 40_960) {
    writeFileSync(path, intact.subarray(0, length));
    assert.throws(
      () => scanAll(openIn(dir), { main: 0, sub: 0 }, 10, 10_000),
      /MDB_|cut short|truncated/,
      `${length} bytes`,
    );
    for (const file of ["lmdb", "lmdb-lock"]) rmSync(join(dir, "member", file), { force: true });
  }
  writeFileSync(path, intact);
  const reopened = openIn(dir);
  assert.equal(reopened.consistentIndex, 99);
  await reopened.close();
});

test("recreates an environment whose creation was interrupted", async (t) => {
  const dir = temporaryDirOf(t);
  mkdirSync(join(dir, "member"));
  writeFileSync(join(dir, "member", "lmdb.making"), "half");
  const backend = openIn(dir);
  assert.equal(backend.consistentIndex, 0);
  await backend.close();
  assert.ok(!existsSync(join(dir, "member", "lmdb.making")));
});

test("commits after the batch interval and calls onCommit", async (t) => {
  let onCommit: LmdbBackendOptions["onCommit"];
  const reported = new Promise<number>((resolve) => (onCommit = (report) => resolve(report.flushedIndex)));
  const backend = openIn(temporaryDirOf(t), { batchIntervalMs: 10, onCommit: onCommit! });
  const interval = setInterval(() => {}, 1000); // the backend's timer does not keep the process alive
  backend.endEntry(5, 2);
  assert.equal(backend.flushedIndex, 0);
  assert.equal(await reported, 5);
  assert.equal(backend.flushedIndex, 5);
  clearInterval(interval);
  await backend.close();
});

test("the overlay is bounded, and a commit frees capacity", async (t) => {
  const backend = openIn(temporaryDirOf(t), { overlayBytesMax: 4 << 20, batchIntervalMs: 60_000 });
  let index = 0;
  while (!backend.isFull) {
    writeRecord(backend, index + 2, 0, false, new Uint8Array(100_000));
    backend.endEntry(++index, 1);
  }
  assert.ok(index < 50, `full after ${index}`);
  await backend.waitForCapacity();
  assert.ok(!backend.isFull);
  await backend.close();
});

test("both the backend and LMDB reject a record below the last revision", async (t) => {
  const dir = temporaryDirOf(t);
  const fatal: Error[] = [];
  const backend = openIn(dir, { onFatal: (error) => fatal.push(error) });
  writeRecord(backend, 5, 0, false, Uint8Array.of(1));
  assert.throws(() => writeRecord(backend, 4, 0, false, Uint8Array.of(1)), /not greater than the previous one/);
  backend.endEntry(1, 1);
  await backend.flush();
  // Write a later record directly to LMDB, bypassing the backend.
  const other = open({
    path: join(dir, "member", "lmdb"),
    noSubdir: true,
    keyEncoding: "binary",
    encoding: "binary",
  });
  const key = other.openDB<Uint8Array, Uint8Array>({ name: "key", keyEncoding: "binary", encoding: "binary" });
  await key.put(Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 9, 0x5f, 0, 0, 0, 0, 0, 0, 0, 0), Uint8Array.of(1));
  writeRecord(backend, 6, 0, false, Uint8Array.of(1));
  backend.endEntry(2, 1);
  await assert.rejects(backend.flush(), /later revision/);
  assert.equal(fatal.length, 1);
  await assert.rejects(backend.waitForCapacity(), /later revision/);
});

test("sizes grow with what is stored and count used pages", async (t) => {
  const backend = openIn(temporaryDirOf(t), { sizesAgeMsMax: 0 });
  const before = backend.sizes();
  for (let i = 0; i < 100; i++) writeRecord(backend, 2 + i, 0, false, new Uint8Array(10_000));
  for (let i = 0; i < 1000; i++) backend.put(Bucket.Lease, Uint8Array.of(i >> 8, i & 255), new Uint8Array(1000));
  backend.endEntry(1, 1);
  await backend.flush();
  const grown = backend.sizes();
  assert.ok(grown.total - before.total > 2_000_000 && grown.total - before.total < 4_000_000, `${grown.total}`);
  assert.ok(grown.inUse <= grown.total && grown.total - grown.inUse < 64 << 10, `${grown.inUse} of ${grown.total}`);
  for (let i = 0; i < 1000; i++) backend.delete(Bucket.Lease, Uint8Array.of(i >> 8, i & 255));
  backend.endEntry(2, 1);
  await backend.flush();
  const shrunk = backend.sizes();
  assert.ok(shrunk.inUse < grown.inUse - 900_000, `${shrunk.inUse} after ${grown.inUse}`);
  assert.ok(shrunk.total >= grown.total);
  await backend.close();
});

test("free pages count as reusable once no reader needs them, and only for values that fit their runs", async (t) => {
  const backend = openIn(temporaryDirOf(t), { sizesAgeMsMax: 0 });
  const value = new Uint8Array(8 * 4096 - 100);
  const measure = async (): Promise<readonly number[]> => {
    await backend.flush();
    backend.reusableSpace();
    await backend.flush();
    return backend.reusableSpace();
  };
  for (let main = 1; main <= 400; main++) writeRecord(backend, main, 0, false, value);
  backend.endEntry(1, 1);
  await backend.flush();
  const pin = backend.pinRecords()!;
  for (let main = 1; main <= 400; main += 2) backend.deleteRecord(main, 0, false);
  assert.ok((await measure())[0]! < 100_000);
  pin.release();
  const space = await measure();
  assert.ok(space[0]! >= 200 * value.length && space[3]! > 0 && space[5] === 0, space.join());
  await backend.close();
});

test("sizes exclude the padding of large values, also in a file of an earlier build", async (t) => {
  const dir = temporaryDirOf(t);
  const backend = openIn(dir, { sizesAgeMsMax: 0 });
  for (let i = 0; i < 500; i++) writeRecord(backend, 2 + i, 0, false, new Uint8Array(4200));
  backend.endEntry(1, 1);
  await backend.flush();
  const sizes = backend.sizes();
  assert.ok(sizes.inUse > 500 * 4200 && sizes.total < 500 * 4400, JSON.stringify(sizes));
  assert.ok(sizes.inUseOnDisk > 500 * 8192, JSON.stringify(sizes));
  await backend.close();

  const root = open({ path: join(dir, "member", "lmdb"), noSubdir: true, maxDbs: 32, overlappingSync: true });
  const checks = root.openDB<Uint8Array, Uint8Array>({
    name: checksDatabase,
    encoding: "binary",
    keyEncoding: "binary",
  });
  const digests = checks.getBinary(checksKey.digests)!;
  checks.putSync(checksKey.digests, withChecksum(checksKey.digests, digests.subarray(0, digests.indexOf("\x05sizes"))));
  await root.close();
  const reopened = openIn(dir, { sizesAgeMsMax: 0 });
  assert.ok(Math.abs(reopened.sizes().inUse - sizes.inUse) <= 8192, JSON.stringify(reopened.sizes()));
  for (let i = 0; i < 250; i++) reopened.deleteRecord(2 + i, 0, false);
  await reopened.flush();
  const { inUse } = reopened.sizes();
  assert.ok(inUse > 250 * 4200 && inUse < 250 * 4400, `${inUse}`);
  await reopened.close();
});

test("the in-memory backend restarts from its last flush", async () => {
  const backend = new MemoryBackend({ flushAtOnce: false });
  writeRecord(backend, 2, 0, false, Uint8Array.of(1));
  backend.put(Bucket.Lease, Uint8Array.of(1), Uint8Array.of(1));
  backend.endEntry(1, 1);
  backend.flushNow();
  writeRecord(backend, 3, 0, false, Uint8Array.of(2));
  backend.put(Bucket.Lease, Uint8Array.of(2), Uint8Array.of(2));
  backend.endEntry(2, 1);
  const flushed = backend.flush();
  const restarted = backend.crashed();
  assert.equal(restarted.consistentIndex, 1);
  assert.deepEqual(scanAll(restarted, { main: 0, sub: 0 }, 10, 1000), ["2.0 01"]);
  assert.deepEqual(entriesOf(restarted, Bucket.Lease), ["01=01"]);
  assert.ok(restarted.get(Bucket.Meta, metaKey.consistentIndex) !== undefined);
  backend.flushNow();
  await flushed;
  assert.equal(backend.crashed().consistentIndex, 2);
});

test("entries after the commit limit can be read, but reach the disk only once it is raised", async (t) => {
  for (const backend of [openIn(temporaryDirOf(t)), new MemoryBackend()]) {
    backend.setCommitLimit(0);
    const flushes = [1, 2, 3].map((index) => {
      writeRecord(backend, index + 1, 0, false, Uint8Array.of(index));
      backend.endEntry(index, 1);
      return backend.flush();
    });
    assert.equal(recordOf(backend, 4, 0, false), "03");
    backend.setCommitLimit(2);
    await flushes[1];
    assert.equal(backend.flushedIndex, 2);
    backend.setCommitLimit(Infinity);
    await flushes[2];
    await backend.close();
  }
});

test("a record cannot be longer than its reservation", async (t) => {
  const lmdb = openIn(temporaryDirOf(t));
  for (const backend of [lmdb, new MemoryBackend()]) {
    const start = backend.beginRecord(1, 0, false, 10);
    assert.throws(() => backend.endRecord(start + 11), /record exceeds its reservation/);
    backend.endRecord(start + 10);
    backend.endEntry(1, 1);
  }
  await lmdb.close();
});

test("a pin cannot be released twice", async (t) => {
  const backend = openIn(temporaryDirOf(t));
  writeRecord(backend, 1, 0, false, Uint8Array.of(0x0a));
  backend.endEntry(1, 1);
  await backend.flush();
  const pin = backend.pinRecords()!;
  pin.release();
  assert.throws(() => pin.release(), /pin released more often than it was acquired/);
  await backend.close();
});

test("consecutive reads share one pin, which ends at the next flush", async (t) => {
  const backend = openIn(temporaryDirOf(t));
  for (let main = 1; main <= 3; main++) {
    writeRecord(backend, main, 0, false, Uint8Array.of(main));
    backend.endEntry(main, 1);
    await backend.flush();
    await delay(0);
    assert.equal(backend.openReads, 0);
    const pin = backend.pinRecords()!;
    pin.release();
    assert.equal(backend.pinRecords(), pin);
    assert.ok(pin.endMain > main);
    pin.release();
  }
  await backend.close();
});

test("reads during writes share one transaction, which ends at the next flush", async (t) => {
  const backend = openIn(temporaryDirOf(t), { batchIntervalMs: 60_000 });
  // lmdb ends an ordinary read transaction with a timer of 0 ms, which runs before this one.
  const openReadsAfterTimers = (): Promise<number> => delay(0).then(() => backend.openReads);
  for (let main = 1; main <= 3; main++) {
    writeRecord(backend, main, 0, false, Uint8Array.of(main));
    backend.endEntry(main, 1);
    assert.equal(recordOf(backend, main - 1, 0, false), main === 1 ? undefined : `0${main - 1}`);
    assert.equal(await openReadsAfterTimers(), 1);
    await backend.flush();
    assert.equal(recordOf(backend, main, 0, false), `0${main}`);
    assert.equal(await openReadsAfterTimers(), 0);
  }
  await backend.close();
});

test("names beyond LMDB's key size are read back in order, from memory, from disk and through a pin", async (t) => {
  const dir = temporaryDirOf(t);
  const backend = openIn(dir);
  const names = [1, 1977, 1978, 1979, 4000, 32_767].flatMap((length) =>
    ["a", "b"].map((end) => "a".repeat(length) + end),
  );
  const keys = [...names, "\xff\xfflong key x"].toSorted().map((name) => Buffer.from(name, "latin1"));
  const entries = keys.map((key, i) => ({ key, value: Buffer.from(`value ${i}`) }));
  for (const { key, value } of entries.toReversed()) backend.put(Bucket.AuthRoles, key, value);
  backend.delete(Bucket.AuthRoles, entries.splice(5, 1)[0]!.key);
  backend.endEntry(1, 1);
  const copied = ({ key, value }: { key: Uint8Array; value: Uint8Array }): (typeof entries)[number] => ({
    key: Buffer.from(key),
    value: Buffer.from(value),
  });
  const check = (from: Backend): void => {
    assert.deepEqual(from.entries(Bucket.AuthRoles).map(copied), entries);
    for (const { key, value } of entries) assert.ok(value.equals(from.get(Bucket.AuthRoles, key)!));
    assert.equal(from.get(Bucket.AuthRoles, keys[5]!), undefined);
  };
  check(backend);
  await backend.flush();
  const reader = new PinnedReader(join(dir, "member", "lmdb"));
  const read = reader.pin();
  const pinned = [];
  for (const cursor = read.open(Bucket.AuthRoles); cursor.next();) pinned.push(copied(cursor));
  assert.deepEqual(pinned, entries);
  read.release();
  await reader.close();
  await backend.close();
  const reopened = openIn(dir);
  check(reopened);
  await reopened.close();
});
