import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { rangesOf } from "./catalog.js";
import { readHistories } from "./read-histories.js";
import { MemoryStore, ModelClock, ModelCluster, restore, type ModelState } from "./model-cluster.test-support.js";
import { BackupKeyError, CorruptFileError } from "./store-errors.js";
import { historiesBefore, isSuperseded, supersede } from "./superseding.js";
import { verifyHistory } from "./verify.js";

const hour = 3_600_000;
const settings = { intervalMs: hour, retentionMs: 2 * hour };

/** Returns a cluster whose backup has a snapshot and several log files. */
async function backedUp(): Promise<ModelCluster> {
  const cluster = new ModelCluster(new ModelClock(), new MemoryStore(), settings).start();
  await cluster.sync();
  await write(cluster, 3);
  return cluster;
}

/** Stores `files` log files, `milliseconds` apart. */
async function write(cluster: ModelCluster, files: number, milliseconds = 5000): Promise<void> {
  for (let i = 0; i < files; i++) {
    cluster.put(2);
    await cluster.poll(0);
    await cluster.poll(milliseconds);
  }
}

async function assertCurrent(cluster: ModelCluster): Promise<void> {
  assert.deepEqual((await restore(cluster.store)).state, cluster.last);
  assert.equal(cluster.state.conflict, null);
}

const verified = async ({ store }: ModelCluster): ReturnType<typeof verifyHistory> =>
  verifyHistory(store, (await readHistories(store))[0]!);

const sibling = ({ clock, store }: ModelCluster, initial?: ModelState): ModelCluster =>
  new ModelCluster(clock, store, settings, initial);

test("stores a snapshot and all later entries, in few files", async () => {
  const cluster = await backedUp();
  await write(cluster, 200);
  await assertCurrent(cluster);
  assert.ok(cluster.store.files.size < 65, `${cluster.store.files.size} files`);
  assert.equal(cluster.state.restorableMs, cluster.clock.wallMs);
  assert.deepEqual([cluster.failures, cluster.fileProblems], [[], []]);
});

test("stores the last entries when it is stopped", async () => {
  const cluster = await backedUp();
  cluster.put();
  cluster.job.stop();
  await cluster.job.run();
  await assertCurrent(cluster);
});

test("throttles log file writes unless the files fill quickly", async (t) => {
  const pausesFor = async (megabytes: number, waitedMs: number): Promise<number> => {
    const cluster = await backedUp();
    const sleep = t.mock.method(cluster, "sleep");
    cluster.put(megabytes, 1 << 20);
    await cluster.poll(0);
    await cluster.poll(waitedMs);
    await assertCurrent(cluster);
    return sleep.mock.callCount();
  };
  assert.ok((await pausesFor(1, 5000)) >= 14, "a pause for each 128 KiB that is written or read back");
  assert.equal(await pausesFor(20, 0), 0);
});

describe("the same history", () => {
  test("continues under a new leader without a new snapshot", async () => {
    const cluster = await backedUp();
    await write(cluster.elect(1), 3);
    await assertCurrent(cluster);
    assert.equal(cluster.store.named(".db").length, 1);
  });

  test("continues with a snapshot after an outage that outlasts buffers and leaders", async () => {
    const cluster = await backedUp();
    for (const leader of [1, 2, 1]) cluster.elect(leader).put(5);
    cluster.overflow();
    await write(cluster, 4);
    await assertCurrent(cluster);
    const [history] = await readHistories(cluster.store);
    const [before, after, ...more] = rangesOf(history!);
    const gap = { firstRevision: before!.to.revision + 1, lastRevision: after!.from.revision - 1 };
    assert.deepEqual([cluster.state.gaps, more], [[gap], []]);
    await cluster.elect(2).sync();
    assert.deepEqual(cluster.state.gaps, [gap], "a new leader reports it too");
    const { errors, warnings } = await verifyHistory(cluster.store, history!);
    assert.deepEqual(errors, []);
    assert.match(warnings.join(), /were never stored/);
  });

  test("adds requests to the Raft log only if an idle leader has applied fewer than two", async (t) => {
    const cluster = await backedUp();
    const propose = t.mock.method(cluster, "proposeNoOp");
    cluster.put(3);
    cluster.overflow();
    await cluster.sync();
    assert.equal(propose.mock.callCount(), 0);
    for (const puts of [0, 1, 2]) {
      propose.mock.resetCalls();
      cluster.put(3);
      cluster.catchUp(1);
      cluster.elect(1).put(puts);
      await cluster.sync();
      await assertCurrent(cluster);
      assert.equal(propose.mock.callCount(), 2 - puts);
    }
    assert.deepEqual(cluster.failures, []);
  });

  for (const hasGap of [false, true]) {
    test(`gets a snapshot ${hasGap ? "after a gap " : ""}from an idle leader that has applied no request`, async () => {
      const cluster = await backedUp();
      const deposed = cluster.job;
      cluster.put(3);
      if (hasGap) cluster.overflow();
      cluster.catchUp(1);
      // The deposed leader stores its successor's first entry.
      cluster.elect(1).leader = 0;
      deposed.stop();
      await deposed.run();
      cluster.leader = 1;
      await cluster.poll(hasGap ? 0 : hour);
      await cluster.sync();
      await assertCurrent(cluster);
      assert.deepEqual([cluster.store.named(".db").length, cluster.failures], [2, []]);
    });
  }

  test("is not reported as restorable while the request that ends a gap cannot be committed", async (t) => {
    const cluster = await backedUp();
    t.mock.method(cluster, "proposeNoOp", () => Promise.reject(new Error("no quorum")));
    cluster.put(3);
    cluster.catchUp(1);
    await cluster.elect(1).sync();
    assert.deepEqual([cluster.state.restorableMs, cluster.failures.at(-1)], [null, "no quorum"]);
    t.mock.restoreAll();
    await cluster.sync();
    await assertCurrent(cluster);
  });

  test("continues without a gap under a leader that buffers only the entries after the stored ones", async () => {
    const cluster = await backedUp();
    await cluster.elect(1).sync();
    cluster.elect(2).overflow();
    await write(cluster, 1);
    await assertCurrent(cluster);
    assert.equal(cluster.store.named(".db").length, 1);
  });

  test("continues if its first leader resumed after a request, and stopped before it wrote the head", async () => {
    const cluster = new ModelCluster(new ModelClock(), new MemoryStore(), settings).start();
    cluster.replace(1);
    cluster.store.before = (call, name) => assert.ok(call !== "write" || name.endsWith(".log"));
    await cluster.elect(1).sync();
    cluster.store.before = () => {};
    await cluster.elect(2).sync();
    await assertCurrent(cluster);
  });

  test("stores a snapshot whose entries have left the buffer while it was opened", async (t) => {
    const cluster = await backedUp();
    const open = cluster.snapshot.bind(cluster);
    t.mock.method(cluster, "snapshot", async () => {
      cluster.put(2);
      const snapshot = await open();
      cluster.put(2);
      cluster.overflow();
      return snapshot;
    });
    await cluster.poll(hour);
    await cluster.sync();
    assert.deepEqual(cluster.failures, []);
    assert.ok(cluster.store.named(".db").length > 1);
  });

  test("continues under a member that joined through a snapshot", async () => {
    const cluster = await backedUp();
    cluster.replace(1);
    await write(cluster, 1);
    await write(cluster.elect(1), 1);
    await assertCurrent(cluster);
  });

  test("continues a backup that has no head, and writes one", async () => {
    const cluster = await backedUp();
    cluster.store.files.delete(cluster.store.named(".json")[0]!);
    await write(cluster.elect(1), 1);
    await assertCurrent(cluster);
    assert.equal(cluster.store.named(".json").length, 1);
  });

  for (const isSameTerm of [true, false]) {
    test(`an early version's snapshot that is ahead of the stored log is ${isSameTerm ? "" : "not "}proof of ownership`, async () => {
      const cluster = await backedUp();
      if (!isSameTerm) cluster.elect(1);
      const logs = cluster.store.named(".log");
      await write(cluster, 1, hour);
      await cluster.sync();
      const unstored = cluster.store.named(".log").filter((name) => !logs.includes(name));
      for (const name of [...unstored, ...cluster.store.named(".json")]) cluster.store.files.delete(name);
      await write(cluster.elect(2), 2);
      assert.equal((await readHistories(cluster.store)).length, isSameTerm ? 1 : 2);
    });
  }

  test("is backed up next to the old files if no member can prove that they are its own", async () => {
    const cluster = await backedUp();
    const before = new Map(cluster.store.files);
    cluster.put(5);
    cluster.replace(1);
    await write(cluster.elect(1), 8, hour);
    assert.equal(cluster.state.conflict?.isBlocked, false);
    for (const [name, bytes] of before) assert.equal(cluster.store.files.get(name), bytes);
    await assert.rejects(
      restore(cluster.store),
      /holds 2 histories; choose one:\n {2}--history \S+ covers revisions 1 /,
    );
    // A member whose lineage covers both histories merges them.
    await write(cluster.elect(0), 1);
    await assertCurrent(cluster);
  });
});

describe("a restored cluster", () => {
  const mark = (cluster: string, member = "n1") => ({ cluster, restore: "flags", member });
  const restored = (from: ModelCluster, id: string): ModelCluster => Object.assign(sibling(from, from.last), { id });

  test("backs up next to the histories that it has superseded, and is the one to be restored", async () => {
    let cluster = await backedUp();
    for (const id of ["b", "c"]) {
      await supersede(cluster.store, mark(id));
      await assert.rejects(restore(cluster.store), /this backup is superseded.*\n {2}--history /);
      cluster = restored(cluster, id).start();
      await cluster.sync();
      await write(cluster.elect(1), 2);
      await assertCurrent(cluster);
    }
    const stranger = restored(cluster, "b").start();
    await stranger.sync();
    assert.equal(stranger.state.conflict?.isBlocked, true);
  });

  test("is blocked if the old cluster has continued its backup", async () => {
    const old = await backedUp();
    await supersede(old.store, mark("b"));
    await write(old, 1);
    await assertCurrent(old);
    const cluster = restored(old, "b").start();
    await cluster.sync();
    assert.equal(cluster.state.conflict?.isBlocked, true);
  });

  test("does not change what its last member restores, or supersede itself", async () => {
    const old = await backedUp();
    await supersede(old.store, mark("b"));
    const cluster = restored(old, "b").start();
    await cluster.sync();
    const seenBy = async (member: string): Promise<boolean[]> =>
      historiesBefore(await readHistories(old.store), mark("b", member)).map((history) => isSuperseded(history));
    assert.deepEqual([await seenBy("n1"), await seenBy("n3")], [[true, false], [false]]);
    await supersede(old.store, mark("b", "n3"));
    assert.deepEqual(await seenBy("n3"), [true, false]);
  });
});

describe("another history", () => {
  const foreignClusters: Record<string, (cluster: ModelCluster) => ModelCluster | Promise<ModelCluster>> = {
    "an empty restart": (cluster) => sibling(cluster),
    "a restore of the newest state": (cluster) => sibling(cluster, cluster.last),
    "another cluster": (cluster) => Object.assign(sibling(cluster), { id: "1234" }),
    "an older copy of the data directory": async (cluster) => {
      const copy = cluster.copy(cluster.store);
      await write(cluster, 1);
      return copy;
    },
    "an older copy that repeats the cluster's next term": async (cluster) => {
      const copy = cluster.copy(cluster.store);
      await write(cluster.elect(1), 1);
      return copy;
    },
  };
  for (const [name, create] of Object.entries(foreignClusters)) {
    test(`changes nothing, even after it has overtaken the backup: ${name}`, async () => {
      const cluster = await backedUp();
      const foreign = (await create(cluster)).start();
      const before = new Map(cluster.store.files);
      await foreign.sync();
      assert.equal(foreign.state.conflict?.isBlocked, true);
      foreign.put(100);
      foreign.overflow();
      await write(foreign.elect(2), 5, hour);
      assert.deepEqual([foreign.state.conflict?.isBlocked, foreign.state.restorableMs], [true, null]);
      assert.deepEqual(cluster.store.files, before);
    });
  }

  test("is recognized by a lower term at a higher index, without a record of earlier entries", async () => {
    const cluster = await backedUp();
    await write(cluster.elect(1).elect(2), 1);
    const foreign = sibling(cluster).start();
    foreign.put(100);
    foreign.replace(1);
    await foreign.elect(1).sync();
    assert.equal(foreign.state.conflict?.isBlocked, true);
  });

  test("starts its backup once the location has been emptied", async () => {
    const foreign = sibling(await backedUp()).start();
    await foreign.sync();
    foreign.store.files.clear();
    await foreign.sync();
    await assertCurrent(foreign);
  });

  test("when two clones continue one backup, the first to write keeps it", async () => {
    const cluster = await backedUp();
    const clone = cluster.copy(cluster.store).start();
    await clone.poll(0);
    await write(cluster, 1);
    await write(clone, 2);
    assert.equal(clone.state.conflict?.isBlocked, true);
    await assertCurrent(cluster);
  });
});

describe("retention", () => {
  test("deletes what is older than the period, across leader changes", async () => {
    const cluster = await backedUp();
    for (let i = 0; i < 11; i++) await write(cluster.elect(i % 3), 6, hour / 12);
    const [history] = await readHistories(cluster.store);
    const ageMs = cluster.clock.wallMs - history!.snapshots[0]!.timeMs;
    assert.ok(ageMs >= 2 * hour && ageMs < 4 * hour, `${ageMs / hour} hours`);
    assert.ok(history!.logs[0]!.index > history!.snapshots[0]!.index);
    assert.deepEqual((await verifyHistory(cluster.store, history!)).errors, []);
    await assertCurrent(cluster);
  });

  /** Returns a cluster that has just stored its third snapshot. The first one expires before the next poll. */
  async function aboutToPrune(): Promise<ModelCluster> {
    const cluster = await backedUp();
    await write(cluster, 1, hour);
    await cluster.poll(0);
    await write(cluster, 1, settings.retentionMs - 1);
    await cluster.poll(0);
    cluster.clock.advance(1);
    assert.equal(cluster.store.named(".db").length, 3);
    return cluster;
  }

  for (const fault of ["deleted", "corrupted"]) {
    test(`keeps the older files if the snapshot that replaces them is ${fault} while the head is rewritten`, async () => {
      const cluster = await aboutToPrune();
      const { store } = cluster;
      const revision = cluster.last.revision - 1;
      const [, base = ""] = store.named(".db");
      await cluster.poll(0);
      if (fault === "deleted") store.files.delete(base);
      else store.flipByte(base);
      await cluster.sync();
      assert.equal((await restore(store, { revision })).state.revision, revision);
      assert.ok(cluster.failures.some((failure) => failure.includes(base)));
    });
  }

  function rejectHeadWrites(call: string, name: string): void {
    if (call === "write" && name.endsWith(".json")) throw new Error("store fault");
  }

  test("retries a failed write of the head first, so that expired snapshots do not count as missing", async () => {
    const cluster = await aboutToPrune();
    cluster.store.before = rejectHeadWrites;
    await cluster.sync();
    assert.deepEqual((await verified(cluster)).errors, []);
    cluster.store.before = () => {};
    await cluster.poll(0);
    assert.equal(cluster.store.named(".db").length, 2);
    await cluster.elect(1).sync();
    assert.deepEqual(cluster.fileProblems, []);
  });

  test("deletes expired files even if the head can never be overwritten", async () => {
    const cluster = await aboutToPrune();
    cluster.store.before = rejectHeadWrites;
    await write(cluster, 10);
    assert.equal(cluster.store.named(".db").length, 2);
    await assertCurrent(cluster);
  });

  for (const years of [1, -1]) {
    test(`deletes nothing early, and snapshots continue, when the clock jumps by ${years} year`, async () => {
      const cluster = await backedUp();
      const [oldest] = cluster.store.named(".db");
      cluster.clock.wallMs += years * 365 * 24 * hour;
      await write(cluster.elect(1), 18, hour / 12);
      assert.ok(cluster.store.files.has(oldest!));
      assert.equal(cluster.store.named(".db").length, 3);
      await assertCurrent(cluster);
    });
  }
});

describe("store faults", () => {
  /** Counts the bytes of log files that reach the store, and then calls `fault`. */
  function countUploads({ store }: ModelCluster, fault: MemoryStore["after"] = () => {}): { bytes: number } {
    const uploaded = { bytes: 0 };
    store.after = (call, name) => {
      if (call === "write" && name.endsWith(".log")) uploaded.bytes += store.files.get(name)!.length;
      fault(call, name);
    };
    return uploaded;
  }

  const failing =
    (isAffected: (call: string, name: string) => boolean) =>
    (call: string, name: string): void => {
      if (isAffected(call, name)) throw new Error("store fault");
    };

  const faults: Record<string, (cluster: ModelCluster) => { bytes: number }> = {
    "deletes are forbidden": (cluster) => {
      cluster.store.before = failing((call) => call === "remove");
      return countUploads(cluster);
    },
    "every response to a write or delete is lost": (cluster) =>
      countUploads(
        cluster,
        failing(() => true),
      ),
    "files cannot be overwritten": (cluster) => {
      cluster.store.before = failing((call, name) => call === "write" && cluster.store.files.has(name));
      return countUploads(cluster);
    },
  };
  for (const [name, inject] of Object.entries(faults)) {
    test(`the backup continues and uploads no more than usual if ${name}`, async () => {
      const [healthy, cluster] = [await backedUp(), await backedUp()];
      const [usual, uploaded] = [countUploads(healthy), inject(cluster)];
      for (const each of [healthy, cluster]) await write(each, 150, 100_000);
      assert.equal(uploaded.bytes, usual.bytes);
      assert.equal(cluster.state.snapshotMs, healthy.state.snapshotMs);
      await assertCurrent(cluster);
    });
  }

  test("a file that fails read-back verification is retried with the same entries", async () => {
    const cluster = await backedUp();
    const names = new Set<string>();
    cluster.store.after = (call, name) => {
      if (call !== "write") return;
      names.add(name);
      cluster.store.flipByte(name);
    };
    await write(cluster, 5);
    assert.equal(names.size, 1);
    assert.match(cluster.failures[0]!, /was not read back as it was written/);
    cluster.store.after = () => {};
    await cluster.sync();
    await assertCurrent(cluster);
  });

  test("a head that fails decryption is replaced, unless the key is at fault", async () => {
    const cluster = await backedUp();
    const { store } = cluster;
    const before = new Map(store.files);
    const [head = ""] = store.named(".json");
    let error: Error = new BackupKeyError("wrong key");
    store.before = (call, name) => {
      if (call === "read" && name === head && store.files.get(head) === before.get(head)) throw error;
    };
    await write(cluster.elect(1), 2);
    assert.deepEqual(store.files, before);
    error = new CorruptFileError("decryption failed");
    await cluster.sync();
    await assertCurrent(cluster);
  });

  test("a failing snapshot is retried with backoff", async (t) => {
    const cluster = await backedUp();
    cluster.store.before = failing((call, name) => call === "write" && name.endsWith(".db"));
    const snapshot = t.mock.method(cluster, "snapshot");
    await write(cluster, 120, 60_000);
    assert.ok(
      snapshot.mock.callCount() >= 2 && snapshot.mock.callCount() < 12,
      `${snapshot.mock.callCount()} attempts`,
    );
    await assertCurrent(cluster);
  });

  for (const suffix of ["", ".db", ".log", ".json"]) {
    test(`an idle leader reports within a minute that *${suffix} has disappeared, and recovers`, async () => {
      const cluster = await backedUp();
      const details = cluster.store.named(suffix);
      for (const name of details) cluster.store.files.delete(name);
      await cluster.poll(60_000);
      assert.deepEqual(
        cluster.fileProblems.map((damage) => [damage.kind, damage.details.toSorted()]),
        [["missing", details]],
      );
      assert.equal(cluster.state.restorableMs === null, suffix !== ".json");
      await cluster.sync();
      await assertCurrent(cluster);
      await write(cluster, 10, 60_000);
      await assertCurrent(cluster);
      assert.deepEqual([cluster.fileProblems.length, (await verified(cluster)).errors], [1, []]);
    });
  }

  test("a new leader reports and records files that disappeared before its term", async () => {
    for (const [suffix, warning] of [
      [".db", /\.db was lost/],
      [".log", /entries 8 to 9 were lost/],
    ] as const) {
      const cluster = await backedUp();
      cluster.store.files.delete(cluster.store.named(suffix).at(-1)!);
      assert.equal((await verified(cluster)).errors.length > 0, true);
      await write(cluster.elect(1), 4, 60_000);
      await write(cluster.elect(2), 1);
      const { errors, warnings } = await verified(cluster);
      assert.deepEqual([cluster.fileProblems.length, errors], [1, []]);
      assert.match(warnings.join(), warning);
      await assertCurrent(cluster);
    }
  });

  test("a corrupt newest snapshot is replaced after a restart, but not read at other leader changes", async () => {
    const cluster = await backedUp();
    const [corrupt = ""] = cluster.store.named(".db");
    cluster.store.flipByte(corrupt);
    await cluster.elect(1).sync();
    assert.equal(cluster.fileProblems.length, 0);
    await cluster.start().sync();
    assert.deepEqual(cluster.fileProblems, [
      { kind: "corrupt", details: [`${corrupt} is corrupt: its SHA-256 does not match`] },
    ]);
    await assertCurrent(cluster);
    cluster.store.files.delete(corrupt);
    await cluster.poll(60_000);
    assert.deepEqual((await verified(cluster)).errors, []);
  });
});

test("a cluster notices that a copy of it has stored a log file, although the copy failed to record that", async () => {
  const cluster = await backedUp();
  const copy = cluster.copy(new MemoryStore(cluster.store.files)).start();
  const logCount = (): number => cluster.store.named(".log").length;
  const before = logCount();
  copy.store.before = (call) => {
    if (call === "write" && logCount() > before) throw new Error("store fault");
  };
  await write(copy, 1);
  assert.equal(logCount(), before + 1);
  await write(cluster, 1);
  assert.deepEqual([logCount(), cluster.state.conflict?.isBlocked], [before + 1, true]);
});

for (const hasFailed of [false, true]) {
  test(`a copy notices an unrecorded log file of its cluster after its ${hasFailed ? "failed write" : "listing"}`, async () => {
    const cluster = await backedUp();
    const copy = cluster.copy(new MemoryStore(cluster.store.files)).start();
    await copy.poll(0);
    copy.store.before = (call) => {
      if (call === "write") throw new Error("store fault");
    };
    if (hasFailed) await copy.poll();
    copy.store.before = () => {};
    cluster.store.before = (call, name) => {
      if (call === "write" && name.endsWith(".json")) throw new Error("store fault");
    };
    await write(cluster, 1);
    const files = new Map(cluster.store.files);
    await copy.poll();
    assert.deepEqual([cluster.store.files, copy.state.conflict?.isBlocked], [files, true]);
  });
}
