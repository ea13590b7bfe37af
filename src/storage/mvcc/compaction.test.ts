/** Tests compaction against the reference store: remaining records, reads, hashes, and crashes at any point. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { createTemporaryDir, temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import {
  Bucket,
  emptyRecordView,
  LmdbBackend,
  lmdbBackendDefaults,
  MemoryBackend,
  metaKey,
  RevisionKeyReader,
  type Backend,
} from "../backend/index.js";
import { CompactionHashes } from "./compaction-hashes.js";
import { MvccStore, RevisionStatus, type Compaction } from "./index.js";
import { crc32cByTable, marshal, SlowStore } from "./slow-store.test.js";

const seed = chooseSeed(4321);
const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const openStore = (backend: Backend): Promise<MvccStore> =>
  MvccStore.open({ backend, yield: tick, crc32c: crc32cByTable });

/** The real store and the reference store, with helpers that apply the same operations to both. */
class Pair {
  readonly slow = new SlowStore();
  readonly prng: SeededPrng;
  backend: Backend;
  store: MvccStore;
  compactRevision = -1;
  index = 0;

  private constructor(backend: Backend, store: MvccStore, prng: SeededPrng) {
    this.backend = backend;
    this.store = store;
    this.prng = prng;
  }

  static async open(backend: Backend, prng: SeededPrng): Promise<Pair> {
    return new Pair(backend, await openStore(backend), prng);
  }

  async reopen(backend: Backend): Promise<void> {
    this.backend = backend;
    this.store = await openStore(backend);
  }

  endEntry(): void {
    this.backend.endEntry(++this.index, 1);
  }

  /** Applies one entry with up to three changes. It may delete a key and put it again. */
  write(keyOf = (): string => String.fromCharCode(97 + this.prng.below(5))): void {
    const { prng, slow, store } = this;
    store.begin();
    for (let n = 1 + prng.below(3); n > 0; n--) {
      const key = keyOf();
      const bytes = Buffer.from(key + "value", "latin1");
      if (prng.below(3) === 0) {
        const end = prng.below(2) === 0 ? "" : "c";
        const range = Buffer.from(key + end, "latin1");
        assert.equal(store.deleteRange(range, 0, 1, 1, range.length), slow.deleteRange(key, end));
      } else {
        slow.put(key, "value", 0n);
        store.put(bytes, 0, 1, bytes, 1, bytes.length, 0, 0);
      }
    }
    slow.end();
    assert.equal(store.end(), slow.revision);
    this.endEntry();
  }

  schedule(revision: number): void {
    assert.equal(this.store.compact(revision), RevisionStatus.Ok);
    this.endEntry();
  }

  /** Finishes the compaction in both stores, asserts that their hashes match, and returns the hash. */
  finish(compaction: Compaction): number {
    const { hash } = this.store.endCompaction(compaction);
    const { revision } = compaction.scheduled;
    const slow = this.slow.compact(revision, this.compactRevision);
    this.compactRevision = revision;
    assert.equal(hash, slow, `the hash of the compaction at ${revision}`);
    return slow;
  }

  /** Asserts that the backend holds exactly the reference store's records. */
  checkRecords(): void {
    const found: string[] = [];
    const visit = (
      main: number,
      sub: number,
      tombstone: boolean,
      bytes: Uint8Array,
      start: number,
      end: number,
    ): void =>
      void found.push(
        `${main}.${sub}${tombstone ? "t" : ""} ${Buffer.from(bytes.subarray(start, end)).toString("hex")}`,
      );
    const position = { main: 0, sub: 0 };
    while (this.backend.scanRecords(position, { records: 7, bytes: 1000 }, { visit }));
    const expected = this.slow.records.map(
      (record) => `${record.main}.${record.sub}${record.tombstone ? "t" : ""} ${marshal(record).toString("hex")}`,
    );
    assert.deepEqual(found, expected);
  }

  /** Asserts that every revision from the compaction revision on is still read correctly. */
  checkReads(): void {
    const view = emptyRecordView();
    for (let revision = Math.max(1, this.compactRevision); revision <= this.slow.revision; revision++) {
      assert.equal(this.store.checkRevision(revision), RevisionStatus.Ok);
      const alive = new Map(this.slow.at(revision).map((record) => [record.key, record]));
      for (const key of "abcde") {
        const found = this.store.readKey(Buffer.from(key), 0, 1, revision, view);
        const record = alive.get(key);
        assert.equal(found, record !== undefined, `${key} at ${revision}`);
        if (record === undefined) continue;
        assert.equal(
          Buffer.from(view.bytes.subarray(view.start, view.end)).toString("hex"),
          marshal(record).toString("hex"),
        );
        assert.deepEqual([this.store.foundCreateRevision, this.store.foundVersion], [record.create, record.version]);
      }
    }
    if (this.compactRevision > 1) {
      assert.equal(this.store.checkRevision(this.compactRevision - 1), RevisionStatus.Compacted);
    }
  }

  async checkHashes(): Promise<void> {
    for (let revision = Math.max(1, this.compactRevision); revision <= this.slow.revision; revision++) {
      if (this.store.compactionHashes.find(revision) !== undefined) continue;
      const { hash, compactRevision } = await this.store.hashKv(revision);
      assert.deepEqual([hash, compactRevision], [this.slow.hash(revision, this.compactRevision), this.compactRevision]);
    }
  }
}

/** Passes the records to a compaction, `records` at a time, and yields after each time. */
async function* visitRecords(compaction: Compaction, backend: Backend, records: number): AsyncGenerator<void> {
  while (compaction.position.main <= compaction.scheduled.revision) {
    const wanted = compaction.skip(records);
    if (wanted === 0) continue;
    const summaries = await backend.verifyRecords({ ...compaction.position }, { records: wanted, bytes: 1 << 20 });
    if (summaries.length === 0) return;
    for (const summary of summaries) compaction.visit(summary);
    yield;
  }
}

/** Runs all steps of a compaction, and calls `between` after each. */
async function run(compaction: Compaction, chunkMax: number, between: () => void, backend: Backend): Promise<void> {
  while (compaction.stepIndex()) between();
  await backend.flush();
  for await (const _ of visitRecords(compaction, backend, chunkMax)) between();
}

const openLmdb = (dbPath: string): Backend =>
  LmdbBackend.open({ dbPath, ...lmdbBackendDefaults, onFatal: (error) => assert.fail(error.message) });

for (const kind of ["memory", "LMDB"]) {
  test(`compaction at any revision, with writes between its steps: ${kind} (seed ${seed})`, async () => {
    const dir = createTemporaryDir();
    const open = (): Backend => (kind === "memory" ? new MemoryBackend() : openLmdb(join(dir, "db")));
    const pair = await Pair.open(open(), new SeededPrng(seed));
    for (let round = 0; round < 40; round++) {
      for (let n = pair.prng.below(12); n > 0; n--) pair.write();
      const low = Math.max(0, pair.compactRevision + 1);
      if (low > pair.slow.revision) continue;
      pair.schedule(low + pair.prng.below(pair.slow.revision - low + 1));
      const compaction = pair.store.beginCompaction()!;
      const writes = pair.prng.below(2) === 0;
      await run(
        compaction,
        1 + pair.prng.below(5),
        () => writes && pair.prng.below(3) === 0 && pair.write(),
        pair.backend,
      );
      const hash = pair.finish(compaction);
      await pair.backend.flush();
      pair.checkRecords();
      pair.checkReads();
      await pair.checkHashes();
      const cached = await pair.store.hashKv(compaction.scheduled.revision);
      assert.equal(cached.hash, compaction.scheduled.revision === 0 ? cached.hash : hash);
      if (round % 5 !== 4) continue;
      // After a restart, the remaining records must give the same results.
      if (kind === "LMDB") await pair.backend.close();
      await pair.reopen(kind === "LMDB" ? open() : (pair.backend as MemoryBackend).crashed());
      pair.checkReads();
      await pair.checkHashes();
    }
    await pair.backend.close();
    rmSync(dir, { recursive: true });
  });
}

for (const kind of ["memory", "LMDB"]) {
  test(`hashes and records are right when a compaction skips some runs: ${kind} (seed ${seed})`, async (t) => {
    const backend = kind === "memory" ? new MemoryBackend() : openLmdb(join(temporaryDirOf(t), "db"));
    const pair = await Pair.open(backend, new SeededPrng(seed + 3));
    // Ranges end at "c", so these keys change only one at a time.
    const keyOf = (): string => String.fromCharCode(100 + pair.prng.below(156));
    for (let n = 0; n < 400; n++) pair.write(keyOf);
    for (let round = 0; round < 60; round++) {
      if (round === 40) {
        pair.store.begin();
        pair.store.deleteRange(new Uint8Array(1), 0, 1, 0, 1);
        pair.store.end();
        pair.endEntry();
        pair.slow.deleteRange("\0", "\0");
        pair.slow.end();
      }
      for (let n = pair.prng.below(4); n > 0; n--) pair.write(keyOf);
      const revision = pair.slow.revision - pair.prng.below(3);
      if (revision <= pair.compactRevision) continue;
      pair.schedule(revision);
      const compaction = pair.store.beginCompaction()!;
      await run(compaction, 1 + pair.prng.below(50), () => pair.prng.below(8) === 0 && pair.write(keyOf), backend);
      pair.finish(compaction);
      await backend.flush();
      pair.checkRecords();
    }
    await backend.close();
  });
}

test("a compaction reads no kept record that is far from those that it removes, and visits only changed keys", async (t) => {
  const backend = new MemoryBackend();
  const store = await openStore(backend);
  const putKeys = (keys: readonly number[]): void => {
    store.begin();
    for (const key of keys) store.put(Buffer.from(`${key}`.padStart(8, "0")), 0, 8, new Uint8Array(0), 0, 0, 0, 0);
    store.end();
    store.compact(store.currentRevision);
    backend.endEntry(backend.consistentIndex + 1, 1);
  };
  const compact = async (): Promise<{ indexSlices: number; read: number; removed: number }> => {
    const compaction = store.beginCompaction()!;
    const visit = t.mock.method(compaction, "visit");
    let indexSlices = 1;
    while (compaction.stepIndex()) indexSlices++;
    await run(compaction, 500, () => {}, backend);
    store.endCompaction(compaction);
    return { indexSlices, read: visit.mock.callCount(), removed: compaction.removed };
  };
  putKeys(Array.from({ length: 10_000 }, (_, key) => key));
  const first = await compact();
  assert.deepEqual([first.read, first.removed, first.indexSlices > 25], [10_000, 0, true]);
  putKeys([17, 5000, 9000]);
  assert.deepEqual(await compact(), { indexSlices: 3, read: 3 * 32 + 3, removed: 3 });
});

test(`a compaction resumes after a crash at any step, with the same result (seed ${seed})`, async () => {
  for (let crashAt = 0; crashAt < 30; crashAt++) {
    const backend = new MemoryBackend({ flushAtOnce: false });
    const pair = await Pair.open(backend, new SeededPrng(seed + crashAt));
    for (let n = 0; n < 15; n++) pair.write();
    const target = 1 + pair.prng.below(pair.slow.revision);
    pair.schedule(target);
    backend.commit();
    backend.flushNow();
    const compaction = pair.store.beginCompaction()!;
    let steps = 0;
    while (compaction.stepIndex()) steps++;
    const records = visitRecords(compaction, pair.backend, 1);
    while (steps++ < crashAt && (await records.next()).done !== true) {
      backend.commit();
      if (pair.prng.below(2) === 0) backend.flushNow();
    }
    await pair.reopen(backend.crashed());
    assert.deepEqual(
      pair.store.pendingCompactions.map(({ revision, isHashValid }) => [revision, isHashValid]),
      [[target, false]],
    );
    assert.equal(pair.store.compactRevision, target);
    const resumed = pair.store.beginCompaction()!;
    await run(resumed, 3, () => {}, pair.backend);
    pair.store.endCompaction(resumed);
    pair.slow.compact(target, -1);
    pair.compactRevision = target;
    pair.checkRecords();
    pair.checkReads();
    await pair.checkHashes();
    // No hash is stored, because it would miss the records deleted before the crash.
    assert.equal(pair.store.compactionHashes.all().length, 0);
  }
});

test("rejects invalid compaction revisions, and records progress in the meta bucket", async () => {
  const backend = new MemoryBackend();
  const pair = await Pair.open(backend, new SeededPrng(seed));
  assert.equal(pair.store.compact(-1), RevisionStatus.Compacted);
  assert.equal(pair.store.compact(2), RevisionStatus.Future);
  while (pair.slow.revision < 5) pair.write();
  pair.schedule(4);
  assert.equal(pair.store.compact(4), RevisionStatus.Compacted);
  assert.equal(pair.store.compact(pair.slow.revision + 1), RevisionStatus.Future);
  const reader = new RevisionKeyReader();
  const readMeta = (key: Uint8Array): number => {
    const value = backend.get(Bucket.Meta, key);
    if (value === undefined) return -1;
    reader.read(value, 0, value.length);
    return reader.main;
  };
  assert.deepEqual([readMeta(metaKey.scheduledCompactRevision), readMeta(metaKey.finishedCompactRevision)], [4, -1]);
  pair.schedule(5);
  const first = pair.store.beginCompaction()!;
  await run(first, 1000, () => {}, backend);
  pair.finish(first);
  assert.deepEqual([readMeta(metaKey.scheduledCompactRevision), readMeta(metaKey.finishedCompactRevision)], [5, 4]);
  const second = pair.store.beginCompaction()!;
  await run(second, 1000, () => {}, backend);
  pair.finish(second);
  assert.equal(readMeta(metaKey.finishedCompactRevision), 5);
  assert.equal(pair.store.beginCompaction(), undefined);
  // The second was scheduled before the first had finished.
  assert.deepEqual(
    pair.store.compactionHashes.all().map(({ revision }) => revision),
    [4],
  );
});

test("an interrupted compaction to revision 0 is forgotten on restart; a finished one is not repeated", async () => {
  const backend = new MemoryBackend();
  const pair = await Pair.open(backend, new SeededPrng(seed));
  pair.write();
  assert.equal(pair.store.compact(0), RevisionStatus.Ok);
  backend.endEntry(backend.consistentIndex + 1, 1);
  const restarted = await Pair.open(backend.crashed(), new SeededPrng(seed));
  assert.deepEqual([restarted.store.compactRevision, restarted.store.pendingCompactions], [-1, []]);
  const compaction = pair.store.beginCompaction()!;
  await run(compaction, 1000, () => {}, backend);
  pair.store.endCompaction(compaction);
  await backend.flush();
  const done = await Pair.open(backend.crashed(), new SeededPrng(seed));
  assert.deepEqual([done.store.compactRevision, done.store.compact(0)], [0, RevisionStatus.Compacted]);
});

test("processes the index in slices of at most 1,000", async () => {
  const backend = new MemoryBackend();
  const store = await openStore(backend);
  const keys = 5000;
  for (let n = 0; n < 2 * keys; n++) {
    const bytes = Buffer.from(`${n % keys}`.padStart(8, "0"));
    store.begin();
    store.put(bytes, 0, bytes.length, bytes, 0, 0, 0, 0);
    store.end();
    backend.endEntry(n + 1, 1);
  }
  assert.equal(store.compact(store.currentRevision), RevisionStatus.Ok);
  backend.endEntry(2 * keys + 1, 1);
  const compaction = store.beginCompaction()!;
  let indexSlices = 1;
  while (compaction.stepIndex()) indexSlices++;
  await run(compaction, 1000, () => {}, backend);
  assert.equal(compaction.removed, keys);
  assert.ok(indexSlices >= keys / 1000, `${indexSlices} slices of the index`);
});

test("keeps the hashes of the ten highest revisions, in order", () => {
  const hashes = new CompactionHashes();
  for (const revision of [7, 90, 20, 30, 40, 50, 60, 70, 80, 10, 5, 100]) {
    hashes.store({ hash: revision, compactRevision: 1, revision });
  }
  assert.deepEqual(
    hashes.all().map(({ revision }) => revision),
    [10, 20, 30, 40, 50, 60, 70, 80, 90, 100],
  );
  assert.deepEqual([hashes.find(10)?.hash, hashes.find(7)], [10, undefined]);
});

test("a HashKV in progress restarts when a compaction is scheduled", async () => {
  const pair = await Pair.open(new MemoryBackend(), new SeededPrng(seed + 1));
  while (pair.slow.revision < 2500) pair.write();
  const hashed = pair.store.hashKv(0);
  const old = pair.store.hashKv(10);
  pair.schedule(2000);
  const compaction = pair.store.beginCompaction()!;
  await run(compaction, 1000, () => {}, pair.backend);
  pair.finish(compaction);
  const result = await hashed;
  assert.deepEqual([result.hash, result.compactRevision], [pair.slow.hash(pair.slow.revision, 2000), 2000]);
  assert.equal((await old).status, RevisionStatus.Compacted);
});

test("Hash covers all buckets, except the meta keys that differ between members", async () => {
  const backend = new MemoryBackend();
  const pair = await Pair.open(backend, new SeededPrng(seed + 2));
  for (let n = 0; n < 10; n++) pair.write();
  backend.put(Bucket.Alarm, Buffer.from("alarm"), Buffer.from("1"));
  backend.put(Bucket.Meta, metaKey.confState, Buffer.from("{}"));
  backend.put(Bucket.Meta, metaKey.storageVersion, Buffer.from("3.7.0"));
  pair.endEntry();
  const parts: Buffer[] = [Buffer.from("alarmalarm1authauthRolesauthUsersclusterkey")];
  for (const record of pair.slow.records) {
    const key = Buffer.alloc(record.tombstone ? 18 : 17, "t");
    key.writeBigUInt64BE(BigInt(record.main), 0);
    key.write("_", 8);
    key.writeBigUInt64BE(BigInt(record.sub), 9);
    parts.push(key, marshal(record));
  }
  parts.push(Buffer.from("leasemembersmembers_removedmetaconfState{}"));
  assert.equal(await pair.store.hash(), crc32cByTable(0, Buffer.concat(parts)));
  // A write changes nothing if all its operations delete missing keys.
  for (const before = pair.slow.revision; pair.slow.revision === before;) pair.write();
  assert.notEqual(await pair.store.hash(), crc32cByTable(0, Buffer.concat(parts)));
});

test("Hash reads leases from the lease table in chunks, and yields between them", async () => {
  const backend = new MemoryBackend();
  backend.put(Bucket.Lease, Buffer.from("12345678"), Buffer.from("lease"));
  backend.endEntry(1, 1);
  let pauses = 0;
  const options = {
    backend,
    crc32c: crc32cByTable,
    yield: (): Promise<void> => {
      pauses++;
      return Promise.resolve();
    },
  };
  const plain = await MvccStore.open(options);
  const expected = await plain.hash();
  const chunks = ["1234", "", "5678lea", "", "", "se"].map((text) => Buffer.from(text));
  const keyLeases = { keyPut: () => {}, keyDeleted: () => {}, bucketBytes: () => chunks, attached: () => [] };
  const sliced = await MvccStore.open({ ...options, keyLeases });
  pauses = 0;
  assert.equal(await sliced.hash(), expected);
  assert.ok(pauses >= chunks.length, `${pauses} pauses`);
});
