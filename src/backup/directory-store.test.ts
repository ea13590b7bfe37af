import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  statfsSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirOf } from "../platform/base/temporary-dir.test-support.js";
import { watchTruncation } from "../platform/native/large-files.test-support.js";
import { readWhole } from "./backup-store.js";
import { DirectoryStore } from "./directory-store.js";

/**
 * Magic number of ext4. Disk reads are only asserted there, because other file systems may have no disk or their own
 * cache.
 */
const ext4 = 0xef53;

async function* chunksOf(...texts: readonly string[]): AsyncGenerator<Uint8Array, void> {
  for (const text of texts) yield Buffer.from(text);
}

test("writes a file atomically, and deletes a directory with its last file", async (t) => {
  const directory = temporaryDirOf(t);
  const store = new DirectoryStore(join(directory, "made"), "writer");
  assert.deepEqual(await store.list(), []);
  await store.write("series/a", chunksOf("whole", " file"));
  assert.equal(readFileSync(join(directory, "made", "series", "a"), "utf8"), "whole file");
  const failing = async function* (): AsyncGenerator<Uint8Array, void> {
    yield* chunksOf("half");
    throw new Error("no more");
  };
  await assert.rejects(store.write("series/b", failing()), /no more/);
  assert.deepEqual(await store.list(), ["series/a"]);
  await store.remove("series/a");
  await store.remove("series/a");
  assert.deepEqual(await store.list(), []);
});

test("does not write under the mount point of a file system that is not mounted", async (t) => {
  const directory = temporaryDirOf(t);
  const tables = { configured: join(directory, "fstab"), mounted: join(directory, "mounts") };
  const [point, link] = [join(directory, "my volume"), join(directory, "link")];
  mkdirSync(point);
  symlinkSync(point, link);
  const line = `nas:/backup ${directory}/my\\040volume nfs defaults 0 0\n`;
  writeFileSync(tables.configured, `/dev/a / ext4 defaults 0 1\n#old ${directory} nfs defaults 0 0\n${line}`);
  writeFileSync(tables.mounted, "");
  const stores = [point, join(point, "a"), join(link, "b")].map((path) => new DirectoryStore(path, "writer", tables));
  for (const store of stores) {
    await assert.rejects(store.list(), /my volume is listed in .*fstab, but is not mounted/);
    await assert.rejects(store.write("series/a", chunksOf("a")), /is not mounted/);
  }
  assert.deepEqual(readdirSync(point), []);
  await new DirectoryStore(`${point}2`, "writer", tables).write("series/a", chunksOf("a"));
  writeFileSync(tables.mounted, line);
  for (const store of stores) await store.write("series/a", chunksOf("a"));
});

test("members with the same ID do not mix up concurrent writes to different histories", async (t) => {
  const directory = temporaryDirOf(t);
  const [a, b] = ["20260101T000000.000Z-a/1.log", "20260101T000000.000Z-b/1.log"] as const;
  const store = new DirectoryStore(directory, "writer");
  const interrupted = async function* (): AsyncGenerator<Uint8Array, void> {
    yield* chunksOf("first ");
    await new DirectoryStore(directory, "writer").write(b, chunksOf("other history"));
    yield* chunksOf("history");
  };
  await store.write(a, interrupted());
  const contents = [a, b].map((name) => readFileSync(join(directory, name), "utf8"));
  assert.deepEqual(contents, ["first history", "other history"]);
});

test("ignores an unreadable directory that is not a history", async (t) => {
  const directory = temporaryDirOf(t);
  const store = new DirectoryStore(directory, "writer");
  await store.write("series/a", chunksOf("a"));
  mkdirSync(join(directory, "lost+found"), { mode: 0 });
  const module = new URL("directory-store.js", import.meta.url).href;
  const program = `
    const { DirectoryStore } = await import(${JSON.stringify(module)});
    // Root may open any directory.
    if (process.getuid() === 0) process.seteuid(65534);
    console.log((await new DirectoryStore(${JSON.stringify(directory)}, "writer").list()).toSorted().join());`;
  // The unprivileged user must be able to reach these directories.
  chmodSync(directory, 0o755);
  chmodSync(join(directory, "series"), 0o755);
  const { stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", program], { encoding: "utf8" });
  // In some versions of Node, a recursive removal fails on an unreadable directory unless it runs as root.
  rmdirSync(join(directory, "lost+found"));
  assert.equal(stdout, "series/a\n", stderr);
});

test("overwrites the partial file that a killed process left", async (t) => {
  const directory = temporaryDirOf(t);
  const module = new URL("directory-store.js", import.meta.url).href;
  const program = `
    const { DirectoryStore } = await import(${JSON.stringify(module)});
    const pieces = async function* () { yield Buffer.alloc(9 << 20); process.kill(process.pid, "SIGKILL"); yield Buffer.alloc(1); };
    await new DirectoryStore(${JSON.stringify(directory)}, "writer").write("series/a.db", pieces());`;
  const { signal } = spawnSync(process.execPath, ["--input-type=module", "-e", program]);
  assert.equal(signal, "SIGKILL");
  assert.deepEqual(readdirSync(directory).toSorted(), ["series", "writer.db.partial"]);
  assert.deepEqual(readdirSync(join(directory, "series")), []);
  await new DirectoryStore(directory, "writer").write("series/b.db", chunksOf("b"));
  assert.deepEqual(readdirSync(directory), ["series"]);
});

test("reads a large file back from the disk, and deletes it incrementally", async (t) => {
  const directory = temporaryDirOf(t);
  const store = new DirectoryStore(directory, "writer");
  const megabytes = Array.from({ length: 40 }, (_, i) => `${i % 10}`.repeat(1 << 20));
  await store.write("series/a", chunksOf(...megabytes));
  const fromDisk = (): number => Number(/^read_bytes: (\d+)/m.exec(readFileSync("/proc/self/io", "latin1"))![1]);
  const before = fromDisk();
  assert.ok(Buffer.from(megabytes.join("")).equals(await readWhole(store, "series/a")));
  if (statfsSync(directory).type === ext4) assert.ok(fromDisk() - before > 30 << 20, `${fromDisk() - before} bytes`);
  const shrunk = watchTruncation(join(directory, "series", "a"));
  await store.remove("series/a");
  await shrunk();
});
