/** Log files and what becomes of former ones. */
import assert from "node:assert/strict";
import {
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { gunzipSync } from "node:zlib";
import { RotatingFile, type Rotation } from "./rotating-file.js";

const folders: string[] = [];
after(() => {
  for (const folder of folders) rmSync(folder, { recursive: true });
});

const newFolder = (): string => {
  const folder = mkdtempSync(join(tmpdir(), "etcd-ts-rotation-"));
  folders.push(folder);
  return folder;
};

const usual: Rotation = { bytesMax: 10, daysMax: 0, backupsMax: 0, isLocalTime: false, isCompressed: false };
const write = (file: number, bytes: Uint8Array): number => writeSync(file, bytes);
const line = (text: string): Buffer => Buffer.from(`${text}\n`);
const nameForm = /^etcd-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log$/;

test("rotates before a line that would exceed the limit; an oversized line gets its own file", () => {
  const folder = join(newFolder(), "made", "too");
  const file = new RotatingFile(join(folder, "etcd.log"), usual, write);
  for (const text of ["aaaa", "bbbb", "cccc", "longer than a file", "d"]) file.write(line(text), 0);
  const names = readdirSync(folder).toSorted();
  assert.equal(names.pop(), "etcd.log");
  for (const name of names) assert.match(name, nameForm);
  const texts = [...names, "etcd.log"].map((name) => readFileSync(join(folder, name), "utf8"));
  assert.deepEqual(texts, ["aaaa\nbbbb\n", "cccc\n", "longer than a file\n", "d\n"]);
});

test("appends to an existing file and keeps its mode; recreates a file that was removed", () => {
  const folder = newFolder();
  const path = join(folder, "etcd.log");
  writeFileSync(path, "old\n", { mode: 0o640 });
  const file = new RotatingFile(path, usual, write);
  file.write(line("new"), 0);
  assert.equal(readFileSync(path, "utf8"), "old\nnew\n");
  rmSync(path);
  file.write(line("after"), 0);
  assert.deepEqual(readdirSync(folder), ["etcd.log"]);
  assert.equal(readFileSync(path, "utf8"), "after\n");
  assert.equal(statSync(path).mode & 0o777, 0o640);
});

test("a line that needs two writes stays in one file", () => {
  const folder = newFolder();
  let room = 3;
  const file = new RotatingFile(join(folder, "etcd.log"), usual, (fd, bytes) => write(fd, bytes.subarray(0, room)));
  assert.equal(file.write(line("12345678"), 0), 3);
  room = 100;
  assert.equal(file.write(line("12345678").subarray(3), 0), 6);
  assert.equal(readFileSync(join(folder, "etcd.log"), "utf8"), "12345678\n");
});

test("limits the number and age of rotated files, compresses them, and ignores unrelated files", async () => {
  const folder = newFolder();
  const foreign = ["etcd-2001-01-01.log", "other-2001-01-01T00-00-00.000.log"];
  for (const name of [...foreign, "etcd-2001-01-01T00-00-00.000.log"]) {
    writeFileSync(join(folder, name), "x");
    utimesSync(join(folder, name), 0, 0);
  }
  const rotation = { ...usual, backupsMax: 2, daysMax: 1, isCompressed: true };
  const file = new RotatingFile(join(folder, "etcd.log"), rotation, write);
  for (let i = 0; i < 5; i++) file.write(line(`line ${i}...`), 0);
  await file.tidied;
  const names = readdirSync(folder).filter((name) => !foreign.includes(name) && name !== "etcd.log");
  const texts = names.toSorted().map((name) => gunzipSync(readFileSync(join(folder, name))).toString());
  assert.deepEqual(texts, ["line 2...\n", "line 3...\n"]);
  assert.equal(readdirSync(folder).length, foreign.length + 3);
});
