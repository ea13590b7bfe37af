import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch } from "../../src/platform/base/index.js";
import { Wal, WalCorruptError, type WalAppend } from "../../src/storage/wal/index.js";
import { Random } from "./random.js";
import { LogDisk } from "./log-disk.js";
import { simulatedWalFactory, type DiskBehavior } from "./simulated-wal.js";
import { healthyDisk } from "./member.js";
import { Thread, Timeline } from "./timeline.js";

/** A WAL on a simulated disk, with its own timeline. */
class Harness {
  readonly timeline = new Timeline();
  readonly disk: LogDisk;
  readonly random: Random;
  readonly behavior: DiskBehavior = { ...healthyDisk };
  readonly thread = new Thread(this.timeline, (error) => {
    throw error;
  });
  durable = -1;
  failed = false;

  constructor(disk = new LogDisk(), seed = 1) {
    this.disk = disk;
    this.random = new Random(seed, 0);
  }

  #walFactory() {
    const nothing = (): void => {};
    const { disk, behavior, timeline, random, thread } = this;
    return simulatedWalFactory({
      ...{ disk, behavior, timeline, random, writer: thread, owner: thread },
      faultPoint: nothing,
      synced: nothing,
      released: nothing,
      readsReleased: nothing,
      noteFault: nothing,
    });
  }

  get #options() {
    const onDurable = (token: number): void => void (this.durable = token);
    return { dir: "", onDurable, onFatal: () => void (this.failed = true) };
  }

  /** Advances simulated time until no events remain. */
  async settle(): Promise<void> {
    for (let idle = 0; idle < 20; idle++) {
      await Promise.resolve();
      if (this.timeline.size === 0) continue;
      this.timeline.step();
      idle = 0;
    }
  }

  async create(): Promise<Wal> {
    const wal = Wal.create(this.#options, Uint8Array.of(7), this.#walFactory());
    await this.settle();
    return wal;
  }

  async open(): Promise<Wal> {
    const wal = Wal.open(this.#options, this.#walFactory());
    await Promise.allSettled([this.settle()]);
    return wal;
  }
}

function entries(term: number, firstIndex: number, ...data: string[]): EntryBatch {
  const ends = new Uint32Array(data.length);
  data.reduce((end, each, i) => (ends[i] = end + each.length), 0);
  const bytes = new Uint8Array(Buffer.from(data.join("")));
  return new EntryBatch({ term, firstIndex, types: new Uint8Array(data.length), ends, bytes });
}

function append(token: number, term: number, ...batches: EntryBatch[]): WalAppend {
  return { batches, hardState: { term, vote: 5n, commit: 0 }, token };
}

/** Replays the WAL and returns its entries as strings, its hard state's term and its snapshot mark's index. */
async function replayed(harness: Harness): Promise<{ entries: string[]; term: number; mark: number }> {
  const wal = await harness.open();
  const found = { entries: [] as string[], term: 0, mark: 0 };
  const replay = wal.replay({
    snapshotMark: ({ index }) => void (found.mark = index),
    hardStateRecord: ({ term }) => void (found.term = term),
    entriesRecord: (batch) => {
      for (let i = batch.firstIndex; i <= batch.lastIndex; i++) {
        found.entries.push(`${i}:${batch.term}:${Buffer.from(batch.dataOf(i)).toString()}`);
      }
    },
  });
  await harness.settle();
  await replay;
  return found;
}

test("replays synced entries, with later entries replacing earlier ones", async () => {
  const harness = new Harness();
  const wal = await harness.create();
  wal.append(append(1, 1, entries(1, 1, "a", "b", "c", "d")));
  await harness.settle();
  wal.append(append(2, 2, entries(2, 3, "x")));
  await harness.settle();
  assert.equal(harness.durable, 2);
  assert.deepEqual(await replayed(new Harness(harness.disk)), {
    entries: ["1:1:a", "2:1:b", "3:2:x"],
    term: 2,
    mark: 0,
  });
  assert.ok(harness.disk.holds(3, 2) && !harness.disk.holds(3, 1) && !harness.disk.holds(4, 1));
});

test("a snapshot mark hides the entries it covers and lets earlier batches be released", async () => {
  const harness = new Harness();
  const wal = await harness.create();
  const confState = { voters: [5n], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
  for (let i = 1; i <= 200; i++) {
    wal.append(append(i, 1, entries(1, i, `e${i}`)));
    await harness.settle();
  }
  wal.appendSnapshotMark({ index: 190, term: 1, confState }, 201);
  await harness.settle();
  wal.release(190);
  const found = await replayed(new Harness(harness.disk));
  assert.equal(found.mark, 190);
  assert.equal(found.entries[0], "191:1:e191");
  assert.equal(found.entries.length, 10);
  assert.ok(harness.disk.holds(3, 1), "terms of released entries stay known");
});

test("an unsynced batch is recovered completely or not at all after a crash", async () => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= 60; seed++) {
    const harness = new Harness(new LogDisk(), seed);
    const wal = await harness.create();
    wal.append(append(1, 1, entries(1, 1, "kept")));
    await harness.settle();
    wal.append(append(2, 1, entries(1, 2, "x".repeat(1500))));
    // Run the write but not the sync.
    harness.timeline.step();
    harness.disk.crash(harness.random);
    const { entries: found } = await replayed(new Harness(harness.disk));
    assert.equal(found[0], "1:1:kept");
    seen.add(String(found.length));
    // New entries can be appended after the truncation.
    const restarted = new Harness(harness.disk, seed);
    const reopened = await restarted.open();
    await Promise.all([
      reopened.replay({ snapshotMark() {}, hardStateRecord() {}, entriesRecord() {} }),
      restarted.settle(),
    ]);
    reopened.append(append(3, 1, entries(1, found.length + 1, "next")));
    await restarted.settle();
    assert.equal((await replayed(new Harness(harness.disk))).entries.at(-1), `${found.length + 1}:1:next`);
  }
  assert.deepEqual([...seen].sort(), ["1", "2"]);
});

test("detects a flipped bit at any position", async () => {
  for (let seed = 1; seed <= 100; seed++) {
    const harness = new Harness(new LogDisk(), seed);
    const wal = await harness.create();
    for (let i = 1; i <= 5; i++) {
      wal.append(append(i, 1, entries(1, i, "data".repeat(i * 60))));
      await harness.settle();
    }
    assert.ok(harness.disk.flipBit(harness.random));
    await assert.rejects(new Harness(harness.disk).open(), WalCorruptError, `seed ${seed}`);
  }
});

test("detects a misdirected write at the next start", async () => {
  for (let seed = 1; seed <= 50; seed++) {
    const harness = new Harness(new LogDisk(), seed);
    const wal = await harness.create();
    for (let i = 1; i <= 6; i++) {
      harness.disk.misdirectNext = i === 5;
      wal.append(append(i, 1, entries(1, i, "data")));
      await harness.settle();
      if (i === 5 && seed % 2 === 0) break;
    }
    assert.ok(harness.disk.isCorrupt);
    await assert.rejects(new Harness(harness.disk).open(), WalCorruptError, `seed ${seed}`);
  }
});

test("a failed sync is reported as fatal and nothing more is acknowledged", async () => {
  const harness = new Harness();
  const wal = await harness.create();
  wal.append(append(1, 1, entries(1, 1, "a")));
  await harness.settle();
  harness.behavior.failNext = true;
  wal.append(append(2, 1, entries(1, 2, "b")));
  wal.append(append(3, 1, entries(1, 3, "c")));
  await harness.settle();
  assert.ok(harness.failed);
  assert.equal(harness.durable, 1);
});
