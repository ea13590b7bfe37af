/** Tests of log rotation and of the cleanup of rotated files. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { gunzipSync } from "node:zlib";
import { createTemporaryDir } from "./temporary-dir.test-support.js";
import { RotatingFile, type Rotation } from "./rotating-file.js";

const dirs: string[] = [];
after(() => {
  for (const dir of dirs) rmSync(dir, { recursive: true });
});

const newDir = (): string => {
  const dir = createTemporaryDir();
  dirs.push(dir);
  return dir;
};

const defaults: Rotation = { bytesMax: 10, daysMax: 0, backupsMax: 0, isLocalTime: false, isCompressed: false };
const write = (file: number, bytes: Uint8Array): number => writeSync(file, bytes);
const line = (text: string): Buffer => Buffer.from(`${text}\n`);
const namePattern = /^etcd-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log$/;

test("rotates before a line that would exceed the limit; an oversized line gets its own file", () => {
  const dir = join(newDir(), "made", "too");
  const file = new RotatingFile(join(dir, "etcd.log"), defaults, write);
  for (const text of ["aaaa", "bbbb", "cccc", "longer than a file", "d"]) file.write(line(text), 0);
  const names = readdirSync(dir).toSorted();
  assert.equal(names.pop(), "etcd.log");
  for (const name of names) assert.match(name, namePattern);
  const texts = [...names, "etcd.log"].map((name) => readFileSync(join(dir, name), "utf8"));
  assert.deepEqual(texts, ["aaaa\nbbbb\n", "cccc\n", "longer than a file\n", "d\n"]);
});

test("appends to an existing file and keeps its mode; recreates a file that was removed", () => {
  const dir = newDir();
  const path = join(dir, "etcd.log");
  writeFileSync(path, "old\n", { mode: 0o640 });
  const file = new RotatingFile(path, defaults, write);
  file.write(line("new"), 0);
  assert.equal(readFileSync(path, "utf8"), "old\nnew\n");
  rmSync(path);
  file.write(line("after"), 0);
  assert.deepEqual(readdirSync(dir), ["etcd.log"]);
  assert.equal(readFileSync(path, "utf8"), "after\n");
  assert.equal(statSync(path).mode & 0o777, 0o640);
});

test("a line that needs two writes stays in one file", () => {
  const dir = newDir();
  let capacity = 3;
  const file = new RotatingFile(join(dir, "etcd.log"), defaults, (fd, bytes) => write(fd, bytes.subarray(0, capacity)));
  assert.equal(file.write(line("12345678"), 0), 3);
  capacity = 100;
  assert.equal(file.write(line("12345678").subarray(3), 0), 6);
  assert.equal(readFileSync(join(dir, "etcd.log"), "utf8"), "12345678\n");
});

test("limits the number and age of rotated files, compresses them, and ignores unrelated files", async () => {
  const dir = newDir();
  const unrelated = ["etcd-2001-01-01.log", "other-2001-01-01T00-00-00.000.log"];
  for (const name of [...unrelated, "etcd-2001-01-01T00-00-00.000.log"]) {
    writeFileSync(join(dir, name), "x");
    utimesSync(join(dir, name), 0, 0);
  }
  const rotation = { ...defaults, backupsMax: 2, daysMax: 1, isCompressed: true };
  const file = new RotatingFile(join(dir, "etcd.log"), rotation, write);
  for (let i = 0; i < 5; i++) file.write(line(`line ${i}...`), 0);
  await file.cleanupDone;
  const names = readdirSync(dir).filter((name) => !unrelated.includes(name) && name !== "etcd.log");
  const texts = names.toSorted().map((name) => gunzipSync(readFileSync(join(dir, name))).toString());
  assert.deepEqual(texts, ["line 2...\n", "line 3...\n"]);
  assert.equal(readdirSync(dir).length, unrelated.length + 3);
});
