import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { closeSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test, type TestContext } from "node:test";
import { createTemporaryDir } from "../platform/base/temporary-dir.test-support.js";
import { readWhole } from "./backup-store.js";
import { blockReader, childrenOf, exitOf, makeFifo } from "./hang.test-support.js";
import { IsolatedStore } from "./isolated-store.js";

function setUp(t: TestContext, subdirectory = ""): { directory: string; store: IsolatedStore } {
  const directory = createTemporaryDir();
  const store = new IsolatedStore(join(directory, subdirectory), { environment: {}, writer: "writer" });
  t.after(async () => {
    await store.close();
    rmSync(directory, { recursive: true });
  });
  return { directory, store };
}

/** Runs the store's first request, and returns the ID of the process that it started. */
async function startProcess(store: IsolatedStore): Promise<number> {
  const before = childrenOf(process.pid);
  await store.list();
  return childrenOf(process.pid).find((pid) => !before.includes(pid))!;
}

test("writes, reads, lists and removes files through the store process", async (t) => {
  const { store } = setUp(t);
  const chunks = [randomBytes(3_000_000), Buffer.alloc(0), randomBytes(7)];
  await Promise.all([
    store.write("series/a.db", Readable.from(chunks)),
    store.write("series/b.log", Readable.from([])),
  ]);
  assert.deepEqual((await store.list()).toSorted(), ["series/a.db", "series/b.log"]);
  assert.ok(Buffer.concat(chunks).equals(await readWhole(store, "series/a.db")));
  assert.equal((await readWhole(store, "series/b.log")).length, 0);
  await store.remove("series/a.db");
  await assert.rejects(readWhole(store, "series/a.db"), { name: "BackupError", code: "ENOENT" });
});

test("discards a file whose source fails", async (t) => {
  const { directory, store } = setUp(t);
  const failing = async function* (): AsyncGenerator<Uint8Array, void> {
    yield randomBytes(1000);
    throw new Error("lost leadership");
  };
  await assert.rejects(store.write("series/a.db", failing()), /lost leadership/);
  assert.deepEqual(await store.list(), []);
  assert.ok(!readdirSync(directory).includes("writer.db.partial"));
});

test("releases the source of a file when the destination is unusable", async (t) => {
  const { directory, store } = setUp(t, "file");
  writeFileSync(join(directory, "file"), "");
  let isReleased = false;
  const source = async function* (): AsyncGenerator<Uint8Array, void> {
    try {
      for (let i = 0; i < 100; i++) yield randomBytes(1000);
    } finally {
      isReleased = true;
    }
  };
  await assert.rejects(store.write("series/a.db", source()), { code: "ENOTDIR" });
  assert.ok(isReleased);
});

test("hung calls leave this process's thread pool free, time out, and do not prevent recovery", async (t) => {
  const { directory, store } = setUp(t);
  const pid = await startProcess(store);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const hung: Promise<void>[] = [];
  // Block as many calls as libuv's pool has threads.
  for (const name of ["a", "b", "c", "d"]) {
    makeFifo(join(directory, name));
    hung.push(assert.rejects(readWhole(store, name), /did not respond within 60 s/));
    const fd = await blockReader(join(directory, name));
    t.after(() => closeSync(fd));
  }
  assert.ok((await stat(directory)).isDirectory());
  t.mock.timers.tick(60_000);
  await Promise.all(hung);
  await exitOf(pid);
  // Requests fail until the store has received the exit event.
  while (
    await store.list().then(
      () => false,
      () => true,
    )
  )
    await stat(directory);
  await store.write("series/a.db", Readable.from([Buffer.from("a")]));
  assert.deepEqual(await store.list(), ["series/a.db"]);
});

test("survives SIGTERM to the whole service, and replaces a process that was killed", async (t) => {
  const { directory, store } = setUp(t);
  const pid = await startProcess(store);
  process.kill(pid, "SIGTERM");
  assert.deepEqual(await store.list(), []);
  makeFifo(join(directory, "a"));
  const failed = assert.rejects(readWhole(store, "a"), /the backup store process exited with SIGKILL/);
  process.kill(pid, "SIGKILL");
  await failed;
  assert.notEqual(await startProcess(store), pid);
});
