import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { open, type FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { after, test } from "node:test";
import { temporaryDirOf } from "./temporary-dir.test-support.js";
import { writeChunks } from "./index.js";

const dir = temporaryDirOf({ after });

const chunks = Array.from({ length: 300 }, (_, i) => Buffer.alloc(i * 41, i));

test("writes chunks of any length in order", async () => {
  const path = join(dir, "whole");
  const file = await open(path, "wx");
  const progress: number[] = [];
  const length = await writeChunks(file, [null, ...chunks, null], (bytes) => progress.push(bytes));
  await file.close();
  const all = Buffer.concat(chunks);
  assert.ok(readFileSync(path).equals(all));
  assert.deepEqual([length, progress.at(-1)], [all.length, all.length]);
});

test("completes short writes, and passes errors to the caller", async () => {
  const path = join(dir, "parts");
  const file = await open(path, "wx");
  /** Writes only half of the first buffer per call. */
  const slow = {
    writev: ([first]: readonly Uint8Array[]) => file.writev([first!.subarray(0, Math.ceil(first!.length / 2))]),
    datasync: () => file.datasync(),
  } as unknown as FileHandle;
  await writeChunks(slow, chunks.slice(0, 20));
  await file.close();
  assert.ok(readFileSync(path).equals(Buffer.concat(chunks.slice(0, 20))));
  await assert.rejects(writeChunks(file, chunks), { code: "EBADF" });
});
