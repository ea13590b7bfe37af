import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { open, type FileHandle } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { writePieces } from "./index.js";

const folder = mkdtempSync(join(tmpdir(), "write-chunks-"));
after(() => rmSync(folder, { recursive: true }));

const pieces = Array.from({ length: 300 }, (_, i) => Buffer.alloc(i * 41, i));

test("writes chunks of any length in order", async () => {
  const path = join(folder, "whole");
  const file = await open(path, "wx");
  const told: number[] = [];
  const length = await writePieces(file, [null, ...pieces, null], (bytes) => told.push(bytes));
  await file.close();
  const all = Buffer.concat(pieces);
  assert.ok(readFileSync(path).equals(all));
  assert.deepEqual([length, told.at(-1)], [all.length, all.length]);
});

test("completes short writes, and passes errors to the caller", async () => {
  const path = join(folder, "parts");
  const file = await open(path, "wx");
  /** Takes half of the first bytes that there are. */
  const slow = {
    writev: ([first]: readonly Uint8Array[]) => file.writev([first!.subarray(0, Math.ceil(first!.length / 2))]),
    datasync: () => file.datasync(),
  } as unknown as FileHandle;
  await writePieces(slow, pieces.slice(0, 20));
  await file.close();
  assert.ok(readFileSync(path).equals(Buffer.concat(pieces.slice(0, 20))));
  await assert.rejects(writePieces(file, pieces), { code: "EBADF" });
});
