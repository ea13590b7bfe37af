import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { after, test } from "node:test";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { temporaryDirOf } from "../platform/base/temporary-dir.test-support.js";
import { plaintextOf } from "./age-stream.js";
import { readWhole, type BackupStore } from "./backup-store.js";
import { openBackupStore } from "./open-store.js";
import { readKeyFile, type BackupKey } from "./key-file.js";
import { BackupKeyError } from "./store-errors.js";

const directory = temporaryDirOf({ after });

async function newKey(): Promise<BackupKey> {
  const identity = await generateIdentity();
  return { identity, recipient: await identityToRecipient(identity) };
}

const [first, second] = [await newKey(), await newKey()];
const open = (...keys: readonly BackupKey[]): BackupStore => openBackupStore(directory, { environment: {}, keys });
const write = (store: BackupStore, name: string, bytes: Buffer): Promise<void> =>
  store.write(name, Readable.from([bytes]));
const isKeyError =
  (pattern: RegExp) =>
  (error: Error): boolean =>
    error instanceof BackupKeyError && pattern.test(error.message);

function readKeys(content: string | Buffer): Promise<BackupKey[]> {
  writeFileSync(join(directory, "key"), content);
  return readKeyFile(join(directory, "key"));
}

test("encrypts files of any size, including multiples of age's chunk size", async () => {
  for (const length of [0, 1, 65_536, 65_537, 131_072, 1_000_000]) {
    const bytes = Buffer.alloc(length, "secret");
    await write(open(first), "a/file", bytes);
    const stored = readFileSync(join(directory, "a/file"), "latin1");
    assert.ok(stored.startsWith("age-encryption.org/v1\n") && !stored.includes("secret"));
    assert.ok(bytes.equals(await readWhole(open(first), "a/file")), `${length} bytes`);
  }
});

test("decrypts a file that arrives one byte at a time", async () => {
  await write(open(first), "a/file", Buffer.from("secret"));
  const bytes = [...readFileSync(join(directory, "a/file"))].map((byte) => Buffer.of(byte));
  const chunks = await Readable.from(plaintextOf(Readable.from(bytes), { name: "file", keys: [first] })).toArray();
  assert.equal(Buffer.concat(chunks as Uint8Array[]).toString(), "secret");
});

test("reads files that were written before encryption was enabled", async () => {
  for (const text of ["", "age", "a file that is longer than age's signature"]) {
    await write(open(), "a/plain", Buffer.from(text));
    assert.equal((await readWhole(open(first), "a/plain")).toString(), text);
  }
});

test("reports a wrong or missing key as a key error, and a missing file as ENOENT", async () => {
  await write(open(first), "a/file", Buffer.from("secret"));
  await assert.rejects(readWhole(open(second), "a/file"), isKeyError(/a\/file is encrypted with a key that is not in/));
  await assert.rejects(readWhole(open(), "a/file"), isKeyError(/a\/file is encrypted: pass its key/));
  await assert.rejects(readWhole(open(first), "a/absent"), { code: "ENOENT" });
});

test("during a rotation, either key decrypts new files and both together decrypt all", async () => {
  await write(open(first), "a/old", Buffer.from("old"));
  await write(open(first, second), "a/new", Buffer.from("new"));
  for (const key of [first, second]) assert.equal((await readWhole(open(key), "a/new")).toString(), "new");
  assert.equal((await readWhole(open(second, first), "a/old")).toString(), "old");
});

test("rejects a file that is truncated, extended, reordered or modified", async () => {
  const chunkBytes = 65_536 + 16;
  await write(open(first), "a/file", randomBytes(3 * 65_536));
  const intact = readFileSync(join(directory, "a/file"));
  const payload = intact.length - 3 * chunkBytes;
  const chunk = (i: number): Buffer => intact.subarray(payload + i * chunkBytes, payload + (i + 1) * chunkBytes);
  const flipped = (at: number): Buffer => Buffer.from(intact).fill(intact[at]! ^ 1, at, at + 1);
  const corrupted = [
    ...[22, 60, payload - 8, payload, payload + chunkBytes, intact.length - 1].map((end) => intact.subarray(0, end)),
    ...[payload - 30, payload - 1, payload, intact.length - 1].map(flipped),
    Buffer.concat([intact, Buffer.of(0)]),
    Buffer.concat([intact.subarray(0, payload), chunk(1), chunk(0), chunk(2)]),
  ];
  for (const [i, bytes] of corrupted.entries()) {
    writeFileSync(join(directory, "a/file"), bytes);
    await assert.rejects(readWhole(open(first), "a/file"), /a\/file is corrupt: decryption failed/, `case ${i}`);
  }
});

test("a failure of the source is reported as such, and stores nothing", async () => {
  const failing = async function* (head: Uint8Array): AsyncGenerator<Uint8Array, void> {
    yield head;
    throw new Error("connection lost");
  };
  await assert.rejects(open(first).write("a/half", failing(randomBytes(200_000))), { message: "connection lost" });
  assert.ok(!(await open().list()).includes("a/half"));
  await write(open(first), "a/file", randomBytes(200_000));
  const source = failing(readFileSync(join(directory, "a/file")).subarray(0, 100_000));
  await assert.rejects(Readable.from(plaintextOf(source, { name: "file", keys: [first] })).toArray(), {
    message: "connection lost",
  });
});

test("reads key files as editors and Windows save them", async () => {
  const text = `# created: 2026-01-01T00:00:00Z\n# public key: ${first.recipient}\n${first.identity}\n\n${second.identity}\n`;
  const utf16 = Buffer.from(`\ufeff${text}`, "utf16le");
  const variants = [text, text.trim(), `\ufeff${text}`, utf16, Buffer.from(utf16).swap16()];
  for (const ending of ["\r\n", "\r", " \t\n  "]) variants.push(text.replaceAll("\n", ending));
  for (const variant of variants) assert.deepEqual(await readKeys(variant), [first, second]);
});

test("explains what is wrong with a key file without quoting its content", async () => {
  const cases: readonly (readonly [string | Buffer, RegExp])[] = [
    ["", /contains no key; create one with age-keygen$/],
    ["# only a comment\n", /contains no key/],
    [first.recipient, /line 1 is a public key/],
    [`${first.identity}\n${second.identity.slice(0, -1)}`, /line 2 is a truncated or mistyped key$/],
    ["correct horse battery staple", /line 1 is not an age secret key/],
    [Buffer.alloc(32, 0x9c), /line 1 is not an age secret key/],
    [`${first.identity}\n`.repeat(17), /more than 16 keys/],
  ];
  for (const [content, pattern] of cases) await assert.rejects(readKeys(content), isKeyError(pattern));
  await assert.rejects(readKeyFile(join(directory, "absent")), isKeyError(/cannot read .*absent: ENOENT/));
});
