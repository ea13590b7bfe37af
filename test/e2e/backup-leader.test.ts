/**
 * Tests what members report when the leader makes no backups, and when stored backup files are corrupt or disappear.
 */
import assert from "node:assert/strict";
import { readdirSync, rmSync, truncateSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import {
  Cluster,
  etcdTest,
  ourCommand,
  readMetric,
  temporaryDir,
  test,
  until,
  type ClusterMember,
} from "../support/index.js";

async function startWith(t: TestContext, others: readonly (readonly string[])[]): Promise<[Cluster, string]> {
  const root = await temporaryDir();
  const backup = join(root.path, "backup");
  const cluster = await Cluster.start([[...ourCommand(), `--backup-to=${backup}`], ...others]);
  t.after(async () => {
    await cluster.stop();
    await root.remove();
  });
  return [cluster, backup];
}

/** Returns the names of the stored snapshots and log files, without revisions, times and leading zeros. */
function storedIndexes(backup: string): string[] {
  const names = readdirSync(backup, { recursive: true, encoding: "utf8" });
  const matches = names.flatMap((name) => [...name.matchAll(/\/0*(\d+)(?:(-)0*(\d+))?-\d+-\d+T.*(\.db|\.log)$/g)]);
  return matches.map((match) => match.slice(1).join("")).toSorted();
}

async function assertFollowerWarns(t: TestContext, leaderCommand: readonly string[]): Promise<void> {
  const [cluster] = await startWith(t, [leaderCommand]);
  const [own, other] = cluster.members as [ClusterMember, ClusterMember];
  const isLate = async (): Promise<boolean> => (await readMetric(own.clientPort, "etcd_backup_late")) === 1;
  await cluster.moveLeader(other);
  await own.member!.waitForLog("the leader is not configured for backups; nothing is being backed up");
  await until(isLate, "the follower reports a late backup");
  await cluster.moveLeader(own);
  await until(async () => !(await isLate()), "the metric is cleared");
}

test("a follower warns while the leader runs without --backup-to", (t) => assertFollowerWarns(t, ourCommand()));

etcdTest("a follower warns while the leader is an etcd member", (t, { etcd }) => assertFollowerWarns(t, [etcd]));

test("a restarted leader reports a corrupt or missing snapshot, and takes a new one", async (t) => {
  const [cluster, backup] = await startWith(t, []);
  const [own] = cluster.members as [ClusterMember];
  const snapshots = (): string[] =>
    readdirSync(backup, { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".db"))
      .map((name) => join(backup, name));
  const restartAfter = async (corrupt: (path: string) => void, warning: string): Promise<void> => {
    await own.member!.stop();
    const before = snapshots();
    before.forEach((path) => corrupt(path));
    const member = own.launch([...ourCommand(), `--backup-to=${backup}`], `${own.name}=${own.peerUrl}`);
    await member.waitForLog(warning);
    await until(() => snapshots().some((path) => !before.includes(path)), "there is a new snapshot");
  };
  await own.member!.waitForLog("the backup has a snapshot");
  assert.ok(own.member!.log.some((line) => /continuous backup is enabled.*"encrypted":false/.test(line)));
  await restartAfter((path) => truncateSync(path, 9000), "the newest snapshot of the backup is corrupt");
  await restartAfter(rmSync, "stored backup files have disappeared");
});

test("an idle leader that has buffered no earlier request commits some, and starts the backup", async (t) => {
  const root = await temporaryDir();
  const backup = join(root.path, "backup");
  const cluster = await Cluster.start([ourCommand()], ["--max-request-bytes=6000000"]);
  t.after(() => cluster.stop().then(() => root.remove()));
  const [own] = cluster.members as [ClusterMember];
  // A starting member buffers only the last 4 MiB of its WAL.
  await own.put("large", "x".repeat(5_000_000));
  const indexBefore = Number((await own.status())["raftIndex"]);
  await own.member!.stop();
  const member = own.relaunch([`--backup-to=${backup}`]);
  await member.waitForLog("the backup has a snapshot");
  // The new leader's empty entry and the request that publishes its attributes are passed over.
  // On a slow disk, a second request may follow.
  const stored = storedIndexes(backup);
  assert.ok(
    stored.some((name) => name.startsWith(`${indexBefore + 3}-`)),
    stored.join(),
  );
  assert.equal(stored.filter((name) => name.endsWith(".db")).length, 1);
  assert.ok(Number((await own.status())["raftIndex"]) <= indexBefore + 4);
  assert.ok(!member.log.some((line) => line.includes("failed to back up")));
});

test("a restarted leader continues the backup without a gap", async (t) => {
  const [cluster, backup] = await startWith(t, []);
  const [own] = cluster.members as [ClusterMember];
  for (let puts = 0; puts < 3; puts++) {
    await own.member!.waitForLog("the backup has a snapshot");
    for (let i = 0; i < puts; i++) await own.put("key", "value");
    await own.member!.stop();
    await own.relaunch().ready();
  }
  await own.member!.waitForLog("the backup has a snapshot");
  await own.member!.stop();
  const stored = storedIndexes(backup);
  assert.equal(stored.filter((name) => name.endsWith(".db")).length, 1, stored.join());
  const logs = stored.filter((name) => name.endsWith(".log")).map((name) => name.match(/\d+/g)!.map(Number));
  for (const [first] of logs) assert.ok(first === 1 || logs.some(([, last]) => last === first! - 1), stored.join());
});
