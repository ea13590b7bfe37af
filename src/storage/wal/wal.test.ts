import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { EntryBatch, SeededPrng } from "../../platform/base/index.js";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import { crc32c } from "../../platform/native/index.js";
import {
  Wal,
  walBuckets,
  WalAbsentError,
  WalCorruptError,
  WalExistsError,
  WalInvalidError,
  WalLockedError,
  type WalOptions,
} from "./index.js";
import { copiedBytesMax } from "./record.js";
import type { ConfState, HardState, SnapshotMark } from "../../proto/index.js";

const metadata = Buffer.from("cluster 1, member 2");
const confState: ConfState = {
  voters: [1n, 2n ** 63n],
  learners: [7n],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
};

let dir = "";
/** The current test's WALs. One that a failed test left open would keep the process alive. */
const wals: Wal[] = [];

beforeEach(() => {
  dir = createTemporaryDir();
});
afterEach(async () => {
  for (const wal of wals.splice(0)) await wal.close();
  rmSync(dir, { recursive: true, force: true });
});

/** A WAL whose durable tokens can be awaited. */
class Session {
  wal!: Wal;
  durable = -1;
  calls = 0;
  readonly fatal: Error[] = [];
  readonly buffered: string[] = [];
  #waiting: { token: number; resolve: () => void }[] = [];

  options(more: Partial<WalOptions> = {}): WalOptions {
    return {
      dir,
      segmentBytes: 64 << 10,
      onDurable: (token) => this.#reached(token),
      onFatal: (error) => this.#failed(error),
      onBuffered: (reason) => this.buffered.push(reason),
      ...more,
    };
  }

  static async create(more: Partial<WalOptions> = {}): Promise<Session> {
    const session = new Session();
    session.wal = await Wal.create(session.options(more), metadata);
    wals.push(session.wal);
    return session;
  }

  static async open(more: Partial<WalOptions> = {}): Promise<Session> {
    const session = new Session();
    session.wal = await Wal.open(session.options(more));
    wals.push(session.wal);
    return session;
  }

  until(token: number): Promise<void> {
    if (this.durable >= token) return Promise.resolve();
    return new Promise((resolve) => this.#waiting.push({ token, resolve }));
  }

  #reached(token: number): void {
    assert.ok(token > this.durable, "the durable token decreased or was reported twice");
    this.durable = token;
    this.calls++;
    this.#release(token);
  }

  #failed(error: Error): void {
    this.fatal.push(error);
    this.#release(Infinity);
  }

  #release(token: number): void {
    for (const waiting of this.#waiting.filter((each) => each.token <= token)) waiting.resolve();
    this.#waiting = this.#waiting.filter((each) => each.token > token);
  }
}

/** Collects the contents of a replay. */
class ReplayedLog {
  readonly entries = new Map<number, { term: number; type: number; data: string }>();
  hardState: HardState | null = null;
  mark: SnapshotMark | null = null;

  entriesRecord(batch: EntryBatch): void {
    for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
      assert.ok(!this.entries.has(index), `entry ${index} was replayed twice`);
      const data = Buffer.from(batch.dataOf(index)).toString("base64");
      this.entries.set(index, { term: batch.term, type: batch.typeOf(index), data });
    }
  }
  hardStateRecord(state: HardState): void {
    this.hardState = state;
  }
  snapshotMark(mark: SnapshotMark): void {
    this.mark = mark;
  }

  static async of(wal: Wal): Promise<ReplayedLog> {
    const log = new ReplayedLog();
    await wal.replay(log);
    return log;
  }
}

function batchOf(term: number, firstIndex: number, data: readonly Uint8Array[]): EntryBatch {
  let end = 0;
  return new EntryBatch({
    term,
    firstIndex,
    types: Uint8Array.from(data, (_, i) => i % 3),
    ends: Uint32Array.from(data, (each) => (end += each.length)),
    bytes: Buffer.concat(data),
  });
}

function oneEntry(index: number, text: string): EntryBatch {
  return EntryBatch.single({ term: 1, index, type: 0, data: Buffer.from(text) });
}

/** Appends entries one at a time, and waits for each to be durable. */
async function appendEach(session: Session, from: number, to: number, text = "x".repeat(5000)): Promise<void> {
  for (let index = from; index <= to; index++) {
    session.wal.append({
      batches: [oneEntry(index, text)],
      hardState: { term: 1, vote: 5n, commit: index },
      token: index,
    });
    await session.until(index);
  }
}

const segments = (): string[] => readdirSync(dir).filter((name) => name.endsWith(".seg"));

describe("wal", () => {
  test("replays appended entries and snapshot marks across restarts", async () => {
    const prng = new SeededPrng(8);
    const bytes = (length: number): Uint8Array => Uint8Array.from({ length }, () => prng.below(256));
    const batches = [
      batchOf(3, 1, [bytes(10), bytes(0), bytes(70_000)]),
      batchOf(
        3,
        4,
        Array.from({ length: 100 }, () => bytes(prng.below(40))),
      ),
      batchOf(4, 104, [new Uint8Array(9000)]),
    ];
    const first = await Session.create();
    first.wal.append({ batches, hardState: { term: 4, vote: 2n ** 64n - 1n, commit: 103 }, token: 0 });
    await first.until(0);
    await first.wal.close();

    const second = await Session.open();
    assert.deepEqual(Buffer.from(second.wal.metadata), metadata);
    assert.equal(second.wal.truncation, null);
    const log = await ReplayedLog.of(second.wal);
    const expected = new ReplayedLog();
    batches.forEach((batch) => expected.entriesRecord(batch));
    assert.deepEqual(log.entries, expected.entries);
    assert.deepEqual(log.hardState, { term: 4, vote: 2n ** 64n - 1n, commit: 103 });
    assert.equal(log.mark, null);
    second.wal.append({ batches: [oneEntry(105, "behind")], hardState: null, token: 0 });
    second.wal.appendSnapshotMark({ index: 104, term: 4, confState }, 1);
    await second.until(1);
    await second.wal.close();

    const third = await Session.open();
    const end = await ReplayedLog.of(third.wal);
    assert.deepEqual(end.mark, { index: 104, term: 4, confState });
    assert.deepEqual([...end.entries.keys()], [105]);
    assert.equal(end.hardState?.commit, 104);
    await third.wal.close();
  });

  test("a quiet WAL reports completed writes only when it is polled or stops being quiet", async () => {
    const session = await Session.create();
    const { wal } = session;
    const written = async (index: number): Promise<void> => {
      const before = wal.stats().writtenBytes;
      wal.append({ batches: [oneEntry(index, "quiet")], hardState: null, token: index });
      while (wal.stats().writtenBytes === before) await setImmediate();
    };
    wal.setQuiet(true);
    // The second write starts only after the first is durable.
    await written(1);
    await written(2);
    await setImmediate();
    assert.equal(session.calls, 0);
    wal.poll();
    assert.equal(session.calls, 1);
    wal.setQuiet(false);
    await session.until(2);
    await wal.close();
  });

  test("a later batch replaces the tail (§5.3)", async () => {
    const session = await Session.create();
    session.wal.append({
      batches: [
        batchOf(
          1,
          1,
          ["a", "b", "c", "d"].map((t) => Buffer.from(t)),
        ),
      ],
      hardState: null,
      token: 1,
    });
    session.wal.append({ batches: [batchOf(2, 3, [Buffer.from("C")])], hardState: null, token: 2 });
    await session.wal.close();
    const log = await ReplayedLog.of((await Session.open()).wal);
    assert.deepEqual(
      [...log.entries].map(([index, { term, data }]) => [index, term, Buffer.from(data, "base64").toString()]),
      [
        [1, 1, "a"],
        [2, 1, "b"],
        [3, 2, "C"],
      ],
    );
  });

  test("an installed snapshot discards the entries before it", async () => {
    const session = await Session.create();
    session.wal.append({ batches: [batchOf(1, 1, [Buffer.from("a"), Buffer.from("b")])], hardState: null, token: 1 });
    session.wal.appendInstall({ index: 50, term: 9, confState }, { term: 9, vote: 0n, commit: 50 }, 2);
    session.wal.append({ batches: [oneEntry(51, "new")], hardState: null, token: 3 });
    await session.wal.close();
    const log = await ReplayedLog.of((await Session.open()).wal);
    assert.deepEqual([...log.entries.keys()], [51]);
    assert.equal(log.mark?.index, 50);
  });

  test("reports many appends in one tick with few onDurable calls", async () => {
    const session = await Session.create({ segmentBytes: 16 << 20 });
    const syncs = (): number => session.wal.stats().fsyncCounts.reduce((sum, count) => sum + count, 0);
    for (let index = 1; index <= 2000; index++) {
      session.wal.append({ batches: [oneEntry(index, "value")], hardState: null, token: index });
    }
    const syncsBefore = syncs();
    await session.until(2000);
    assert.ok(session.calls < 200, `${session.calls} calls`);
    const stats = session.wal.stats();
    // One sync may have been in progress. The next covers everything that was queued, however fast the disk is.
    assert.ok(
      syncs() >= 1 && syncs() <= syncsBefore + 2,
      `${syncs()} syncs, ${syncsBefore} of them during the appends`,
    );
    assert.ok(stats.fsyncSeconds > 0 && stats.writeSeconds > 0);
    assert.ok(stats.writtenBytes > 2000 * 56 && stats.writtenBytes % 4096 === 0);
    assert.equal(stats.fsyncCounts.length, walBuckets.length + 1);
    await session.wal.close();
  });

  test("the time of a sync includes its write", async () => {
    const session = await Session.create({ segmentBytes: 16 << 20 });
    for (let index = 1; index <= 8; index++) {
      await appendEach(session, index, index, "x".repeat(1 << 20));
      const { fsyncSeconds, writeSeconds } = session.wal.stats();
      assert.ok(fsyncSeconds >= writeSeconds, `${fsyncSeconds} s until durable, but ${writeSeconds} s in writes`);
    }
    await session.wal.close();
  });

  test("close writes what was queued", async () => {
    const session = await Session.create();
    for (let index = 1; index <= 300; index++) {
      session.wal.append({ batches: [oneEntry(index, "value")], hardState: null, token: index });
    }
    await session.wal.close();
    assert.equal(session.durable, 300);
  });

  test("removes released segments, and the WAL still replays", async () => {
    const session = await Session.create();
    await appendEach(session, 1, 60);
    const before = segments().length;
    session.wal.appendSnapshotMark({ index: 55, term: 1, confState }, 61);
    await session.until(61);
    session.wal.release(55);
    await session.wal.close();
    assert.ok(segments().length < before - 3, `${before} segments before, ${segments().length} after`);
    const log = await ReplayedLog.of((await Session.open()).wal);
    assert.deepEqual([...log.entries.keys()], [56, 57, 58, 59, 60]);
  });

  test("rejects corruption with its segment and offset, and deletes nothing", async () => {
    const session = await Session.create();
    await appendEach(session, 1, 12);
    await session.wal.close();
    const name = segments().sort()[0]!;
    const bytes = readFileSync(join(dir, name));
    bytes[8192 + 4096 + 700]! ^= 4;
    writeFileSync(join(dir, name), bytes);
    const before = segments();
    await assert.rejects(Wal.open(session.options()), (error) => {
      assert.ok(error instanceof WalCorruptError);
      assert.equal(error.segment, name);
      assert.ok(error.offset >= 12_288 && error.offset < 20_480, `${error.offset}`);
      assert.ok(error.reason.length > 0 && error.message.includes(name));
      return true;
    });
    assert.deepEqual(segments(), before);
  });

  test("truncates and reports a torn last batch", async () => {
    const session = await Session.create();
    await appendEach(session, 1, 3);
    await session.wal.close();
    const name = segments().sort()[0]!;
    const bytes = readFileSync(join(dir, name));
    const last = 4096 + 2 * 8192;
    bytes.fill(0, last + 512, last + 1024);
    writeFileSync(join(dir, name), bytes);
    const next = await Session.open();
    assert.deepEqual(next.wal.truncation, { segment: name, offset: last, bytes: 8192 });
    const log = await ReplayedLog.of(next.wal);
    assert.deepEqual([...log.entries.keys()], [1, 2]);
    next.wal.append({ batches: [oneEntry(3, "again")], hardState: null, token: 1 });
    await next.until(1);
    await next.wal.close();
    assert.equal((await ReplayedLog.of((await Session.open()).wal)).entries.size, 3);
  });

  test("fails if the WAL is absent, already exists or is locked", async () => {
    const session = new Session();
    assert.equal(Wal.exists(dir), false);
    assert.equal(Wal.exists(join(dir, "none")), false);
    await assert.rejects(Wal.open(session.options()), WalAbsentError);
    await assert.rejects(Wal.open(session.options({ dir: join(dir, "none") })), WalAbsentError);
    const first = await Session.create();
    assert.equal(Wal.exists(dir), true);
    await assert.rejects(Wal.open(session.options()), WalLockedError);
    await first.wal.close();
    await assert.rejects(Wal.create(session.options(), metadata), WalExistsError);
    writeFileSync(join(dir, "lock"), "");
    Wal.removeAll(dir);
    assert.deepEqual(readdirSync(dir), ["lock"]);
    await (await Session.create()).wal.close();
  });

  test("an interrupted removal keeps the stale list of each remaining segment", () => {
    const segment = "0000000000000001-00000001.seg";
    mkdirSync(join(dir, segment), { recursive: true });
    writeFileSync(join(dir, `${segment}.stale`), "");
    assert.throws(() => Wal.removeAll(dir), { code: "ERR_FS_EISDIR" });
    assert.deepEqual(readdirSync(dir), [segment, `${segment}.stale`]);
  });

  test("an invalid append is fatal once, and nothing after it is acknowledged", async () => {
    const session = await Session.create();
    await appendEach(session, 1, 1);
    session.wal.append({ batches: [oneEntry(7, "gap")], hardState: null, token: 2 });
    session.wal.append({ batches: [oneEntry(2, "after")], hardState: null, token: 3 });
    await session.until(3);
    assert.equal(session.fatal.length, 1);
    assert.ok(session.fatal[0] instanceof WalInvalidError);
    session.wal.append({ batches: [oneEntry(2, "after")], hardState: null, token: 4 });
    await session.wal.close();
    assert.equal(session.durable, 1);
    assert.equal(session.fatal.length, 1);
  });

  test("entries are read back while the WAL is being written, with direct and with buffered I/O", async () => {
    for (const direct of [true, false]) {
      const session = await Session.create({ dir: join(dir, String(direct)), direct });
      for (let index = 1; index <= 20; index++) {
        const text = String(index).repeat(3000);
        await appendEach(session, index, index, text);
        const batches = await session.wal.read({ firstIndex: 1, lastIndex: index, term: 1, bytes: 1 << 20 });
        assert.deepEqual([batches.length, Buffer.from(batches.at(-1)!.dataOf(index)).toString()], [index, text]);
      }
      await assert.rejects(session.wal.read({ firstIndex: 1, lastIndex: 1, term: 2, bytes: 1 }));
      assert.deepEqual(session.fatal, []);
    }
  });

  test("buffered I/O also preserves the entries", async () => {
    const session = await Session.create({ direct: false });
    await appendEach(session, 1, 10);
    await session.wal.close();
    assert.deepEqual(session.buffered, []);
    assert.equal((await ReplayedLog.of((await Session.open()).wal)).entries.size, 10);
  });

  test("without fsync, appends are acknowledged and nothing is counted as synced", async () => {
    const session = await Session.create({ unsafeNoFsync: true });
    await appendEach(session, 1, 3);
    assert.equal(
      session.wal.stats().fsyncCounts.reduce((sum, count) => sum + count, 0),
      0,
    );
    await session.wal.close();
  });

  test("an entry larger than a segment, and a batch of thousands of entries", async () => {
    const session = await Session.create();
    const large = new Uint8Array(5 << 20).map((_, i) => i * 7);
    const many = batchOf(
      1,
      2,
      Array.from({ length: 5000 }, (_, i) => Buffer.from(String(i))),
    );
    session.wal.append({
      batches: [EntryBatch.single({ term: 1, index: 1, type: 0, data: large }), many],
      hardState: null,
      token: 1,
    });
    await session.until(1);
    await session.wal.close();
    const log = await ReplayedLog.of((await Session.open()).wal);
    assert.ok(Buffer.from(log.entries.get(1)!.data, "base64").equals(large));
    assert.equal(Buffer.from(log.entries.get(4001)!.data, "base64").toString(), "3999");
    assert.equal(log.entries.size, 5001);
  });
});

test("crc32c gives the standard check value and can be computed incrementally", () => {
  const bytes = Buffer.from("123456789");
  assert.equal(crc32c(0, bytes), 0xe3069283);
  assert.equal(crc32c(crc32c(0, bytes.subarray(0, 4)), bytes.subarray(4)), 0xe3069283);
});

test("appends that mix copied and referenced entry data are replayed, whatever their padding", async () => {
  const session = await Session.create();
  const prng = new SeededPrng(1);
  const expected = new ReplayedLog();
  let index = 1;
  for (let extra = 0; extra <= 8; extra++) {
    const batches = [copiedBytesMax, copiedBytesMax, 1, 20 * copiedBytesMax].map((size) =>
      batchOf(1, index++, [Uint8Array.from({ length: size + extra }, () => prng.below(256))]),
    );
    const hardState = extra % 2 === 0 ? { term: 1, vote: 1n, commit: extra } : null;
    session.wal.append({ batches, hardState, token: extra });
    for (const batch of batches) {
      expected.entriesRecord(batch);
      // The WAL must have its own copy by now.
      batch.bytes.fill(0);
    }
  }
  await session.until(8);
  await session.wal.close();

  const { wal } = await Session.open();
  const replayed = await ReplayedLog.of(wal);
  await wal.close();
  assert.deepEqual(replayed.entries, expected.entries);
  assert.deepEqual(replayed.hardState, { term: 1, vote: 1n, commit: 8 });
});
