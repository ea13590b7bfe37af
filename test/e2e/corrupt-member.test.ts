/**
 * Checks that a member whose data differs from its peers' is detected by the leader's periodic check, and by a peer's
 * initial corruption check.
 */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, test } from "node:test";
import {
  base64,
  Cluster,
  etcdBinaries,
  ourCommand,
  stableLeaderFlags,
  until,
  type ClusterMember,
  type JsonObject,
} from "../support/index.js";

let cluster: Cluster | null = null;
after(() => cluster?.stop());

/** Replaces a value in a member's database file. bbolt has no checksums, so etcd serves the changed value. */
async function changeValue(member: ClusterMember, from: string, to: string): Promise<void> {
  const path = join(member.member!.options.dataDir, "member", "snap", "db");
  const file = await readFile(path);
  let count = 0;
  for (let at = file.indexOf(from); at !== -1; at = file.indexOf(from, at + 1), count++) file.write(to, at);
  assert.ok(count > 0, `${from} is in ${path}`);
  await writeFile(path, file);
}

test("raises CORRUPT for a member whose data differs, and a peer with the initial corruption check fails to start", async (t) => {
  const cache = await etcdBinaries();
  if (cache.kind !== "ready") return t.skip(cache.reason);
  const ours = ourCommand();
  const etcd = [cache.binaries.etcd];
  cluster = await Cluster.start([ours, ours, etcd], ["--corrupt-check-time=1s", ...stableLeaderFlags]);
  const [first, second, etcdMember] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  const key = base64("a");
  await first.call("KV/Put", { key, value: base64("as it was written") });
  await etcdMember.call("KV/Range", { key });
  const id = await etcdMember.id();
  await etcdMember.member!.stop();
  await changeValue(etcdMember, "as it was written", "as it never was!!");
  await etcdMember.launch(etcd, "").ready();
  await cluster.moveLeader(first);

  let alarms: readonly JsonObject[] = [];
  await until(async () => {
    const response = await second.callWithRetry("Maintenance/Alarm");
    alarms = (response["alarms"] ?? []) as JsonObject[];
    return alarms.length > 0;
  }, "an alarm");
  assert.deepEqual(alarms, [{ memberID: id, alarm: 2 }]);
  await assert.rejects(second.call("KV/Put", { key, value: key }), /corrupt cluster/);

  await second.member!.kill();
  const checking = second.launch(ours, "", "new", ["--feature-gates=InitialCorruptCheck=true"]);
  assert.equal((await checking.exited).code, 1);
  assert.ok(checking.log.some((line) => line.includes("found data inconsistency with peers")));

  await second.relaunch().waitForLog("ready to serve client requests");
  await assert.rejects(second.call("KV/Put", { key }), /corrupt cluster/);
  await cluster.remove(etcdMember);
  await second.call("Maintenance/Alarm", { action: 2, memberID: id, alarm: 2 });
  await second.call("KV/Put", { key });
});
