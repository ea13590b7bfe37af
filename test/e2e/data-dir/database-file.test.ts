/** Tests `member/snap/db` as scripts and runbooks use it, and conversions that need no etcd. */
import assert from "node:assert/strict";
import {
  chmodSync,
  chownSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { crc32, deflateRawSync, gzipSync } from "node:zlib";
import { fileFormatOf } from "../../../src/storage/snap/index.js";
import { callAt, Cluster, SmallDisk } from "../../support/index.js";
import {
  asMember,
  etcdctl,
  etcdutl,
  laggingDatabase,
  ours,
  putKeys,
  readAndKill,
  etcdutlError,
  Site,
  succeed,
  summaryOf,
} from "./harness.js";

/** Returns a zip archive of deflated files. */
function zipOf(files: Readonly<Record<string, Buffer>>): Buffer {
  const [locals, directory]: [Buffer[], Buffer[]] = [[], []];
  const fields = (...values: readonly (readonly [bytes: number, value: number])[]): Buffer =>
    Buffer.concat(values.map(([bytes, value]) => Buffer.from(new Uint32Array([value]).buffer, 0, bytes)));
  for (const [name, content] of Object.entries(files)) {
    const packed = deflateRawSync(content);
    const sizes = fields([4, crc32(content)], [4, packed.length], [4, content.length], [2, name.length], [2, 0]);
    const common = Buffer.concat([fields([2, 20], [2, 0], [2, 8], [4, 0]), sizes]);
    const offset = Buffer.concat(locals).length;
    directory.push(
      fields([4, 0x02014b50], [2, 20]),
      common,
      fields([4, 0], [2, 0], [4, 0], [4, offset]),
      Buffer.from(name),
    );
    locals.push(fields([4, 0x04034b50]), common, Buffer.from(name), packed);
  }
  const [body, central, count] = [Buffer.concat(locals), Buffer.concat(directory), Object.keys(files).length];
  const end = fields([4, 0x06054b50], [4, 0], [2, count], [2, count], [4, central.length], [4, body.length], [2, 0]);
  return Buffer.concat([body, central, end]);
}

const json = async (...args: readonly string[]): Promise<Record<string, number>> =>
  JSON.parse((await succeed(etcdutl, ...args, "-w", "json")).stdout) as Record<string, number>;

test("status, hashkv and restore recognize databases and snapshots by content, also in gzip and zip files", async (t) => {
  const site = await Site.create(t);
  const member = await site.start(ours);
  await putKeys(member, "k", 5);
  const saved = join(site.root, "saved");
  await succeed(etcdctl, `--endpoints=127.0.0.1:${member.port}`, "snapshot", "save", saved);
  const summary = await summaryOf(member);
  const status = await json("snapshot", "status", saved);
  assert.deepEqual(await json("snapshot", "status", site.paths.dbPath), status, "status of a running member");
  await member.stopCleanly();
  rmSync(site.paths.walDir, { recursive: true });
  assert.equal(String((await json("hashkv", site.paths.dbPath))["hash"]), summary.hash, "without the WAL");
  const [database, snapshot] = [readFileSync(site.paths.dbPath), readFileSync(saved)];
  const inputs: readonly [content: Buffer, hasDigest: boolean][] = [
    [database, false],
    [gzipSync(database), false],
    [gzipSync(snapshot), true],
    [zipOf({ "backup/": Buffer.alloc(0), "cluster.rkestate": Buffer.alloc(900, "x"), "backup/s": snapshot }), true],
  ];
  const inputDir = join(site.root, "input");
  const input = join(inputDir, "nightly.txt");
  mkdirSync(inputDir);
  for (const [content, hasDigest] of inputs) {
    writeFileSync(input, content);
    site.wipe();
    assert.deepEqual(await json("snapshot", "status", input), status);
    assert.equal(String((await json("hashkv", input))["hash"]), summary.hash);
    const restore = ["snapshot", "restore", input, ...site.flags, ...asMember];
    if (!hasDigest) assert.match(await etcdutlError(...restore), /snapshot missing hash but --skip-hash-check=false/);
    await succeed(etcdutl, ...restore, ...(hasDigest ? [] : ["--skip-hash-check"]));
    assert.deepEqual(await site.read(ours), summary);
    assert.deepEqual(
      [readdirSync(inputDir), readFileSync(input)],
      [["nightly.txt"], content],
      "the input is only read",
    );
  }
});

test("status rejects a snapshot with a changed value, as restore does", async (t) => {
  const site = await Site.create(t);
  const endpoint = `--endpoints=127.0.0.1:${(await site.start(ours)).port}`;
  const saved = join(site.root, "saved");
  await succeed(etcdctl, endpoint, "put", "k", "original-value");
  await succeed(etcdctl, endpoint, "snapshot", "save", saved);
  writeFileSync(saved, readFileSync(saved, "latin1").replace("original-value", "modified-value"), "latin1");
  assert.match(await etcdutlError("snapshot", "status", saved), /expected sha256/);
});

test("truncated, corrupt and ambiguous inputs are rejected with the cause, and leave no directory", async (t) => {
  const site = await Site.create(t);
  const snapshot = readFileSync((await site.saveSnapshot()).path);
  await site.fill(ours);
  const database = readFileSync(site.paths.dbPath);
  site.wipe();
  const wrongChecksum = zipOf({ s: snapshot });
  wrongChecksum[wrongChecksum.lastIndexOf("PK\x01\x02") + 16]! ^= 1;
  const inputs: readonly [Buffer, RegExp][] = [
    [database.subarray(0, 9000), /cannot be used: .*truncated.*can be torn/],
    [Buffer.from(database.toString("latin1").replaceAll("stored3", "stored9"), "latin1"), /fails its checksum/],
    [gzipSync(snapshot).subarray(0, -9), /cannot decompress the gzip file .*unexpected end/],
    [zipOf({ s: snapshot }).subarray(0, -30), /cannot decompress the zip file/],
    [wrongChecksum, /"s" fails its checksum/],
    [zipOf({ monday: snapshot, tuesday: snapshot }), /several snapshots \("monday", "tuesday"\)/],
    [zipOf({ notes: Buffer.alloc(900) }), /holds no snapshot/],
    [gzipSync(Buffer.concat([Buffer.alloc(257), Buffer.from("ustar"), snapshot])), /content of .* is a tar file/],
    [Buffer.from("28b52ffd00", "hex"), /is a zstd file/],
    [Buffer.alloc(0), /invalid database/],
  ];
  const input = join(site.root, "input");
  for (const [content, message] of inputs) {
    writeFileSync(input, content);
    assert.match(await etcdutlError("snapshot", "restore", input, "--skip-hash-check", ...site.flags), message);
    assert.ok(!existsSync(site.dataDir));
  }
});

test("a snapshot or database alone at member/snap/db starts only with --force-new-cluster", async (t) => {
  const site = await Site.create(t);
  const { path, summary } = await site.saveSnapshot();
  const copy = join(site.root, "copy");
  for (const file of [path, copy]) {
    site.place(file);
    assert.match(
      await site.startAndFail(ours),
      /start a new one-member cluster from the database with --force-new-cluster/,
    );
    // The other members in the flag are not part of the new cluster, or it would have no quorum.
    const others = "--initial-cluster=default=http://127.0.0.1:7,other=http://127.0.0.1:8";
    const member = await site.start(ours, "--force-new-cluster", others);
    assert.deepEqual(await summaryOf(member), summary);
    await member.stopCleanly();
    copyFileSync(site.paths.dbPath, copy);
    assert.deepEqual(await site.read(ours), summary);
  }
  writeFileSync(copy, Buffer.from(readFileSync(path, "latin1").replace("saved3", "saved9"), "latin1"));
  site.place(copy);
  assert.match(await site.startAndFail(ours, "--force-new-cluster"), /expected sha256/);
});

test("--force-new-cluster with a forgotten --wal-dir does not drop the WAL", async (t) => {
  const site = await Site.create(t, { hasWalDir: true });
  const summary = await site.fill(ours);
  assert.match(
    await site.startAndFail(ours, "--wal-dir=", "--force-new-cluster"),
    new RegExp(`Start with --wal-dir ${site.walDir}`),
  );
  assert.deepEqual(await site.read(ours), summary);
});

test("after a restore without --wal-dir, a start with it names the WAL's location and the remedy works", async (t) => {
  const site = await Site.create(t, { hasWalDir: true });
  const { path, summary } = await site.saveSnapshot();
  await succeed(etcdutl, "snapshot", "restore", path, "--data-dir", site.dataDir, ...asMember);
  const inside = join(site.paths.memberDir, "wal");
  assert.match(await site.startAndFail(ours), new RegExp(`move the files in ${inside} to ${site.walDir}`));
  await succeed("sh", "-c", `mv ${inside}/* ${site.walDir}/`);
  assert.deepEqual(await site.read(ours), summary);
});

test("tools read a directory in the old layout without migrating it", async (t) => {
  const site = await Site.create(t);
  const summary = site.unpack("e226809");
  await succeed(etcdutl, "check", ...site.flags);
  await succeed(etcdutl, "defrag", ...site.flags);
  assert.equal((await json("hashkv", site.paths.dbPath))["hashRevision"], Number(summary.revision) - 1);
  assert.equal((await json("snapshot", "status", site.paths.dbPath))["totalKey"], Number(summary.keys) - 1);
  assert.ok(!existsSync(site.paths.dbPath));
  const member = await site.start(ours);
  assert.match((await succeed(etcdctl, `--endpoints=127.0.0.1:${member.port}`, "quota", "list")).stdout, /\/shop\//);
  assert.deepEqual(await readAndKill(member), summary);
});

test("a conversion in place can be repeated, and rejects a running member and an empty --output-dir", async (t) => {
  const site = await Site.create(t);
  const member = await site.start(ours);
  const convert = ["convert", "--to", "etcd", ...site.flags];
  assert.match(await etcdutlError(...convert), /in use by another process/);
  await member.kill();
  assert.match(await etcdutlError(...convert, "--output-dir="), /--output-dir is empty/);
  assert.match(
    await etcdutlError("convert", "--data-dir", join(site.root, "typo")),
    /is not a member's data directory/,
  );
  assert.deepEqual([fileFormatOf(site.paths.dbPath), readdirSync(site.root)], ["lmdb", ["data"]]);
  await succeed(etcdutl, ...convert);
  assert.match((await succeed(etcdutl, ...convert)).stderr, /already has this format/);
  assert.equal(fileFormatOf(site.paths.dbPath), "bbolt");
});

test("a conversion to etcd rejects a member whose first tenant setting is only in its WAL", async (t) => {
  const site = await Site.create(t);
  await (await site.start(ours)).stop();
  const member = await site.start(ours, ...laggingDatabase);
  const endpoint = `--endpoints=127.0.0.1:${member.port}`;
  await succeed(etcdctl, endpoint, "quota", "set", "key", "--keys=1");
  // etcd would apply the second put.
  await assert.rejects(putKeys(member, "key", 2), /quota/);
  await member.kill();
  const convert = ["convert", "--to", "etcd", ...site.flags];
  assert.match(await etcdutlError(...convert), /tenant settings decide their outcome/);
  await (await site.start(ours)).stop();
  assert.match((await succeed(etcdutl, ...convert)).stderr, /no longer in force/);
});

test("a conversion to etcd rejects a member whose addition of a learner is only in its WAL", async (t) => {
  const site = await Site.create(t);
  const member = await site.start(ours, "--max-learners=2", "--strict-reconfig-check=false", ...laggingDatabase);
  // With its default limit, etcd would reject the second one.
  for (const port of [8, 9])
    await callAt(member.port, "Cluster/MemberAdd", { peerURLs: [`http://127.0.0.1:${port}`], isLearner: true });
  await member.kill();
  const convert = ["convert", "--to", "etcd", ...site.flags];
  assert.match(await etcdutlError(...convert), /etcd could decide it differently/);
  await (await site.start(ours)).stop();
  await succeed(etcdutl, ...convert);
});

const isRoot = process.getuid?.() === 0;

test(
  "a conversion run as root leaves every file owned by the directory's owner",
  { skip: !isRoot && "needs root" },
  async (t) => {
    const site = await Site.create(t, { hasWalDir: true });
    await site.fill(ours);
    const all = (): string[] =>
      readdirSync(site.root, { recursive: true, encoding: "utf8" }).map((name) => join(site.root, name));
    for (const path of all()) chownSync(path, 65_534, 65_534);
    for (const format of ["etcd", "etcd-ts"]) {
      await succeed(etcdutl, "convert", "--to", format, ...site.flags);
      assert.deepEqual(
        all().filter((path) => statSync(path).uid !== 65_534),
        [],
      );
    }
  },
);

test("adoption checks the disk space first, and works with the WAL on another file system", async (t) => {
  const site = await Site.create(t);
  const volume = join(site.root, "volume");
  mkdirSync(volume);
  const disk = SmallDisk.mount(volume, 100);
  if (typeof disk === "string") return t.skip(disk);
  try {
    mkdirSync(site.paths.memberDir, { recursive: true });
    chmodSync(site.dataDir, 0o700);
    symlinkSync(volume, site.paths.walDir);
    const summary = await site.fill(ours);
    await succeed(etcdutl, "convert", "--to", "etcd", ...site.flags);
    const before = readdirSync(volume);
    disk.setFreeSpace(1);
    assert.match(await site.startAndFail(ours), /not enough disk space: .* are needed in .*wal/);
    assert.deepEqual([fileFormatOf(site.paths.dbPath), readdirSync(volume)], ["bbolt", before]);
    disk.resize(100);
    assert.deepEqual(await site.read(ours), summary);
  } finally {
    disk.unmount();
  }
});

test("a restore fills mount points, and fails cleanly if they are full", async (t) => {
  const site = await Site.create(t, { hasWalDir: true });
  const { path, summary } = await site.saveSnapshot();
  for (const directory of [site.dataDir, site.walDir]) mkdirSync(directory);
  const disk = SmallDisk.mount(site.dataDir, 20);
  if (typeof disk === "string") return t.skip(disk);
  try {
    for (const directory of [site.dataDir, site.walDir]) mkdirSync(join(directory, "lost+found"));
    const restore = ["snapshot", "restore", path, ...site.flags, ...asMember];
    const filler = join(site.dataDir, "lost+found", "filler");
    for (const freeBytes of [0, 12_288]) {
      writeFileSync(filler, Buffer.alloc((20 << 20) - freeBytes));
      assert.match(await etcdutlError(...restore), /cannot write to .*data: .*no space left|not enough disk space/);
      assert.deepEqual(readdirSync(site.dataDir), ["lost+found"]);
    }
    rmSync(filler);
    await succeed(etcdutl, ...restore);
    assert.deepEqual(await site.read(ours), summary);
    assert.match(await etcdutlError(...restore, `--data-dir=${join(site.root, "other")}`), /exists and holds a WAL/);
  } finally {
    disk.unmount();
  }
});

test("errors name wrong paths and missing files, and their remedies work", async (t) => {
  const site = await Site.create(t, { hasWalDir: true });
  const summary = await site.fill(ours);
  const { memberDir, pairFile, dbPath } = site.paths;
  assert.match(await site.startAndFail(ours, `--data-dir=${memberDir}`), /pass its parent as --data-dir/);
  rmSync(pairFile);
  const [command = "false"] = /echo [0-9a-f]+ > \S+\.pair/.exec(await site.startAndFail(ours)) ?? [];
  await succeed("sh", "-c", command);
  assert.deepEqual(await site.read(ours), summary);
  await succeed(etcdutl, "convert", "--to", "etcd", ...site.flags);
  assert.match(await etcdutlError("check", "--data-dir", site.dataDir), /Start with --wal-dir/);
  await site.read(ours);
  const segments = readdirSync(site.walDir)
    .filter((name) => name.endsWith(".seg"))
    .map((name) => join(site.walDir, name));
  writeFileSync(segments[0]!, "");
  assert.match(await site.startAndFail(ours), /is corrupt at offset .*--rejoin-after-loss/);
  const withPeers = ["--rejoin-after-loss", "--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2"];
  assert.match(
    await site.startAndFail(ours, "--force-new-cluster", "--force-new-cluster-keep-wal", ...withPeers),
    /is corrupt at offset/,
  );
  for (const path of [dbPath, ...segments]) rmSync(path);
  await (await site.start(ours, "--force-new-cluster")).waitForLog("--force-new-cluster found no data");
});

test("a member that has lost its directory logs the remedies", async (t) => {
  const cluster = await Cluster.start([ours, ours]);
  t.after(() => cluster.stop());
  const lost = cluster.members[1]!;
  await cluster.members[0]!.callWithRetry("KV/Put", { key: "aw==" });
  await lost.member!.kill();
  rmSync(lost.dataDir, { recursive: true });
  const restarted = lost.relaunch();
  await restarted.exited;
  assert.match(
    restarted.log.join("\n"),
    /has already been bootstrapped, .*--rejoin-after-loss.*etcdctl member remove [0-9a-f]+/,
  );
});
