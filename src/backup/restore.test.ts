/** Tests of restoring and verifying a backup that the real job has written. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BackupError } from "./backup-error.js";
import { logName, parseFileName } from "./catalog.js";
import { digestOf, Lineage } from "./lineage.js";
import { encodeAncestryBatch, encodeBatches } from "./log-file.js";
import { readHistories } from "./read-histories.js";
import {
  MemoryStore,
  ModelClock,
  ModelCluster,
  restore,
  snapshotOf,
  withDigest,
} from "./model-cluster.test-support.js";
import { checkSnapshot } from "./snapshot-check.js";
import { verifyHistory } from "./verify.js";

const hour = 3_600_000;

async function write(cluster: ModelCluster, files: number): Promise<void> {
  for (let i = 0; i < files; i++) {
    cluster.put(2);
    await cluster.poll(0);
    await cluster.poll();
  }
}

/** Snapshots at revisions 1 and 7, and log files that end at revisions 1, 3, 5, 7, 9, 11 and 13. */
async function backedUp(): Promise<ModelCluster> {
  const cluster = new ModelCluster(new ModelClock(), new MemoryStore(), { intervalMs: hour, retentionMs: 9 * hour });
  await cluster.start().sync();
  await write(cluster, 3);
  await cluster.poll(hour);
  await cluster.sync();
  await write(cluster, 3);
  return cluster;
}

const logEndingAt = (store: MemoryStore, revision: number): string =>
  store.named(".log").find((name) => name.includes(`-${revision}-2026`))!;

const errorsOf = async (store: MemoryStore): Promise<string> =>
  (await verifyHistory(store, (await readHistories(store))[0]!)).errors.join("\n");

test("restores every revision, and rejects one that the backup does not cover", async () => {
  const { store, log } = await backedUp();
  store.files.set("lost+found/x", new Uint8Array()).set("8e9e05c52164694d.db.partial", new Uint8Array());
  for (let revision = 1; revision <= 13; revision++) {
    const { state } = await restore(store, { revision });
    assert.deepEqual([state.revision, state], [revision, log[state.index - 1]!.state]);
  }
  await assert.rejects(restore(store, { revision: 14 }), /cannot restore revision 14: .* revisions 1 \(.*\) to 13 \(/);
  assert.equal(await errorsOf(store), "");
});

test("restores the last write at or before a time, and reports that write", async () => {
  const { store, log } = await backedUp();
  const { state, timeMs } = log.find((entry) => entry.state.revision === 11)!;
  assert.deepEqual((await restore(store, { timeMs: timeMs + 4999 })).point, {
    index: state.index,
    revision: 11,
    timeMs,
  });
  assert.equal((await restore(store, { timeMs: timeMs - 1 })).point.revision, 9);
  assert.equal((await restore(store, { timeMs: timeMs + 5000 })).point.revision, 13);
  for (const outside of [timeMs + 5001, log[0]!.timeMs - 1])
    await assert.rejects(restore(store, { timeMs: outside }), /the backup covers/);
});

test("rejects a time that occurred twice, even within one log file", async () => {
  const cluster = await backedUp();
  const twiceMs = cluster.clock.wallMs + 500;
  cluster.clock.advance(1000);
  cluster.put();
  cluster.clock.wallMs -= 1000;
  cluster.put();
  cluster.clock.advance(2000);
  await write(cluster, 1);
  await assert.rejects(restore(cluster.store, { timeMs: twiceMs }), /ambiguous, because the leader's clock went back/);
  assert.equal((await restore(cluster.store, { timeMs: twiceMs + 500 })).point.revision, 15);
});

test("a gap fails the restore of everything that needs the missing entries", async () => {
  const { store, log } = await backedUp();
  store.files.delete(logEndingAt(store, 11));
  await assert.rejects(restore(store), /up to revision 13 .* some are missing; .* revisions 1 .* to 9 /);
  await assert.rejects(restore(store, { revision: 13 }), /the backup covers/);
  await assert.rejects(restore(store, { timeMs: log.at(-1)!.timeMs - 1 }), /the backup covers/);
  assert.equal((await restore(store, { revision: 9 })).state.revision, 9);
  assert.match(await errorsOf(store), /entries 12 to 13 are missing/);
});

test("detects a missing last file", async () => {
  const { store } = await backedUp();
  store.files.delete(logEndingAt(store, 13));
  await assert.rejects(restore(store), /up to revision 13 .* some are missing/);
  assert.match(await errorsOf(store), /entries 14 to 15 are missing/);
});

test("detects a truncated listing, whether or not it includes the head", async (t) => {
  const { store } = await backedUp();
  const names = await store.list();
  for (const first of [0, 1]) {
    t.mock.method(store, "list", async () => names.slice(first, -1));
    await assert.rejects(restore(store), /some are missing/);
  }
});

test("detects a log file that was truncated between two batches", async () => {
  const { store } = await backedUp();
  const name = logEndingAt(store, 13);
  const bytes = store.files.get(name)!;
  store.files.set(name, bytes.subarray(0, 8 + Buffer.from(bytes).readUInt32LE(0)));
  await assert.rejects(restore(store), /unusable after revision 11: .* does not hold entries 14 to 15/);
  assert.match(await errorsOf(store), /does not hold entries 14 to 15/);
});

test("falls back to an older snapshot, and fails if none is intact", async () => {
  const { store, last } = await backedUp();
  const [older = "", newer = ""] = store.named(".db");
  store.flipByte(newer);
  const { state, unusable } = await restore(store);
  assert.deepEqual([state, unusable], [last, [newer]]);
  assert.equal(await errorsOf(store), `${newer} is corrupt: its SHA-256 does not match`);
  store.flipByte(older);
  await assert.rejects(restore(store), /no usable snapshot/);
});

test("verification reports a missing snapshot and a corrupt head, which a restore of a revision survives", async () => {
  const { store, last } = await backedUp();
  const [older = ""] = store.named(".db");
  store.files.delete(older);
  assert.equal(await errorsOf(store), `${older} is missing`);
  store.flipByte(store.named(".json")[0]!, 60);
  assert.match(await errorsOf(store), /0-head.json is corrupt/);
  await assert.rejects(restore(store), /0-head.json is missing or corrupt/);
  assert.deepEqual((await restore(store, { revision: 13 })).state, last);
});

test("without the head and the last file, only an explicit revision is restored", async () => {
  const { store } = await backedUp();
  for (const name of [store.named(".json")[0]!, logEndingAt(store, 13)]) store.files.delete(name);
  assert.match(await errorsOf(store), /0-head.json is missing/);
  await assert.rejects(restore(store), /newest files may be missing too; .* to 11 .*--to-revision/);
  assert.equal((await restore(store, { revision: 11 })).state.revision, 11);
});

test("a valid snapshot of another state counts as corrupt", async () => {
  const { store, log, last, term } = await backedUp();
  const [older = "", newer = ""] = store.named(".db");
  const { state } = log.find((entry) => entry.state.revision === 7)!;
  const wrongSnapshots = {
    "it holds the state at entry 3, not 9": store.files.get(older)!,
    "it holds revision 6, not 7": withDigest(snapshotOf({ ...state, revision: 6 }, term)),
    "it holds a state of term 9, not 2": withDigest(snapshotOf(state, 9)),
    "it is not the file that the leader stored": withDigest(snapshotOf({ ...state, hash: "another cluster" }, term)),
    "bolt: the file has no valid meta page": withDigest(new Uint8Array(100)),
  };
  for (const [problem, bytes] of Object.entries(wrongSnapshots)) {
    store.files.set(newer, bytes);
    assert.equal(await errorsOf(store), `${newer} is corrupt: ${problem}`);
    assert.deepEqual((await restore(store, { revision: 7 })).state, state);
    assert.deepEqual((await restore(store)).state, last);
  }
});

test("identifies a snapshot that is too large to keep in memory", async () => {
  const bytes = withDigest(snapshotOf({ index: 9, revision: 7, hash: "" }, 2, 40));
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < bytes.length; at += 100_000) yield bytes.subarray(at, at + 100_000);
  }
  const snapshot = { name: "large", index: 9, revision: 7, timeMs: 0 };
  await checkSnapshot({ head: null }, snapshot, chunks());
  await assert.rejects(
    checkSnapshot({ head: null }, { ...snapshot, revision: 8 }, chunks()),
    /holds revision 7, not 8/,
  );
});

test("rejects a log file that a clone wrote into the same directory", async () => {
  const cluster = await backedUp();
  const clone = cluster.copy(new MemoryStore(new Map(cluster.store.files)));
  for (const each of [cluster, clone]) await write(each.elect(), 1);
  const [own, foreign] = [cluster, clone].map(({ store }) => logEndingAt(store, 15)) as [string, string];
  cluster.store.files.set(own, clone.store.files.get(foreign)!);
  await assert.rejects(restore(cluster.store), /belongs to another history/);
});

/** Returns a cluster whose location also holds the files that its clone has stored after revision 13. */
async function sharedWithClone(run: (each: ModelCluster, isClone: boolean) => Promise<void>): Promise<ModelCluster> {
  const cluster = await backedUp();
  const clone = cluster.copy(new MemoryStore(new Map(cluster.store.files)));
  for (const each of [clone, cluster]) await run(each.elect(), each === clone);
  const own = [...cluster.store.files];
  cluster.store.files.clear();
  for (const [name, bytes] of [...clone.store.files, ...own]) cluster.store.files.set(name, bytes);
  return cluster;
}

const twoCopies = /differ at entry \d+: two copies of the cluster have written to this backup/;
const anyFork = /differ (at entry \d+|in earlier entries): two copies of the cluster have written to this backup/;

test("verification names the file of a clone, without which the cluster can be restored", async () => {
  const cluster = await sharedWithClone((each, isClone) => write(each, isClone ? 1 : 2));
  await assert.rejects(restore(cluster.store), twoCopies);
  const [, name] = /^(\S+) belongs to another history$/.exec(await errorsOf(cluster.store))!;
  cluster.store.files.delete(name!);
  assert.deepEqual((await restore(cluster.store)).state, cluster.last);
});

test("skips most of the small files that a merge has failed to delete", async () => {
  const cluster = await backedUp();
  cluster.store.before = (call) => assert.notEqual(call, "remove");
  await write(cluster, 54);
  const read: string[] = [];
  cluster.store.before = (call, name) => void (call === "read" && name.endsWith(".log") && read.push(name));
  assert.deepEqual((await restore(cluster.store)).state, cluster.last);
  // Two files at the snapshot, the merged one, and two at its end.
  assert.equal(read.length, 5);
  assert.equal(await errorsOf(cluster.store), "");
});

const mixtures: Readonly<Record<string, Parameters<typeof sharedWithClone>[0]>> = {
  "the store forbids overwriting the head": async (each, isClone) => {
    each.store.before = (call, name) => assert.ok(call !== "write" || !name.endsWith(".json"), "access denied");
    await write(each, isClone ? 1 : 2);
  },
  "the head no longer describes that term": async (each, isClone) => {
    await write(each, 1);
    if (!isClone) for (let i = 0; i < 20; i++) await write(each.elect(), 1);
  },
  "the clone's log is longer": (each, isClone) => write(each, isClone ? 2 : 1),
  "the clone has stored a snapshot": async (each, isClone) => {
    await write(each, isClone ? 1 : 2);
    if (!isClone) return;
    await each.poll(hour);
    await each.sync();
    each.clock.advance(-hour);
  },
};

for (const [condition, run] of Object.entries(mixtures)) {
  test(`never combines the writes of a cluster and its clone if ${condition}`, async () => {
    const { store, log } = await sharedWithClone(run);
    await assert.rejects(restore(store), twoCopies);
    assert.ok((await verifyHistory(store, (await readHistories(store))[0]!)).isForked);
    const { state } = await restore(store, { revision: 13 });
    assert.deepEqual(state, log[state.index - 1]!.state);
  });
}

/** Ways in which a cluster and its clone can diverge, and keep equal terms and revisions. */
const divergences: Readonly<Record<string, (each: ModelCluster) => Promise<void>>> = {
  "each elects a leader": (each) => write(each.elect(), 1),
  "each elects a second leader that commits no request": async (each) => {
    await write(each.elect(), 1);
    await each.elect().sync();
  },
  "their summaries lack the first request of the term": async (each) => {
    await write(each.elect(), 1);
    forgetEntries(each);
  },
  "a leader stops before it writes the head, and its successor knows only the last request": async (each) => {
    const name = each.store.named(".json")[0]!;
    const head = each.store.files.get(name)!;
    await write(each.elect(), 1);
    each.store.files.set(name, head);
    each.members[1]!.lineage = new Lineage();
    each.members[1]!.lineage.add(each.log.at(-1)!.batch);
    await each.elect(1).sync();
  },
};

for (const [condition, diverge] of Object.entries(divergences)) {
  test(`no selection of the files of two copies restores the writes of both if ${condition}`, async () => {
    const cluster = await backedUp();
    const common = [...cluster.store.files].filter(([name]) => !name.endsWith(".json"));
    const copies = [cluster, cluster.copy(new MemoryStore(new Map(cluster.store.files)))];
    for (const each of copies) await diverge(each);
    cluster.clock.advance(hour);
    for (const each of copies) await each.sync().then(() => write(each, 1));
    const later = copies.flatMap(({ store }) => [...store.files]).filter(([name]) => /-1[57]-2026/.test(name));
    assert.equal(later.filter(([name]) => name.endsWith(".db")).length, 2);

    const restored = new Set<string>();
    for (let selection = 0; selection < 2 ** later.length; selection++) {
      const store = new MemoryStore(new Map([...common, ...later.filter((_, i) => (selection >> i) & 1)]));
      try {
        restored.add((await restore(store, { revision: 17 })).state.hash);
      } catch (error) {
        assert.ok(error instanceof BackupError);
        if (anyFork.test(error.message)) assert.match(await errorsOf(store), anyFork);
      }
    }
    assert.deepEqual(restored, new Set(copies.map(({ last }) => last.hash)));
  });
}

/** Makes member 0 forget all entries, as if it had joined through a peer's snapshot at the last one. */
function forgetEntries(cluster: ModelCluster): void {
  cluster.members[0]!.lineage = new Lineage();
  cluster.members[0]!.lineage.mark(cluster.last.index, cluster.term);
}

/** Runs a cluster and its clone from revision 13 on, each with its own copy of the backup. */
async function forked(run: Parameters<typeof sharedWithClone>[0]): Promise<[ModelCluster, ModelCluster]> {
  const cluster = await backedUp();
  const clone = cluster.copy(new MemoryStore(new Map(cluster.store.files)));
  for (const each of [cluster, clone]) await run(each, each === clone);
  return [cluster, clone];
}

/** Checks that the `names` of one copy cannot be continued with the last log file of the other. */
async function assertNotContinued(first: ModelCluster, names: readonly string[], second: ModelCluster): Promise<void> {
  const store = new MemoryStore(new Map(names.map((name) => [name, first.store.files.get(name)!])));
  const { revision } = second.last;
  const last = logEndingAt(second.store, revision);
  store.files.set(last, second.store.files.get(last)!);
  await assert.rejects(restore(store, { revision }), anyFork);
  assert.match(await errorsOf(store), anyFork);
  for (const each of [first, second]) assert.deepEqual((await restore(each.store)).state, each.last);
}

for (const condition of ["empty", "not buffered yet"]) {
  test(`a snapshot that the stored log overtakes identifies its copy if its last entry is ${condition}`, async (t) => {
    const [cluster, clone] = await forked(async (each) => {
      await write(each.elect(), 1);
      await each.elect().sync();
      if (condition !== "empty") each.grantLease();
      forgetEntries(each);
    });
    const open = cluster.snapshot.bind(cluster);
    t.mock.method(cluster, "snapshot", () => {
      if (condition !== "empty") t.mock.method(cluster, "entries", async () => null);
      return open();
    });
    await cluster.poll(hour);
    t.mock.restoreAll();
    await clone.sync();
    for (const each of [cluster, clone]) each.put(2);
    for (const each of [cluster, clone]) await each.sync();
    await assertNotContinued(cluster, cluster.store.named(".db").slice(-1), clone);
  });
}

/** Stores the last entry as an earlier build did after a gap, if it knew only the request at `knownIndex`. */
function storeAfterGapAsEarlierBuild({ store, log, last }: ModelCluster, knownIndex: number): void {
  const end = { ...last, timeMs: log.at(-1)!.timeMs };
  const request = { index: knownIndex, digest: digestOf(log[knownIndex - 1]!.batch, knownIndex) };
  const ancestry = encodeAncestryBatch({ segments: [], request, entry: null }, end);
  const name = logName(store.named(".json")[0]!.split("/")[0]!, { ...end, firstIndex: last.index });
  store.files.set(name, Buffer.concat([encodeBatches(log.slice(-1)), ancestry]));
}

test("an earlier build's file after a gap is compared with the file that holds its last known request", async () => {
  const [cluster, clone] = await forked((each) => write(each.elect(), 1));
  const knownIndex = clone.last.index;
  await write(cluster, 2);
  clone.put(5);
  storeAfterGapAsEarlierBuild(clone, knownIndex);
  const name = logEndingAt(clone.store, 20);
  cluster.store.files.set(name, clone.store.files.get(name)!);
  await assert.rejects(restore(cluster.store), twoCopies);
  assert.match(await errorsOf(cluster.store), twoCopies);
});

test("a log file that overlaps the last file of a deposed leader identifies the entries before it", async () => {
  const [cluster, clone] = await forked(async (each, isClone) => {
    await write(each.elect(), 1);
    if (!isClone) return;
    const deposed = each.job;
    forgetEntries(each);
    each.put();
    await each.poll(0);
    each.elect().put();
    await each.poll(0);
    // The deposed leader receives no further entries.
    const unseen = each.log.splice(-2);
    deposed.stop();
    await deposed.run();
    each.log.push(...unseen);
    await each.sync();
  });
  await assertNotContinued(cluster, [...cluster.store.named(".db"), ...cluster.store.named(".log")], clone);
});

/** Elects a member that has missed a whole term, and has caught up through a snapshot. */
async function resumeAfterGap(cluster: ModelCluster, isIdle: boolean): Promise<void> {
  const lineage = new Lineage(cluster.members[1]!.lineage.segments);
  cluster.elect().put(2);
  lineage.mark(cluster.last.index, cluster.term);
  cluster.catchUp(1, lineage);
  cluster.elect(1).put(isIdle ? 0 : 2);
  await cluster.sync();
  assert.deepEqual((await restore(cluster.store)).state, cluster.last);
  await write(cluster, 1);
}

/** Makes `writer` reach the same terms and revisions as `cluster`, and store a log file and a snapshot at each entry. */
async function follow(writer: ModelCluster, cluster: ModelCluster, hasSameRequests: boolean): Promise<void> {
  for (const entry of cluster.log.slice(writer.log.length)) {
    if (entry.batch.term > writer.term) writer.elect();
    else if (hasSameRequests) writer.log.push(entry);
    else if (entry.state.revision > writer.last.revision) writer.put();
    else writer.grantLease();
    writer.members[0]!.lineage.add(writer.log.at(-1)!.batch);
    await writer.poll(hour);
    await writer.sync();
  }
}

/** Returns locations in which the files of `writer` reach each of its entries, and the log of `cluster` continues. */
function* fillings(cluster: ModelCluster, writer: ModelCluster, forkIndex: number): Generator<MemoryStore> {
  const logs = cluster.store.named(".log").map((name) => [name, cluster.store.files.get(name)!] as const);
  for (let last = forkIndex; last < cluster.last.index; last++) {
    const files = [...writer.store.files].filter(([name]) => (parseFileName(name)?.index ?? Infinity) <= last);
    yield new MemoryStore(new Map([...files, ...logs]));
    yield new MemoryStore(new Map([...files.filter(([name]) => name.endsWith(".db")), ...logs]));
  }
}

for (const isIdle of [false, true]) {
  for (const isClone of [true, false]) {
    const outcome = isClone ? "refuses the files of a clone" : "accepts the files of a deposed leader";
    test(`a restore ${outcome} in the gap of ${isIdle ? "an idle" : "a busy"} cluster`, async () => {
      const cluster = await backedUp();
      const forkIndex = cluster.last.index;
      const writer = cluster.copy(new MemoryStore(new Map(cluster.store.files)));
      await resumeAfterGap(cluster, isIdle);
      await follow(writer, cluster, !isClone);
      const outcomes = new Set<string>();
      for (const store of fillings(cluster, writer, forkIndex)) {
        const restored = await restore(store, { revision: cluster.last.revision }).catch((error: Error) => error);
        if (restored instanceof Error) outcomes.add(anyFork.test(restored.message) ? "fork" : "gap");
        else outcomes.add(restored.state.hash === cluster.last.hash ? "restored" : "combined");
      }
      assert.deepEqual(outcomes, new Set(["gap", isClone ? "fork" : "restored"]));
    });
  }
}

test("a file that names an older last request than the one before it is a fork, whatever else is stored", async () => {
  const [cluster, clone] = await forked(async (each, isClone) => {
    each.elect();
    if (isClone) each.elect();
    else {
      each.grantLease();
      each.term++;
    }
    await each.elect().sync();
    forgetEntries(each);
    await each.poll(hour);
    await each.sync();
    await write(each, 1);
  });
  await assertNotContinued(cluster, cluster.store.named(".db").slice(-1), clone);
});

test("restores across an earlier build's gap that a deposed leader has filled, although no request links them", async () => {
  const cluster = await backedUp();
  const knownIndex = cluster.last.index;
  await write(cluster.elect(), 1);
  cluster.put();
  storeAfterGapAsEarlierBuild(cluster, knownIndex);
  assert.deepEqual((await restore(cluster.store)).state, cluster.last);
  assert.equal(await errorsOf(cluster.store), "");

  // The file that holds the last known request is read again for the comparison, and a failure must be reported.
  const holder = logEndingAt(cluster.store, 13);
  let reads = 0;
  cluster.store.before = (call, name) => assert.ok(call !== "read" || name !== holder || ++reads === 1, "timed out");
  assert.deepEqual((await restore(cluster.store)).unusable, [holder]);
  reads = 0;
  assert.match(await errorsOf(cluster.store), /timed out/);
});

test("a restore passes over a clone's snapshot, and verification names it", async () => {
  const cluster = await backedUp();
  const clone = cluster.copy(new MemoryStore(new Map(cluster.store.files)));
  for (const each of [cluster, clone]) await write(each.elect(), 1);
  await clone.poll(hour);
  await clone.sync();
  const name = clone.store.named(".db").at(-1)!;
  cluster.store.files.set(name, clone.store.files.get(name)!);
  const { state, unusable } = await restore(cluster.store);
  assert.deepEqual([state, unusable], [cluster.last, [name]]);
  const { errors, isForked } = await verifyHistory(cluster.store, (await readHistories(cluster.store))[0]!);
  assert.deepEqual([errors, isForked], [[`${name} belongs to another history`], true]);
});

test("restore and verification follow files that the leader merges concurrently", async () => {
  const cluster = await backedUp();
  const [before, { revision }] = [new Map(cluster.store.files), cluster.last];
  await write(cluster, 60);
  assert.ok(!cluster.store.files.has(logEndingAt(new MemoryStore(before), 13)));
  const racing = (): MemoryStore => {
    const store = new MemoryStore(new Map(before));
    store.before = (_, name) => {
      if (!name.endsWith(".log")) return;
      store.files.clear();
      for (const [merged, bytes] of cluster.store.files) store.files.set(merged, bytes);
    };
    return store;
  };
  const { state, unusable } = await restore(racing(), { revision });
  assert.deepEqual([state.revision, unusable], [revision, []]);
  assert.equal(await errorsOf(racing()), "");
});
