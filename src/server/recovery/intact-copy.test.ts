import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { encodeKeyValue } from "../../proto/index.js";
import { prepareCompressed } from "../../storage/backend/compression.test-support.js";
import { Bucket, LmdbBackend, lmdbBackendDefaults } from "../../storage/backend/index.js";
import { copyIntact } from "./intact-copy.js";

/** The key and version of revisions 2 to 7. Version 0 is a delete. */
const history = [
  ["a", 1],
  ["b", 1],
  ["a", 2],
  ["c", 1],
  ["c", 0],
  ["a", 3],
] as const;

const open = (dbPath: string, compresses = false): LmdbBackend =>
  LmdbBackend.open({ ...lmdbBackendDefaults, dbPath, compresses, onFatal: (error) => assert.fail(error) });

/** Returns the losses and the copied revisions after `corrupt` has changed the file. */
async function salvage(
  t: TestContext,
  corrupt: (file: Buffer) => unknown,
  compresses = false,
): Promise<[string[], number[]]> {
  const dbPath = join(temporaryDirOf(t), "db");
  if (compresses) await prepareCompressed(dbPath);
  const backend = open(dbPath, compresses);
  for (const [i, [key, version]] of history.entries()) {
    const value = Buffer.from(`value ${i + 2}`.padEnd(600));
    const record = encodeKeyValue({ key: Buffer.from(key), ...(version > 0 && { createRevision: 2, version, value }) });
    const at = backend.beginRecord(i + 2, 0, version === 0, record.length);
    backend.recordBlock.set(record, at);
    backend.endRecord(at + record.length);
  }
  backend.put(Bucket.Auth, Buffer.from("authEnabled"), Uint8Array.of(1));
  backend.put(Bucket.AuthUsers, Buffer.from("alice"), Buffer.from("password"));
  backend.endEntry(1, 1);
  await backend.close();
  const file = readFileSync(dbPath);
  corrupt(file);
  writeFileSync(dbPath, file);
  const losses = await copyIntact(dbPath, { dbPath: `${dbPath}.copy`, quotaBytes: 0 });
  assert.ok(readFileSync(dbPath).equals(file));
  const [copy, mains] = [open(`${dbPath}.copy`), [] as number[]];
  copy.scanRecords({ main: 0, sub: 0 }, { records: 100, bytes: Infinity }, { visit: (main) => void mains.push(main) });
  await copy.close();
  return [losses.map(({ key = "?", effect }) => `${key}: ${effect}`), mains];
}

const flip = (text: string) => (file: Buffer) => (file[file.indexOf(text)]! ^= 1);
const leafOf = (file: Buffer): Buffer => file.subarray(file.indexOf("value 2") & -file.readUInt32LE(48));

test("copies the newest intact record of each key, and names the effect of each loss", async (t) => {
  for (const [text, loss, mains] of [
    ["value 4", "a: none: the key was overwritten at revision 7", [3, 7]],
    ["value 5", "c: none: the key was deleted at revision 6", [3, 7]],
    ["value 3", "b: the key is missing", [7]],
    ["value 7", "a: the key returns to its value of revision 4", [3, 4, 6, 7]],
    ["password", "alice: the entry is missing", [3, 7]],
  ] as const)
    assert.deepEqual(await salvage(t, flip(text)), [[loss], mains]);
});

test("copies compressed records", async (t) => {
  assert.deepEqual(await salvage(t, flip("password"), true), [["alice: the entry is missing"], [3, 7]]);
});

test("loses nothing to a corrupt page header", async (t) => {
  assert.deepEqual(await salvage(t, (file) => leafOf(file).fill(0xff, 0, 20)), [[], [3, 7]]);
});

test("counts the records that it cannot find", async (t) => {
  const [losses] = await salvage(t, (file) => leafOf(file).fill(0, 0, 4096));
  assert.match(losses.at(-1)!, /unknown: 0 of 6 entries were found/);
});

test("never turns authentication off", async (t) => {
  await assert.rejects(salvage(t, flip("authEnabled")), /the bucket "auth" is corrupt/);
});
