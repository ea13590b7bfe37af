/**
 * Tests key index checkpoints that are written while entries are applied, paired with databases from any other time.
 */
import assert from "node:assert/strict";
import { copyFileSync, existsSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { SeededPrng, silentLogger } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { crc32c } from "../../platform/native/index.js";
import { LmdbBackend, lmdbBackendDefaults } from "../../storage/backend/index.js";
import type { MvccStoreOptions } from "../../storage/mvcc/index.js";
import { DiskCheckpointFile } from "./checkpoint-file.js";
import { Checkpointer } from "./checkpointer.js";
import { loadCheckpoint, openStore, type OpenedStore } from "./open-store.js";

const seed = chooseSeed(618);
const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const mvcc: Pick<MvccStoreOptions, "yield" | "crc32c"> = { yield: tick, crc32c };

function openBackend(dbPath: string): LmdbBackend {
  return LmdbBackend.open({ dbPath, ...lmdbBackendDefaults, onFatal: (error) => assert.fail(error) });
}

/** Opens the store, verifying that the state loaded from the checkpoint matches the records. */
async function open(backend: LmdbBackend, dbPath: string): Promise<OpenedStore> {
  const checkpoint = await loadCheckpoint(new DiskCheckpointFile(dbPath), mvcc, silentLogger);
  return openStore({ backend, mvcc, leaseTtlMin: 2, hashBasis: 1, checkpoint, verifies: true, logger: silentLogger });
}

interface MemberOptions {
  readonly dbPath: string;
  readonly prng: SeededPrng;
  readonly pauseMsMin: number;
  readonly largeBytes: number;
}

/** A store in a directory, with a generator of random entries. */
class Member {
  readonly dbPath: string;
  readonly prng: SeededPrng;
  readonly backend: LmdbBackend;
  readonly opened: OpenedStore;
  readonly checkpointer: Checkpointer;
  /** Runs whenever the checkpointer yields. By default it applies entries, which change the index being written. */
  onYield = (): void => this.apply(this.prng.below(4));
  now = 0;
  onSleep = (_milliseconds: number): void => {};
  /** Settles when the latest checkpoint has been written. */
  written: Promise<unknown> = Promise.resolve();
  /** Completes the revoke in progress, if any. */
  #finishRevoke: (() => void) | null = null;
  #index: number;
  readonly #timers: { at: number; run: () => void }[] = [];

  static async start(dbPath: string, prng: SeededPrng, pauseMsMin = 0, largeBytes = Infinity): Promise<Member> {
    const backend = openBackend(dbPath);
    return new Member({ dbPath, prng, pauseMsMin, largeBytes }, backend, await open(backend, dbPath));
  }

  private constructor(
    { dbPath, prng, pauseMsMin, largeBytes }: MemberOptions,
    backend: LmdbBackend,
    opened: OpenedStore,
  ) {
    this.dbPath = dbPath;
    this.prng = prng;
    this.backend = backend;
    this.opened = opened;
    this.#index = backend.consistentIndex;
    const options = {
      file: new DiskCheckpointFile(dbPath),
      store: opened.store,
      backend,
      compactor: {
        withoutCompaction: <T>(work: () => Promise<T>) => (this.written = work()),
        pacer: {
          pause: async () => {},
          share: async (_workMs: number, yieldNow: () => Promise<unknown>) => {
            this.pauses++;
            await yieldNow();
          },
        },
      },
      crc32c,
      recordsMin: 1,
      revisionsMin: 1,
      pauseMsMin,
      largeBytes,
      after: (milliseconds: number, run: () => void) => void this.#timers.push({ at: this.now + milliseconds, run }),
      isBusy: () => this.#finishRevoke !== null,
      yield: () => this.#yield(),
      sleep: (milliseconds: number) => tick().then(() => this.onSleep(milliseconds)),
      // Every step uses up its time slice.
      clock: { now: () => this.now++ },
      logger: silentLogger,
    };
    this.checkpointer = new Checkpointer(options, opened.checkpointRevision);
  }

  /** Number of times that the compaction's pacer was asked for a pause. */
  pauses = 0;

  async #yield(): Promise<void> {
    await tick();
    this.onYield();
  }

  /** Writes keys and then lets time pass. Returns whether that started a checkpoint, once it has ended. */
  async writeAndWait(milliseconds: number, { flushes } = { flushes: true }): Promise<boolean> {
    const previous = this.written;
    this.putKeys(300);
    if (flushes) await this.backend.flush();
    this.checkpointer.committed();
    return await this.wait(milliseconds, previous);
  }

  async wait(milliseconds: number, previous = this.written): Promise<boolean> {
    assert.ok(this.#timers.length <= 1);
    this.now += milliseconds;
    if (this.#timers.some(({ at }) => at <= this.now)) this.#timers.pop()!.run();
    if (this.written === previous) return false;
    try {
      await this.written;
    } finally {
      await tick();
    }
    return true;
  }

  apply(entries: number): void {
    for (let i = 0; i < entries; i++) {
      if (this.#finishRevoke === null) this.#apply();
      else this.#finishRevoke();
    }
  }

  /** Completes the revoke in the middle of which `apply` may have stopped. */
  finishEntry(): void {
    this.#finishRevoke?.();
  }

  #apply(): void {
    const { store, leases } = this.opened;
    const { prng } = this;
    const low = 1 + prng.below(4);
    const key = Buffer.from(`key/${prng.below(60)}`);
    const choice = prng.below(20);
    if (choice === 0 && leases.has(low, 0)) return this.revoke(low);
    if (choice < 3 && !leases.has(low, 0)) leases.grant(low, 0, 100);
    store.begin();
    for (let i = prng.below(3); i >= 0; i--) {
      const leased = leases.has(low, 0) ? low : 0;
      if (choice < 15) store.put(key, 0, key.length, key, 0, prng.below(key.length), leased, 0);
      else store.deleteKey(key, 0, key.length);
    }
    store.end();
    this.endEntry();
  }

  putKeys(count: number, lease = 0): void {
    const { store } = this.opened;
    this.finishEntry();
    store.begin();
    for (let i = 0; i < count; i++) {
      const key = Buffer.from(`key/${i}/child`);
      store.put(key, 0, key.length, key, 0, 1, lease, 0);
    }
    store.end();
    this.endEntry();
  }

  endEntry(): void {
    this.backend.endEntry(++this.#index, 1);
  }

  /** Revokes in two steps. In between, some keys are already detached although the entry has not ended. */
  revoke(low: number): void {
    const { store, leases } = this.opened;
    const keys = leases.keysOf(low, 0);
    const half = keys.length >> 1;
    store.begin();
    for (const key of keys.slice(0, half)) store.deleteKey(key, 0, key.length);
    this.#finishRevoke = () => {
      this.#finishRevoke = null;
      for (const key of keys.slice(half)) store.deleteKey(key, 0, key.length);
      store.end();
      leases.remove(low, 0);
      this.endEntry();
    };
  }

  /** Runs a compaction for up to `steps` steps, as if the member had crashed there. */
  async compact(steps: number, retained?: number): Promise<void> {
    const { store } = this.opened;
    this.finishEntry();
    store.compact(store.currentRevision - (retained ?? this.prng.below(10)));
    this.endEntry();
    const compaction = store.beginCompaction();
    if (compaction === undefined || steps === 0) return;
    while (compaction.stepIndex());
    await this.checkpointer.beforeRemoval(compaction.scheduled.revision);
    await this.backend.flush();
    for (let step = 1, position = { main: 0, sub: 0 }; position.main <= compaction.scheduled.revision; step++) {
      const records = await this.backend.verifyRecords(position, { records: 10, bytes: 1 << 20 });
      if (records.length === 0) break;
      for (const record of records) compaction.visit(record);
      if (step >= steps) return;
    }
    store.endCompaction(compaction);
  }

  /** Copies the files that a crash would leave now to another path. */
  async copyTo(dbPath: string): Promise<void> {
    do {
      this.finishEntry();
      await this.backend.flush();
    } while (this.backend.overlayBytes > 0);
    for (const suffix of ["", ".key-index"]) {
      if (existsSync(this.dbPath + suffix)) copyFileSync(this.dbPath + suffix, dbPath + suffix);
    }
  }
}

test("any checkpoint paired with a database from any other time yields the state in the records", async (t) => {
  const dir = temporaryDirOf(t);
  const prng = new SeededPrng(seed);
  let member = await Member.start(join(dir, "member"), prng);
  const moments = 8;
  for (let moment = 0; moment < moments; moment++) {
    member.apply(prng.below(200));
    if (prng.below(3) === 0) await member.compact(prng.below(4));
    const written = prng.below(3) === 0 ? undefined : member.checkpointer.end();
    if (prng.below(2) === 0) await written;
    await member.copyTo(join(dir, `${moment}`));
    await written;
    if (prng.below(4) > 0) continue;
    await member.backend.close();
    member = await Member.start(member.dbPath, prng);
  }
  await member.backend.close();
  let used = 0;
  for (let database = 0; database < moments; database++) {
    for (let checkpoint = 0; checkpoint < moments; checkpoint++) {
      const file = join(dir, `${checkpoint}.key-index`);
      if (!existsSync(file)) continue;
      const dbPath = join(dir, `${database}-${checkpoint}`);
      copyFileSync(join(dir, `${database}`), dbPath);
      copyFileSync(file, `${dbPath}.key-index`);
      const backend = openBackend(dbPath);
      const { checkpointRevision } = await open(backend, dbPath);
      if (checkpointRevision > 0) used++;
      // An unusable checkpoint must be deleted, or it could appear to match once the store has grown.
      assert.equal(existsSync(`${dbPath}.key-index`), checkpointRevision > 0);
      await backend.close();
      rmSync(dbPath, { recursive: true });
    }
  }
  assert.ok(used >= 2, `only ${used} checkpoints were usable`);
});

test("a checkpoint is used after compactions, but not once a compaction has removed newer records", async (t) => {
  const dir = temporaryDirOf(t);
  let member = await Member.start(join(dir, "member"), new SeededPrng(seed));
  member.onYield = () => {};
  for (const name of ["first", "second"]) {
    member.apply(100);
    member.putKeys(10);
    member.putKeys(10);
    await member.checkpointer.end();
    const { currentRevision } = member.opened.store;
    member.putKeys(10);
    member.putKeys(10);
    await member.compact(Infinity, 2);
    await member.backend.close();
    member = await Member.start(member.dbPath, member.prng);
    member.onYield = () => {};
    assert.equal(member.opened.checkpointRevision, currentRevision, `after the ${name} compaction`);
  }
  await member.compact(Infinity, 0);
  await member.backend.close();
  member = await Member.start(member.dbPath, member.prng);
  assert.equal(member.opened.checkpointRevision, 0);
  await member.backend.close();
});

for (const retained of [0, 1])
  test(`keys do not return from a checkpoint after a compaction ${retained ? "at" : "above"} its revision`, async (t) => {
    const member = await Member.start(join(temporaryDirOf(t), "db"), new SeededPrng(seed));
    member.onYield = () => {};
    const { store, leases } = member.opened;
    leases.grant(1, 0, 100);
    member.putKeys(5000, 1);
    member.revoke(1);
    member.apply(1);
    member.putKeys(1);
    await member.checkpointer.end();
    const bytesBefore = store.indexUsedBytes;
    member.putKeys(1);
    await member.compact(Infinity, retained);
    const { backend, dbPath } = member;
    await backend.flush();
    const checkpoint = await loadCheckpoint(new DiskCheckpointFile(dbPath), mvcc, silentLogger);
    // The verification would compact the index.
    const options = { backend, mvcc, leaseTtlMin: 2, hashBasis: 1, checkpoint, verifies: false, logger: silentLogger };
    const loaded = await openStore(options);
    await backend.close();
    assert.ok(loaded.checkpointRevision > 0);
    assert.ok(loaded.store.indexUsedBytes < bytesBefore / 10, `${loaded.store.indexUsedBytes} of ${bytesBefore}`);
  });

test("a checkpoint from before a compaction yields the same hash as the records", async (t) => {
  const member = await Member.start(join(temporaryDirOf(t), "db"), new SeededPrng(seed));
  member.onYield = () => {};
  const [{ store }, key] = [member.opened, Buffer.from("key/0/child")];
  member.putKeys(2);
  store.begin();
  store.deleteKey(key, 0, key.length);
  store.put(key, 0, key.length, key, 0, 1, 0, 0);
  store.end();
  member.endEntry();
  await member.checkpointer.end();
  await member.compact(Infinity, 0);
  await member.backend.flush();
  const options = {
    backend: member.backend,
    mvcc,
    leaseTtlMin: 2,
    hashBasis: 1,
    verifies: false,
    logger: silentLogger,
  };
  const checkpoint = await loadCheckpoint(new DiskCheckpointFile(member.dbPath), mvcc, silentLogger);
  const [loaded, built] = [
    await openStore({ ...options, checkpoint }),
    await openStore({ ...options, checkpoint: null }),
  ];
  assert.equal(loaded.checkpointRevision, 3);
  assert.deepEqual(await loaded.store.hashKv(3), await built.store.hashKv(3));
  await member.backend.close();
});

test("a large store has a usable checkpoint at every step of a compaction", async (t) => {
  const dir = temporaryDirOf(t);
  for (const steps of [1, 3, Infinity]) {
    const member = await Member.start(join(dir, `${steps}`), new SeededPrng(seed), 60_000, 1);
    member.onYield = () => {};
    for (let i = 0; i < 5; i++) member.putKeys(10);
    await member.compact(steps, 0);
    member.checkpointer.stop();
    await member.backend.close();
    const { backend, opened } = await Member.start(member.dbPath, member.prng);
    assert.equal(opened.checkpointRevision, 6);
    await backend.close();
  }
});

test("keys deleted by an in-progress revoke stay attached when the database predates the revoke", async (t) => {
  const dir = temporaryDirOf(t);
  const member = await Member.start(join(dir, "member"), new SeededPrng(seed));
  const { store, leases } = member.opened;
  leases.grant(9, 0, 100);
  store.begin();
  for (const name of ["a", "b", "c", "d"]) store.put(Buffer.from(name), 0, 1, Buffer.from(name), 0, 1, 9, 0);
  store.end();
  member.endEntry();
  await member.copyTo(join(dir, "before"));
  member.revoke(9);
  await member.checkpointer.end();
  copyFileSync(`${member.dbPath}.key-index`, join(dir, "before.key-index"));
  const backend = openBackend(join(dir, "before"));
  const opened = await open(backend, join(dir, "before"));
  assert.equal(opened.leases.keyCountOf(9, 0), 4);
  await Promise.all([backend.close(), member.backend.close()]);
});

test("a key that is attached during a checkpoint, then deleted and compacted, stays detached", async (t) => {
  const member = await Member.start(join(temporaryDirOf(t), "db"), new SeededPrng(seed));
  const { store, leases } = member.opened;
  const key = Buffer.from("lock");
  const write = (change: () => void): void => {
    store.begin();
    change();
    store.end();
    member.endEntry();
  };
  leases.grant(9, 0, 100);
  member.putKeys(3, 9);
  member.onYield = () => write(() => store.put(key, 0, key.length, key, 0, 1, 9, 0));
  await member.checkpointer.end();
  write(() => store.deleteKey(key, 0, key.length));
  write(() => store.put(key, 0, 1, key, 0, 1, 0, 0));
  await member.compact(Infinity, 0);
  await member.backend.close();
  const { backend, opened } = await Member.start(member.dbPath, member.prng);
  assert.deepEqual([opened.checkpointRevision, opened.leases.keyCountOf(9, 0)], [0, 3]);
  await backend.close();
});

test("ignores the attachment of a deleted key, which earlier versions carried into later checkpoints", async (t) => {
  const member = await Member.start(join(temporaryDirOf(t), "db"), new SeededPrng(seed));
  member.onYield = () => {};
  member.opened.leases.grant(9, 0, 100);
  member.putKeys(3, 9);
  member.opened.leases.keyPut(Buffer.from("lock"), 0, 4, 9, 0);
  await member.checkpointer.end();
  await member.backend.close();
  const { backend, opened } = await Member.start(member.dbPath, member.prng);
  assert.deepEqual([opened.checkpointRevision, opened.leases.keyCountOf(9, 0)], [2, 3]);
  await backend.close();
});

test("abandons a checkpoint if a snapshot replaces the store during its final flush", async (t) => {
  const member = await Member.start(join(temporaryDirOf(t), "db"), new SeededPrng(seed));
  const other = await Member.start(`${member.dbPath}-other`, member.prng);
  member.onYield = () => {};
  member.putKeys(3);
  const install = (): Promise<void> => Promise.resolve(member.opened.store.adopt(other.opened.store));
  t.mock.method(member.backend, "flush", install, { times: 1 });
  await member.checkpointer.end();
  await Promise.all([member.backend.close(), other.backend.close()]);
  assert.equal(existsSync(`${member.dbPath}.key-index`), false);
});

test("a corrupt or truncated checkpoint is not used", async (t) => {
  const dbPath = join(temporaryDirOf(t), "db");
  const prng = new SeededPrng(seed);
  const member = await Member.start(dbPath, prng);
  member.apply(300);
  await member.checkpointer.end();
  await member.backend.close();
  const path = `${dbPath}.key-index`;
  const intact = readFileSync(path);
  const backend = openBackend(dbPath);
  assert.ok((await open(backend, dbPath)).checkpointRevision > 0);
  for (let round = 0; round < 60; round++) {
    const bytes = Uint8Array.from(intact);
    // Target the header in half of the rounds: it is small, but more depends on it.
    const at = prng.below(round % 2 === 0 ? 80 : intact.length);
    bytes[at]! ^= 1 << prng.below(8);
    writeFileSync(path, round % 5 === 0 ? intact.subarray(0, at) : bytes);
    assert.equal((await open(backend, dbPath)).checkpointRevision, 0, `byte ${at}, round ${round}`);
  }
  for (let at = 48; at <= 64; at += 4) {
    writeFileSync(path, Uint8Array.from(intact).fill(0, at));
    assert.equal((await open(backend, dbPath)).checkpointRevision, 0, `zeros from byte ${at}`);
  }
  await backend.close();
});

test("writes a checkpoint only after changes, and abandons it if a snapshot replaces the store", async (t) => {
  const dbPath = join(temporaryDirOf(t), "db");
  const member = await Member.start(dbPath, new SeededPrng(seed));
  const path = `${dbPath}.key-index`;
  member.onYield = () => {};
  member.apply(50);
  member.finishEntry();
  await member.checkpointer.end();
  const { ino } = statSync(path);
  await member.checkpointer.end();
  assert.equal(statSync(path).ino, ino, "nothing has changed");
  member.apply(50);
  member.finishEntry();
  const other = await Member.start(`${dbPath}-other`, new SeededPrng(seed + 1));
  member.onYield = () => member.opened.store.adopt(other.opened.store);
  await member.checkpointer.end();
  assert.equal(statSync(path).ino, ino, "the store was replaced");
  assert.equal(existsSync(`${path}.new`), false);
  await Promise.all([member.backend.close(), other.backend.close()]);
});

test("a checkpoint of a running member sleeps between slices, and is correct despite writes during them", async (t) => {
  const member = await Member.start(join(temporaryDirOf(t), "db"), new SeededPrng(seed));
  member.opened.leases.grant(9, 0, 100);
  member.putKeys(3000, 9);
  const { currentRevision } = member.opened.store;
  const onSleep = (member.onSleep = t.mock.fn(() => member.apply(10)));
  member.checkpointer.committed();
  await member.written;
  // Each key is written twice: in the key index, and with its lease.
  assert.ok(onSleep.mock.callCount() >= 60, `${onSleep.mock.callCount()} sleeps`);
  await member.backend.close();
  const restarted = await Member.start(member.dbPath, member.prng);
  assert.equal(restarted.opened.checkpointRevision, currentRevision);
  await restarted.backend.close();
});

test("the pause after a checkpoint depends on its work, not on its sleeps", async (t) => {
  const member = await Member.start(join(temporaryDirOf(t), "db"), new SeededPrng(seed));
  member.onSleep = () => void (member.now += 10_000);
  assert.equal(await member.writeAndWait(0), true);
  assert.equal(await member.writeAndWait(0), false);
  member.now += 10_000;
  assert.equal(await member.writeAndWait(0), true);
  await member.backend.close();
});

test("a checkpoint does not sleep while the shutdown waits for it, and has the pace of a compaction that waits", async (t) => {
  const member = await Member.start(join(temporaryDirOf(t), "db"), new SeededPrng(seed));
  member.onYield = () => {};
  const onSleep = (member.onSleep = t.mock.fn());
  member.putKeys(3000);
  await member.checkpointer.end();
  assert.equal(onSleep.mock.callCount(), 0);
  await member.backend.close();

  const running = await Member.start(member.dbPath, member.prng);
  running.onYield = () => {};
  const compact = (running.onSleep = t.mock.fn((_milliseconds: number) => {
    running.opened.store.compact(2);
    running.endEntry();
  }));
  running.putKeys(3000);
  running.checkpointer.committed();
  await running.written;
  assert.deepEqual(
    compact.mock.calls.map((call) => call.arguments[0]),
    [3],
  );
  assert.ok(running.pauses >= 30, `${running.pauses} pauses`);
  await running.backend.close();
});

test("abandons a checkpoint that a scheduled compaction would invalidate", async (t) => {
  const member = await Member.start(join(temporaryDirOf(t), "db"), new SeededPrng(seed));
  member.onYield = () => {};
  member.onSleep = () => {
    member.putKeys(1);
    member.opened.store.compact(member.opened.store.currentRevision);
    member.endEntry();
  };
  member.putKeys(3000);
  member.checkpointer.committed();
  await member.written;
  assert.deepEqual([member.pauses, existsSync(`${member.dbPath}.key-index`)], [0, false]);
  await member.backend.close();
});

test("an idle member writes a checkpoint before the minimum pause has passed, except after a failure", async (t) => {
  const member = await Member.start(join(temporaryDirOf(t), "db"), new SeededPrng(seed), 60_000);
  const path = `${member.dbPath}.key-index`;
  for (let i = 0; i < 10; i++) assert.equal(await member.writeAndWait(600), false);
  member.checkpointer.markActive();
  assert.equal(await member.wait(1100), false, "the member is serving reads");
  assert.equal(await member.writeAndWait(1100, { flushes: false }), false);
  assert.equal(await member.writeAndWait(1100), true);
  assert.ok(existsSync(path));
  symlinkSync("/dev/full", `${path}.new`);
  await assert.rejects(member.writeAndWait(10_000), { code: "ENOSPC" });
  assert.equal(existsSync(`${path}.new`), false);
  assert.equal(await member.wait(10_000), false, "the previous attempt failed");
  assert.equal(await member.wait(50_000), true);
  assert.equal(await member.writeAndWait(0), false);
  member.checkpointer.stop();
  assert.equal(await member.wait(100_000), false);
  await member.backend.close();
});
