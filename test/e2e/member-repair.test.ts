/** Tests how a member recovers when its database or WAL is corrupted on disk. */
import assert from "node:assert/strict";
import { mkdir, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe } from "node:test";
import {
  base64,
  callAt,
  clusterStarter,
  etcdTest,
  ourCommand,
  stableLeaderFlags,
  test,
  testWithBoth,
  until,
  type ClusterMember,
  type JsonObject,
} from "../support/index.js";

const ours = ourCommand();
const startCluster = clusterStarter();

/** Flips one bit in each occurrence of `value` in a file. */
async function corrupt(path: string, value: string): Promise<void> {
  const file = await readFile(path);
  let count = 0;
  for (let at = file.indexOf(value); at !== -1; at = file.indexOf(value, at + 1), count++) file[at]! ^= 1;
  assert.ok(count > 0, `${value} is in ${path}`);
  await writeFile(path, file);
}
/**
 * Enables authentication and returns a function that disables it. Used to check that peers trust a recovering member,
 * which has no password to present.
 */
async function enableAuth({ clientPort }: ClusterMember): Promise<() => Promise<unknown>> {
  const name = "root";
  const password = "secret";
  const call = (path: string, request: JsonObject, headers?: Record<string, string>): Promise<JsonObject> =>
    callAt(clientPort, `Auth/${path}`, request, headers);
  await call("UserAdd", { name, password });
  await call("UserGrantRole", { user: name, role: name });
  await call("AuthEnable", {});
  return async () => {
    const { token } = await call("Authenticate", { name, password });
    return call("AuthDisable", {}, { token: String(token) });
  };
}

const databaseOf = (member: ClusterMember): string => join(member.member!.options.dataDir, "member", "snap", "db");

describe("a corrupt database", () => {
  testWithBoth("is repaired from a peer's snapshot, and the member keeps its ID", async (_, { etcd }) => {
    const other = [etcd];
    const cluster = await startCluster([ours, ours, other], stableLeaderFlags);
    const [member, second] = cluster.members as [ClusterMember, ClusterMember];
    await member.put("a", "value to corrupt");
    const id = await member.id();
    await member.member!.stopCleanly();
    await second.put("b", "written while down");
    await corrupt(databaseOf(member), "value to corrupt");
    const all = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    const repaired = member.launch(ours, all);
    await repaired.ready();
    assert.ok(repaired.log.some((line) => line.includes("fetched a snapshot from a peer")));
    assert.equal(await member.id(), id);
    const revision = await member.put("c", "written afterwards");
    const hashes = await cluster.hashes(revision);
    assert.equal(new Set(hashes).size, 1);
    // The next start must need no repair.
    await repaired.kill();
    const again = member.launch(ours, all);
    await again.ready();
    assert.ok(!again.log.some((line) => line.includes("database is corrupt")));

    await again.stopCleanly();
    await corrupt(databaseOf(member), "written afterwards");
    const disableAuth = await enableAuth(second);
    await member.launch(ours, all).ready();
    await disableAuth();
    assert.equal(new Set(await cluster.hashes(revision)).size, 1);
  });

  etcdTest(
    "is repaired from etcd, which cannot show its history, only with --divergence-check=false",
    async (_, { etcd }) => {
      const cluster = await startCluster([ours, [etcd], [etcd]]);
      const [member] = cluster.members as [ClusterMember];
      await member.callWithRetry("KV/Put", { key: base64("a"), value: base64("value to corrupt") });
      await member.member!.stopCleanly();
      await corrupt(databaseOf(member), "value to corrupt");
      const rejected = member.relaunch();
      await rejected.waitForLog("cannot confirm that it has this member's history");
      assert.equal((await rejected.exited).code, 1);
      const all = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
      await member.launch(ours, all, "new", ["--divergence-check=false"]).ready();
      assert.equal(await member.get("a"), "value to corrupt");
    },
  );

  test("on a single member fails the start and is left unchanged", async () => {
    const cluster = await startCluster([ours]);
    const [member] = cluster.members as [ClusterMember];
    await member.put("a", "value to corrupt");
    await member.member!.stopCleanly();
    const path = databaseOf(member);
    await corrupt(path, "value to corrupt");
    const before = await readFile(path);
    const rejected = member.launch(ours, `${member.name}=${member.peerUrl}`);
    assert.equal((await rejected.exited).code, 1);
    assert.match(rejected.log.at(-1)!, /fails its checksum/);
    assert.deepEqual(await readFile(path), before);
  });
});

describe("a member that has lost its WAL", () => {
  test("never votes under its old ID: it fails to start, or rejoins as a new member with --rejoin-after-loss", async () => {
    const cluster = await startCluster([ours, ours, ours], stableLeaderFlags);
    const [member, second] = cluster.members as [ClusterMember, ClusterMember];
    await member.put("a", "what the log lost");
    const id = await member.id();
    const walDir = join(member.member!.options.dataDir, "member", "wal");
    await member.member!.kill();
    member.member = null;
    await cluster.leader();
    for (const name of await readdir(walDir)) {
      const path = join(walDir, name);
      if ((await readFile(path)).includes("what the log lost")) await corrupt(path, "what the log lost");
    }
    await second.put("b", "written while down");
    const all = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    const rejected = member.launch(ours, all);
    assert.equal((await rejected.exited).code, 1);

    const disableAuth = await enableAuth(second);
    const rejoined = member.launch(ours, all, "new", ["--rejoin-after-loss"]);
    await rejoined.ready();
    await disableAuth();
    // Another member acknowledged that change, and this one may not have applied it yet.
    await member.callWithRetry("Maintenance/Status");
    assert.notEqual(await member.id(), id);
    const isVoter = (): Promise<boolean> => member.put("c", "written afterwards").then(Boolean, () => false);
    await until(isVoter, "the new member is a voter");
    const { members } = await second.call("Cluster/MemberList");
    assert.equal((members as JsonObject[]).length, 3);
    const hashes = await cluster.hashes(await member.put("d", "and after that"));
    assert.equal(new Set(hashes).size, 1);
  });

  test("moves and deletes nothing until the cluster has accepted its rejoin", async () => {
    const cluster = await startCluster([ours, ours, ours], ["--strict-reconfig-check=false"]);
    const [member, ...peers] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    await Promise.all(cluster.members.map((each) => each.member!.kill()));
    const [walDir, asideDir] = [`${member.dataDir}.wal`, join(member.dataDir, "member.lost")];
    await rename(join(member.dataDir, "member", "wal"), walDir);
    await mkdir(join(asideDir, "earlier"), { recursive: true });
    const segment = join(
      walDir,
      (await readdir(walDir)).toSorted().find((name) => name.endsWith(".seg"))!,
    );
    await corrupt(segment, member.name);
    const contents = (): Promise<unknown> =>
      Promise.all([readFile(segment), readFile(databaseOf(member)), readdir(asideDir)]);
    const before = await contents();
    const all = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    const flags = ["--rejoin-after-loss", `--wal-dir=${walDir}`];

    const rejected = member.launch(ours, all, "new", flags);
    assert.equal((await rejected.exited).code, 1);
    assert.match(rejected.log.at(-1)!, /cannot reach a cluster to rejoin/);
    const waiting = member.launch(ours, all, "new", [...flags, "--wait-for-peers"]);
    await waiting.waitForLog("is waiting for its peers");
    assert.deepEqual(await contents(), before);

    for (const peer of peers) peer.relaunch();
    await waiting.ready();
    assert.ok((await readdir(join(asideDir, "snap"))).includes("db"));
  });

  test("rejoins with --rejoin-after-loss if its WAL directory is gone, and keeps the database aside", async () => {
    const cluster = await startCluster([ours, ours, ours], stableLeaderFlags);
    const [member, second] = cluster.members as [ClusterMember, ClusterMember];
    const id = await member.id();
    const { dataDir } = member.member!.options;
    await member.member!.kill();
    member.member = null;
    await cluster.leader();
    await rm(join(dataDir, "member", "wal"), { recursive: true });
    const all = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    const rejected = member.launch(ours, all);
    assert.equal((await rejected.exited).code, 1);
    assert.match(rejected.log.at(-1)!, /replace this member.*Only if the cluster has no other members/);
    const unmounted = member.launch(ours, all, "new", ["--rejoin-after-loss", `--wal-dir=${join(dataDir, "other")}`]);
    assert.equal((await unmounted.exited).code, 1);

    await member.launch(ours, all, "new", ["--rejoin-after-loss"]).ready();
    assert.notEqual(await member.id(), id);
    assert.ok((await readdir(join(dataDir, "member.lost", "snap"))).includes("db"));
    const isVoter = (): Promise<boolean> => member.put("a", "written afterwards").then(Boolean, () => false);
    await until(isVoter, "the new member is a voter");
    assert.equal(new Set(await cluster.hashes(await second.put("b", "and after that"))).size, 1);
  });
});
