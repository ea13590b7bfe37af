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
