import assert from "node:assert/strict";
import { chmodSync, existsSync, mkdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import { fileFormatOf } from "../../storage/snap/index.js";
import { convertInPlace } from "../offline/conversion.js";
import { DataDirError, LogLossError } from "./data-access.js";
import {
  beginBootstrap,
  beginRepair,
  checkPairId,
  endBootstrap,
  endRepair,
  holdDataDir,
  markLost,
  needsBootstrap,
  noteWalDir,
  recoverDataDir,
  checkNotMarkedLost,
  setAside,
  writePairId,
  type HeldDataDir,
} from "./data-dir.js";
import { memberPaths } from "./member-paths.js";

let root = "";
beforeEach(() => {
  root = createTemporaryDir();
});
afterEach(() => rmSync(root, { recursive: true }));

const dataDir = (): string => join(root, "default.etcd");

/** Prepares the data directory as startup does, except for adoption. */
async function hold(walDir = "", directory = dataDir()): Promise<HeldDataDir & { readonly fresh: boolean }> {
  const held = holdDataDir({ dataDir: directory, walDir }, silentLogger);
  try {
    await recoverDataDir(held, silentLogger);
    return { ...held, fresh: needsBootstrap(held.paths) };
  } catch (error) {
    held.release();
    throw error;
  }
}

/** Writes a segment file, so that `Wal.exists` finds a WAL. */
function writeWal(dir = memberPaths(dataDir(), "").walDir): void {
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, "0000000000000001-00000001.seg"), "log");
}
function writeDb(): void {
  const { snapDir, dbPath } = memberPaths(dataDir(), "");
  mkdirSync(snapDir, { recursive: true });
  writeFileSync(dbPath, "db");
}

test("creates a new directory with mode 0700 and reports it as fresh", async () => {
  const held = await hold();
  assert.ok(held.fresh);
  assert.equal(statSync(dataDir()).mode & 0o777, 0o700);
  assert.equal(statSync(held.paths.memberDir).mode & 0o777, 0o700);
  held.release();
});

test("a directory with both WAL and database is not fresh; one with only either is rejected and left unchanged", async () => {
  writeWal();
  await assert.rejects(
    hold(),
    (error) => error instanceof DataDirError && /incomplete.*db is missing/s.test(error.message),
  );
  assert.ok(existsSync(join(memberPaths(dataDir(), "").walDir, "0000000000000001-00000001.seg")));
  writeDb();
  const held = await hold();
  assert.ok(!held.fresh);
  held.release();
  rmSync(memberPaths(dataDir(), "").walDir, { recursive: true });
  await assert.rejects(hold(), /incomplete.*the WAL in .*wal is missing/s);
});

test("rejects a second process, even if it shares only the WAL directory", async () => {
  const walDir = join(root, "wal");
  const held = await hold(walDir);
  await assert.rejects(hold(walDir), /in use by another process/);
  await assert.rejects(hold(walDir, join(root, "other")), /in use by another process/);
  held.release();
  (await hold(walDir, join(root, "other"))).release();
});

test("restarts an interrupted bootstrap, but never a completed one", async () => {
  const held = await hold();
  beginBootstrap(held.paths);
  writeDb();
  held.release();
  const again = await hold();
  assert.ok(again.fresh);
  assert.ok(!existsSync(again.paths.dbPath));
  beginBootstrap(again.paths);
  writeDb();
  writeWal();
  endBootstrap(again.paths);
  again.release();
  const done = await hold();
  assert.ok(!done.fresh);
  done.release();
});

test("an interrupted bootstrap does not delete the WAL in a different --wal-dir", async () => {
  const held = await hold();
  beginBootstrap(held.paths);
  held.release();
  const other = join(root, "other-wal");
  writeWal(other);
  await assert.rejects(hold(other), /the first start .* was interrupted/);
  assert.ok(existsSync(join(other, "0000000000000001-00000001.seg")));
});

test("a WAL of etcd is never bootstrapped over, even after an interrupted bootstrap", async () => {
  const first = await hold();
  beginBootstrap(first.paths);
  first.release();
  const segment = join(first.paths.walDir, "0000000000000000-0000000000000000.wal");
  mkdirSync(first.paths.walDir);
  writeFileSync(segment, "log");
  await assert.rejects(hold(), /incomplete.*db is missing/s);
  writeDb();
  await assert.rejects(hold(), /holds a WAL of etcd/);
  assert.ok(existsSync(segment) && existsSync(first.paths.dbPath));
});

test("a wrong or missing --wal-dir is rejected with the WAL's location", async () => {
  const [inside, outside] = [memberPaths(dataDir(), "").walDir, join(root, "wal")];
  writeDb();
  writeWal();
  await assert.rejects(hold(outside), { message: new RegExp(`is in ${inside}, not in ${outside}. Start without`) });
  rmSync(inside, { recursive: true });
  writeWal(outside);
  noteWalDir(memberPaths(dataDir(), outside));
  await assert.rejects(hold(), { message: new RegExp(`Start with --wal-dir ${outside},`) });
  rmSync(outside, { recursive: true });
  await assert.rejects(hold(), { message: new RegExp(`it was last in ${outside}`) });
});

test("--wal-dir may name member/wal", async () => {
  writeDb();
  writeWal();
  const held = await hold(memberPaths(dataDir(), "").walDir);
  assert.ok(!held.fresh);
  held.release();
});

test("rejects the remains of a restore that an earlier build did not finish", async () => {
  mkdirSync(join(dataDir(), ".making", "member"), { recursive: true });
  await assert.rejects(hold(), /a restore or conversion into .* was interrupted/);
});

test("reports a file in place of any directory and a directory in place of any file, and creates nothing", async () => {
  const { memberDir, walDir, dbPath, snapDir, lockFile } = memberPaths(dataDir(), "");
  const elsewhere = join(root, "wal");
  for (const dir of [dataDir(), memberDir, walDir, snapDir, elsewhere]) {
    if (dir !== dataDir() && dir !== elsewhere) mkdirSync(memberDir, { recursive: true });
    rmSync(dir, { recursive: true, force: true });
    writeFileSync(dir, "");
    await assert.rejects(hold(dir === elsewhere ? elsewhere : ""), /is not a directory/, dir);
    assert.ok(!existsSync(lockFile));
    rmSync(dir);
    rmSync(dataDir(), { recursive: true, force: true });
  }
  writeWal();
  writeDb();
  for (const file of [lockFile, `${dbPath}-lock`, `${dbPath}.pair`, join(walDir, "0000000000000009-00000000.seg")]) {
    mkdirSync(file);
    await assert.rejects(hold(), /is not a file/, file);
    rmSync(file, { recursive: true });
  }
});

test("logs etcd's permission warning, with the mode, for a directory that other users can access", () => {
  mkdirSync(dataDir());
  chmodSync(dataDir(), 0o751);
  const warnings: unknown[] = [];
  const logger = { ...silentLogger, warn: (_: string, fields?: object) => void warnings.push(fields) };
  holdDataDir({ dataDir: dataDir(), walDir: "" }, logger).release();
  assert.match(JSON.stringify(warnings), /exist, but the permission is ..drwxr-x--x../);
});

test("checkPairId accepts the WAL's own database and rejects any other", async () => {
  const held = await hold();
  const { paths } = held;
  mkdirSync(paths.snapDir, { recursive: true });
  const id = Uint8Array.from({ length: 16 }, (_, i) => 200 + i);
  assert.throws(() => checkPairId(paths, id), /db.pair is missing/);
  const text = Buffer.from(id).toString("hex");
  for (const corrupt of ["", "\0".repeat(32), text.slice(1), `b${text.slice(1)}`]) {
    writeFileSync(paths.pairFile, corrupt);
    assert.throws(() => checkPairId(paths, id), new RegExp(`db.pair is corrupt.*echo ${text}`));
  }
  writePairId(paths, id);
  checkPairId(paths, id);
  assert.throws(
    () =>
      checkPairId(
        paths,
        id.map((byte) => byte ^ 1),
      ),
    DataDirError,
  );
  held.release();
});

test("a repair replaces the corrupt database without leaving its path vacant, and continues only with the same WAL", async () => {
  writeWal();
  writeDb();
  const id = new Uint8Array(16).fill(7);
  const first = await hold();
  beginRepair(first.paths, id);
  first.release();
  assert.equal(fileFormatOf(first.paths.dbPath), "lmdb");
  const held = await hold();
  assert.ok(!held.fresh);
  checkPairId(held.paths, id);
  assert.throws(() => checkPairId(held.paths, new Uint8Array(16)), DataDirError);
  writeDb();
  endRepair(held.paths, id);
  held.release();
  checkPairId(held.paths, id);
  rmSync(held.paths.dbPath, { recursive: true });
  await assert.rejects(hold(), /incomplete.*db is missing/s);
});

test("a repair that an earlier build began by deleting the database is resumed", async () => {
  writeWal();
  writeDb();
  const first = await hold();
  beginRepair(first.paths, new Uint8Array(16));
  first.release();
  rmSync(first.paths.dbPath);
  mkdirSync(first.paths.legacyDbDir);
  writeFileSync(join(first.paths.legacyDbDir, "lock.mdb"), "");
  const held = await hold();
  assert.ok(!held.fresh && !existsSync(held.paths.legacyDbDir));
  held.release();
});

test("a WAL that has lost entries is rejected permanently; once set aside, the directory is fresh and must rejoin", async () => {
  writeWal();
  writeDb();
  const held = await hold();
  checkNotMarkedLost(held.paths);
  markLost(held.paths);
  assert.throws(() => checkNotMarkedLost(held.paths), LogLossError);
  held.release();
  setAside(held.paths);
  const renewed = await hold();
  assert.ok(renewed.fresh && existsSync(renewed.paths.rejoinMark));
  assert.ok(existsSync(join(`${renewed.paths.memberDir}.lost`, "snap", "db")));
  beginBootstrap(renewed.paths);
  endBootstrap(renewed.paths);
  assert.ok(!existsSync(renewed.paths.rejoinMark));
  renewed.release();
});

test("setAside removes the member's external WAL last, and never another member's WAL", async () => {
  const walDir = join(root, "wal");
  const segment = join(walDir, "0000000000000001-00000001.seg");
  const paths = memberPaths(dataDir(), walDir);
  writeWal(walDir);
  mkdirSync(dataDir());
  assert.throws(() => setAside(paths), /ENOENT/, "there is nothing to move");
  await assert.rejects(hold(walDir), /incomplete.*db is missing/s);
  writeDb();
  setAside(paths);
  assert.ok(!existsSync(segment));
  // Simulate a crash before the WAL was removed.
  writeWal(walDir);
  const other = join(root, "other-wal");
  writeWal(other);
  await assert.rejects(hold(other), /incomplete.*db is missing/s);
  const held = await hold(walDir);
  assert.ok(held.fresh && !existsSync(segment));
  held.release();
});

/** What a power loss can leave of a small file that was being written. */
const tornContents = ["", "\0".repeat(32)];

test("a torn bootstrap mark restarts the bootstrap, but deletes no WAL in a --wal-dir", async () => {
  const other = join(root, "other-wal");
  writeWal(other);
  for (const content of tornContents) {
    const first = await hold();
    writeFileSync(first.paths.bootstrapMark, content);
    first.release();
    await assert.rejects(hold(other), /the first start .* was interrupted/);
    assert.ok(existsSync(join(other, "0000000000000001-00000001.seg")));
    writeWal();
    for (const walDir of [join(root, "empty-wal"), ""]) {
      const again = await hold(walDir);
      assert.ok(again.fresh);
      again.release();
    }
  }
});

test("after a torn repair mark, the pair file still decides which WAL is accepted", () => {
  writeWal();
  writeDb();
  const id = new Uint8Array(16).fill(7);
  const paths = memberPaths(dataDir(), "");
  writePairId(paths, id);
  for (const content of tornContents) {
    writeFileSync(paths.repairMark, content);
    checkPairId(paths, id);
    assert.throws(() => checkPairId(paths, new Uint8Array(16)), /belong to different members/);
  }
});

test("a torn note of the WAL's directory does not hide that the WAL is missing", async () => {
  writeDb();
  for (const content of tornContents) {
    writeFileSync(memberPaths(dataDir(), "").walDirNote, content);
    await assert.rejects(hold(), /incomplete.*the WAL in \S*wal is missing/s);
  }
});

test("a corrupt switch marker is reported, and no staged file is removed", async () => {
  writeWal();
  writeDb();
  const { snapDir, switchMark } = memberPaths(dataDir(), "");
  const staging = join(snapDir, ".staging-0123abcd");
  mkdirSync(staging);
  for (const content of [...tornContents, '{"staging":".staging-0123abcd"']) {
    writeFileSync(switchMark, content);
    await assert.rejects(
      hold(),
      (error) => error instanceof DataDirError && error.message.includes(`${switchMark} is corrupt`),
    );
    assert.ok(existsSync(staging) && existsSync(switchMark));
  }
});

test("an interrupted repair or first start cannot be converted to etcd, and needs no conversion to etcd-ts", async () => {
  writeWal();
  writeDb();
  const { repairMark, bootstrapMark } = memberPaths(dataDir(), "");
  const options = { from: { dataDir: dataDir(), walDir: "" }, onProgress: () => {}, discardV2Data: false };
  for (const [mark, error] of [
    [repairMark, /is being repaired/],
    [bootstrapMark, /holds no data yet/],
  ] as const) {
    writeFileSync(mark, "");
    await assert.rejects(convertInPlace({ ...options, format: "etcd" }), error);
    assert.equal(await convertInPlace({ ...options, format: "etcd-ts" }), null);
  }
});
