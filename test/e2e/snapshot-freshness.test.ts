/** Tests snapshots of members that lag behind, are stalled or have no quorum. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, symlinkSync, cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { connect } from "../../src/client/library/index.js";
import { base64, Cluster, etcdTest, FreezableDisk, temporaryDir, test, type ClusterMember } from "../support/index.js";
import { etcdctl, etcdutl, ours, putKeys, succeed } from "./data-dir/harness.js";
import { runProgram, type ProgramResult } from "./pair.js";

const fileOf = ({ dataDir }: ClusterMember): string => `${dataDir}.db`;

const save = (program: string, from: ClusterMember, ...flags: readonly string[]): Promise<ProgramResult> =>
  runProgram(program, [`--endpoints=127.0.0.1:${from.clientPort}`, "snapshot", "save", fileOf(from), ...flags]);

async function savedRevision(from: ClusterMember, suffix = ""): Promise<number> {
  const { stdout } = await succeed(etcdutl, "snapshot", "status", fileOf(from) + suffix, "-w", "json");
  return (JSON.parse(stdout) as { revision: number }).revision;
}

/** Returns the remaining member of two, which is at revision 4. */
async function withoutQuorum(t: TestContext, server: readonly string[]): Promise<ClusterMember> {
  const cluster = await Cluster.start([server, server]);
  t.after(() => cluster.stop());
  const [survivor, other] = cluster.members as [ClusterMember, ClusterMember];
  await putKeys(survivor.member!, "key", 3);
  assert.equal((await save(etcdctl, other, "--fail-if-stale")).code, 0);
  other.member!.signal("SIGSTOP");
  return survivor;
}

async function assertFailsWithData(survivor: ClusterMember): Promise<void> {
  writeFileSync(fileOf(survivor), "yesterday's");
  assert.match((await save(etcdctl, survivor, "--fail-if-stale")).stderr, /Error: the snapshot may be stale/);
  assert.equal(existsSync(`${fileOf(survivor)}.stale`), false);
  const { code, stderr } = await save(etcdctl, survivor);
  assert.match(stderr, /Error: the snapshot may be stale.* saved at \S+\.db\.stale /);
  assert.deepEqual([code, await savedRevision(survivor, ".stale")], [5, 4]);
  assert.equal(readFileSync(fileOf(survivor), "utf8"), "yesterday's");
}

test("without a quorum, a save fails and keeps the existing file, but the data is available", async (t) => {
  const survivor = await withoutQuorum(t, ours);
  const client = await connect({ endpoints: [`127.0.0.1:${survivor.clientPort}`] });
  t.after(() => client.close());
  await Promise.all([
    assertFailsWithData(survivor),
    assert.rejects(buffer(client.maintenance.snapshot()), /may be stale/),
    assert.doesNotReject(buffer(client.maintenance.snapshot({ failIfStale: false }))),
  ]);
});

etcdTest("etcdctl also detects an etcd member without a quorum", async (t, { etcd }) => {
  await assertFailsWithData(await withoutQuorum(t, [etcd]));
});

etcdTest("a snapshot of an etcd learner, which rejects the check, is saved with a warning", async (t, { etcd }) => {
  const cluster = await Cluster.start([[etcd]]);
  t.after(() => cluster.stop());
  await putKeys(cluster.members[0]!.member!, "key", 3);
  const learner = await cluster.addLearner([etcd]);
  assert.equal((await save(etcdctl, learner, "--fail-if-stale")).code, 5);
  const { code, stderr } = await save(etcdctl, learner);
  assert.match(stderr, /Warning: cannot check/);
  assert.deepEqual([code, await savedRevision(learner)], [0, 4]);
});

etcdTest("etcd's etcdctl gets a snapshot without a quorum, and the member logs a warning", async (t, real) => {
  const survivor = await withoutQuorum(t, ours);
  assert.equal((await save(real.etcdctl, survivor)).code, 0);
  assert.equal(await savedRevision(survivor), 4);
  await survivor.member!.waitForLog("sending a database snapshot that may be stale");
});

/** Starts one member and mounts a disk for a learner. `disk` is a string, the reason, if that is not possible. */
async function startWithDisk(t: TestContext) {
  const cluster = await Cluster.start([ours]);
  const directory = await temporaryDir();
  const mount = join(directory.path, "disk");
  mkdirSync(mount);
  const disk = FreezableDisk.mount(mount, `${mount}.image`, 400);
  t.after(async () => {
    if (typeof disk !== "string") disk.unmount();
    await cluster.stop();
    await directory.remove();
  });
  return { cluster, mount, disk };
}

test("a learner catches up before a snapshot, and fails the call while its WAL is stalled", async (t) => {
  const { cluster, mount, disk } = await startWithDisk(t);
  if (typeof disk === "string") return t.skip(disk);
  const learner = await cluster.addLearner([...ours, `--wal-dir=${join(mount, "wal")}`]);
  disk.freeze();
  await cluster.members[0]!.call("KV/Put", { key: base64("key") });
  assert.match((await save(etcdctl, learner)).stderr, /Error: .*cannot commit its database/);
  assert.equal(existsSync(fileOf(learner)), false);
  disk.thaw();
  assert.doesNotMatch((await save(etcdctl, learner)).stderr, /warn|error/i);
  assert.equal(await savedRevision(learner), 2);
});

test("a member that has withdrawn because its disk hangs sends its last committed database", async (t) => {
  const { cluster, mount, disk } = await startWithDisk(t);
  if (typeof disk === "string") return t.skip(disk);
  await putKeys(cluster.members[0]!.member!, "key", 3);
  const learner = await cluster.addLearner([...ours, `--wal-dir=${mount}.wal`]);
  await learner.member!.stopCleanly();
  cpSync(learner.dataDir, join(mount, "data"), { recursive: true });
  rmSync(learner.dataDir, { recursive: true });
  symlinkSync(join(mount, "data"), learner.dataDir);
  // Unlike a hung device, a frozen file system also blocks writes to mapped pages, such as LMDB's reader table.
  const readerTable = join(learner.dataDir, "member", "snap", "db-lock");
  rmSync(readerTable, { force: true });
  symlinkSync(`${mount}.lock`, readerTable);
  await learner.relaunch().ready();
  disk.freeze();
  const value = Buffer.alloc(1 << 20).toString("base64");
  // The learner's memory for changes is a small part of its volume.
  for (let i = 0; i < 16; i++) await cluster.members[0]!.call("KV/Put", { key: base64("key"), value });
  await learner.member!.waitForLog("withdrew from service");
  assert.match((await save(etcdctl, learner)).stderr, /Error: the snapshot may be stale/);
  assert.equal(await savedRevision(learner, ".stale"), 4);
});
