import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmdirSync, rmSync, statfsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { shrinkingOf } from "../native/large-files.test-support.js";
import { readWhole } from "./backup-store.js";
import { FolderStore } from "./folder-store.js";

/** Some other file systems have no disk, or a cache of their own. */
const ext4 = 0xef53;

function folderOf(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), "etcd-ts-backup-"));
  t.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

async function* piecesOf(...texts: readonly string[]): AsyncGenerator<Uint8Array, void> {
  for (const text of texts) yield Buffer.from(text);
}

test("a file is there as a whole or not at all, and its folder goes with the last one", async (t) => {
  const folder = folderOf(t);
  const store = new FolderStore(join(folder, "made"), "writer");
  assert.deepEqual(await store.list(), []);
  await store.write("series/a", piecesOf("whole", " file"));
  assert.equal(readFileSync(join(folder, "made", "series", "a"), "utf8"), "whole file");
  const failing = async function* (): AsyncGenerator<Uint8Array, void> {
    yield* piecesOf("half");
    throw new Error("no more");
  };
  await assert.rejects(store.write("series/b", failing()), /no more/);
  assert.deepEqual(await store.list(), ["series/a"]);
  await store.remove("series/a");
  await store.remove("series/a");
  assert.deepEqual(await store.list(), []);
});

test("a folder that is closed to the server holds no backups", async (t) => {
  const folder = folderOf(t);
  const store = new FolderStore(folder, "writer");
  await store.write("series/a", piecesOf("a"));
  mkdirSync(join(folder, "lost+found"), { mode: 0 });
  const module = new URL("folder-store.js", import.meta.url).href;
  const program = `
    const { FolderStore } = await import(${JSON.stringify(module)});
    // Root may open any folder.
    if (process.getuid() === 0) process.seteuid(65534);
    console.log((await new FolderStore(${JSON.stringify(folder)}, "writer").list()).toSorted().join());`;
  // Another user must get there.
  chmodSync(folder, 0o755);
  chmodSync(join(folder, "series"), 0o755);
  const { stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", program], { encoding: "utf8" });
  // On some versions of Node only root may remove a closed folder with others.
  rmdirSync(join(folder, "lost+found"));
  assert.equal(stdout, "series/a\n", stderr);
});

test("what a killed process leaves is no file of a series, and is written over", async (t) => {
  const folder = folderOf(t);
  const module = new URL("folder-store.js", import.meta.url).href;
  const program = `
    const { FolderStore } = await import(${JSON.stringify(module)});
    const pieces = async function* () { yield Buffer.alloc(9 << 20); process.kill(process.pid, "SIGKILL"); yield Buffer.alloc(1); };
    await new FolderStore(${JSON.stringify(folder)}, "writer").write("series/a.db", pieces());`;
  const { signal } = spawnSync(process.execPath, ["--input-type=module", "-e", program]);
  assert.equal(signal, "SIGKILL");
  assert.deepEqual(readdirSync(folder).toSorted(), ["series", "writer.db.partial"]);
  assert.deepEqual(readdirSync(join(folder, "series")), []);
  await new FolderStore(folder, "writer").write("series/b.db", piecesOf("b"));
  assert.deepEqual(readdirSync(folder), ["series"]);
});

test("a large file is read back from the disk, and goes piece by piece", async (t) => {
  const folder = folderOf(t);
  const store = new FolderStore(folder, "writer");
  const megabytes = Array.from({ length: 40 }, (_, i) => `${i % 10}`.repeat(1 << 20));
  await store.write("series/a", piecesOf(...megabytes));
  const fromDisk = (): number => Number(/^read_bytes: (\d+)/m.exec(readFileSync("/proc/self/io", "latin1"))![1]);
  const before = fromDisk();
  assert.ok(Buffer.from(megabytes.join("")).equals(await readWhole(store, "series/a")));
  if (statfsSync(folder).type === ext4) assert.ok(fromDisk() - before > 30 << 20, `${fromDisk() - before} bytes`);
  const shrunk = shrinkingOf(join(folder, "series", "a"));
  await store.remove("series/a");
  await shrunk();
});
