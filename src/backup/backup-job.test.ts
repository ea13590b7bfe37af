import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType } from "../base/index.js";
import { BackupJob, type BackupSource, type BackupState, type SnapshotStream } from "./backup-job.js";
import type { BackupStore } from "./backup-store.js";
import { planRestore, readCatalog } from "./catalog.js";
import { storedLog } from "./stored-log.js";
import { encodeBatches, readBatches, type EntriesPart } from "./log-file.js";

const second = 1000;
const hour = 3600 * second;

class MemoryStore implements BackupStore {
  readonly files = new Map<string, Uint8Array>();
  /** Is asked before each call; what it throws is the call's outcome. */
  obstacle: (call: string, name: string) => void = () => {};
  /** The file as the disk has kept it. */
  damage: (bytes: Buffer) => Uint8Array = (bytes) => bytes;

  async list(): Promise<string[]> {
    this.obstacle("list", "");
    return [...this.files.keys()];
  }
  async *read(name: string): AsyncGenerator<Uint8Array, void> {
    this.obstacle("read", name);
    const bytes = this.files.get(name);
    if (bytes === undefined) throw new Error(`there is no ${name}`);
    yield bytes;
  }
  async write(name: string, pieces: AsyncIterable<Uint8Array>): Promise<void> {
    const held: Uint8Array[] = [];
    for await (const piece of pieces) held.push(piece);
    this.obstacle("write", name);
    this.files.set(name, this.damage(Buffer.concat(held)));
  }
  async remove(name: string): Promise<void> {
    this.files.delete(name);
  }
}

/** A log of one entry a second, of which the newest are there; `history` is in their bytes. */
class Log implements BackupSource {
  readonly history: string;
  last: number;
  oldest: number;

  constructor(history: string, last: number, oldest = 1) {
    this.history = history;
    this.last = last;
    this.oldest = oldest;
  }

  async entries(index: number): Promise<EntriesPart | null> {
    const firstIndex = Math.max(index, this.oldest);
    if (firstIndex > this.last) return null;
    const last = Math.min(this.last, firstIndex + 9);
    const batches = Array.from({ length: last - firstIndex + 1 }, (_, i) => {
      const data = Buffer.from(`${this.history} ${firstIndex + i}`);
      const batch = EntryBatch.single({ term: 2, index: firstIndex + i, type: EntryType.Normal, data });
      return { batch, timeMs: (firstIndex + i) * second };
    });
    return { firstIndex, index: last, revision: last, timeMs: last * second, bytes: encodeBatches(batches) };
  }

  async snapshot(): Promise<SnapshotStream> {
    const pieces = [Buffer.from(`${this.history} up to ${this.last}`)];
    const point = { index: this.last, revision: this.last, timeMs: this.last * second };
    return { ...point, pieces: asyncOf(pieces) };
  }
}

async function* asyncOf(pieces: readonly Uint8Array[]): AsyncGenerator<Uint8Array, void> {
  yield* pieces;
}

/** A member that leads, its clock, and what it has been told. */
class Leader {
  readonly store: MemoryStore;
  readonly log: Log;
  readonly job: BackupJob;
  state: BackupState = { restorableMs: null, snapshotMs: null, failure: null };

  constructor(store: MemoryStore, log: Log, retentionMs = 100 * hour) {
    this.store = store;
    this.log = log;
    this.job = new BackupJob({
      store,
      source: log,
      member: "8e9e05c52164694d",
      intervalMs: hour,
      retentionMs,
      onState: (state) => (this.state = state),
      wallMs: () => this.log.last * second,
      sleep: () => this.sleep(),
    });
  }

  sleep(): Promise<void> {
    return new Promise((resolve) => setImmediate(resolve));
  }

  /** So many entries are committed, one a second, in between `turns` turns of the job. */
  async commit(entries: number, turns = 1): Promise<void> {
    for (let i = 0; i < turns; i++) {
      this.log.last += entries / turns;
      await this.job.turn();
      // What a turn begins beside the others.
      for (let j = 0; j < 50; j++) await new Promise((resolve) => setImmediate(resolve));
    }
  }

  /** Stores what waits. */
  async end(): Promise<void> {
    this.job.stop();
    await this.job.run();
  }
}

/** Entries that a restore to the newest state reads, behind its snapshot. */
function restored({ files }: MemoryStore): { readonly snapshot: string; readonly entries: readonly string[] } {
  const { snapshot, logs } = planRestore(readCatalog([...files.keys()]), {});
  const entries = new Map<number, string>();
  for (const { name } of logs) {
    for (const { batch } of readBatches(name, files.get(name)!)) {
      if (batch.firstIndex <= snapshot.index) continue;
      entries.set(batch.firstIndex, Buffer.from(batch.bytes).toString());
    }
  }
  // The digest is behind the text.
  return {
    snapshot: Buffer.from(files.get(snapshot.name)!.subarray(0, -32)).toString(),
    entries: [...entries.values()],
  };
}

const entriesOf = (history: string, from: number, to: number): string[] =>
  Array.from({ length: to - from + 1 }, (_, i) => `${history} ${from + i}`);

test("a snapshot and all entries behind it are there, in few files", async () => {
  const leader = new Leader(new MemoryStore(), new Log("a", 20));
  await leader.commit(10);
  await leader.commit(1200, 200);
  await leader.end();
  assert.deepEqual(restored(leader.store), { snapshot: "a up to 30", entries: entriesOf("a", 31, 1230) });
  assert.ok(leader.store.files.size < 65, `${leader.store.files.size} files`);
  assert.deepEqual(leader.state, { restorableMs: 1230 * second, snapshotMs: 30 * second, failure: null });
});

test("the log can be read while the leader makes one file of many", async () => {
  const leader = new Leader(new MemoryStore(), new Log("a", 20));
  await leader.commit(300, 50);
  const plan = planRestore(readCatalog(await leader.store.list()), {});
  const names: string[] = [];
  let last = plan.snapshot.index;
  for await (const { log } of storedLog(leader.store, plan)) {
    assert.ok(log.firstIndex <= last + 1, "nothing is left out");
    last = log.index;
    names.push(log.name);
    if (names.length === 3) await leader.commit(900, 150);
  }
  assert.ok(last >= plan.logs.at(-1)!.index);
  assert.ok(!plan.logs.some(({ name }) => name === names[3]), "the rest has another name");
});

test("another leader goes on where the last one has stopped", async () => {
  const store = new MemoryStore();
  await new Leader(store, new Log("a", 20)).commit(100, 10);
  const next = new Leader(store, new Log("a", 120, 90));
  await next.commit(50, 10);
  await next.end();
  assert.equal(readCatalog([...store.files.keys()]).length, 1);
  assert.deepEqual(restored(store), { snapshot: "a up to 30", entries: entriesOf("a", 31, 170) });
});

test("a gap, and another history with the same indexes and terms, begin a series of their own", async () => {
  const store = new MemoryStore();
  await new Leader(store, new Log("a", 20)).commit(100, 10);
  const late = new Leader(store, new Log("a", 300, 200));
  await late.commit(50, 10);
  await late.end();
  assert.deepEqual(restored(store), { snapshot: "a up to 305", entries: entriesOf("a", 306, 350) });
  const other = new Leader(store, new Log("b", 400));
  await other.commit(50, 10);
  other.log.oldest = 600;
  await other.commit(200);
  await other.commit(10);
  await other.end();
  assert.deepEqual(restored(store), { snapshot: "b up to 650", entries: entriesOf("b", 651, 660) });
  assert.equal(readCatalog([...store.files.keys()]).length, 4);
});

test("a store that fails, or keeps other bytes, costs time and nothing else", async () => {
  const store = new MemoryStore();
  const leader = new Leader(store, new Log("a", 20));
  await leader.commit(10);
  store.obstacle = (call) => {
    if (call === "write") throw new Error("no space");
  };
  await assert.rejects(leader.commit(10), /no space/);
  store.obstacle = () => {};
  store.damage = (bytes) => bytes.subarray(1);
  await assert.rejects(leader.commit(10), /was not read back as it was written/);
  store.damage = (bytes) => bytes;
  await leader.commit(10);
  assert.deepEqual(restored(store), { snapshot: "a up to 30", entries: entriesOf("a", 31, 60) });
});

test("snapshots are made on time, and what is older than the retention goes", async () => {
  const leader = new Leader(new MemoryStore(), new Log("a", 20), 2 * hour);
  await leader.commit(5 * 3600, 600);
  await leader.end();
  const [series, ...others] = readCatalog([...leader.store.files.keys()]);
  assert.deepEqual(others, []);
  const hours = series!.snapshots.map(({ timeMs }) => Math.floor(timeMs / hour));
  assert.deepEqual(hours, [2, 3, 4]);
  assert.ok(series!.logs[0]!.index > series!.snapshots[0]!.index);
  const { entries } = restored(leader.store);
  assert.equal(entries.at(-1), `a ${leader.log.last}`);
});

test("once files are gone a new series begins", async () => {
  const leader = new Leader(new MemoryStore(), new Log("a", 20));
  await leader.commit(10);
  leader.store.files.clear();
  await assert.rejects(leader.commit(900, 150), /files of the backup are gone; it begins anew/);
  await leader.commit(20, 2);
  await leader.end();
  assert.equal(restored(leader.store).entries.at(-1), `a ${leader.log.last}`);
});

test("what is stopped stores its last entries", async () => {
  const leader = new Leader(new MemoryStore(), new Log("a", 20));
  await leader.commit(10);
  leader.log.last += 2;
  const running = leader.job.run();
  leader.job.stop();
  await running;
  assert.equal(restored(leader.store).entries.at(-1), "a 32");
});

test("the log is written in small pieces with rests, unless files fill quickly", async (t) => {
  const restsOf = async (entries: number): Promise<number> => {
    const leader = new Leader(new MemoryStore(), new Log("x".repeat(1 << 20), 1));
    await leader.commit(5, 5);
    const sleep = t.mock.method(leader, "sleep");
    await leader.commit(entries);
    const rests = sleep.mock.callCount();
    assert.ok([...leader.store.files.keys()].some((name) => !name.endsWith(".db")));
    await leader.end();
    return rests;
  };
  assert.ok((await restsOf(1)) >= 7 * 8, "a rest for each 128 KiB");
  const [first, more] = [await restsOf(20), await restsOf(60)];
  assert.equal(more, first, "only the file that had waited is written with rests");
});
