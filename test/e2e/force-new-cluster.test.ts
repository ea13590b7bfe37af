/** Tests when --force-new-cluster applies, and which WAL entries it keeps. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { base64, callAt, Cluster, stableLeaderFlags, type ClusterMember, type Member } from "../support/index.js";
import { ours, putKeys, Site, summaryOf } from "./data-dir/harness.js";

const keepWal = ["--force-new-cluster", "--force-new-cluster-keep-wal"];
const laggingDatabase = "--backend-batch-interval=1h";

test("a sole voter keeps every acknowledged write", async (t) => {
  const site = await Site.create(t);
  // An idle member would write its commit index after two heartbeat intervals.
  const member = await site.start(ours, laggingDatabase, "--heartbeat-interval=10000", "--election-timeout=50000");
  await putKeys(member, "key", 5);
  await member.kill();
  assert.equal((await site.read(ours, "--force-new-cluster")).keys, "5");
  assert.match(await site.startAndFail(ours, "--force-new-cluster-keep-wal"), /requires --force-new-cluster/);
});

test("--force-new-cluster-keep-wal refuses to start without data", async (t) => {
  const site = await Site.create(t);
  const memberDir = join(site.dataDir, "member");
  assert.match(await site.startAndFail(ours, ...keepWal), /found no data in .*Check --data-dir/);
  assert.equal(existsSync(memberDir), false);
  mkdirSync(memberDir, { recursive: true });
  assert.match(await site.startAndFail(ours, ...keepWal), /found no data in/);
});

test("a sole voter with a learner keeps every acknowledged write", async (t) => {
  const site = await Site.create(t);
  const member = await site.start(ours, laggingDatabase);
  await callAt(member.port, "Cluster/MemberAdd", { peerURLs: ["http://127.0.0.1:9"], isLearner: true });
  await putKeys(member, "key", 5);
  await member.kill();
  assert.equal((await site.read(ours, "--force-new-cluster")).keys, "5");
});

test("either of two members keeps every acknowledged write, also after a restart", async (t) => {
  const cluster = await Cluster.start([ours, ours], [laggingDatabase]);
  t.after(() => cluster.stop());
  await putKeys((await cluster.leader()).member!, "key", 5);
  await Promise.all(cluster.members.map(({ member }) => member!.kill()));
  for (const survivor of cluster.members) {
    for (const flags of [["--force-new-cluster"], []]) {
      const member = survivor.launch(ours, "", "new", flags);
      await member.ready();
      assert.equal((await summaryOf(member)).keys, "5");
      await member.kill();
    }
  }
});

test("one of several voters keeps the entries beyond its commit index", async (t) => {
  const cluster = await Cluster.start([ours, ours], stableLeaderFlags);
  t.after(() => cluster.stop());
  const leader = await cluster.leader();
  const follower = cluster.members.find((each) => each !== leader)!.member!;
  follower.signal("SIGSTOP");
  await assert.rejects(callAt(leader.clientPort, "KV/Put", { key: base64("key") }, { "grpc-timeout": "2S" }));
  await leader.member!.kill();
  await follower.kill();
  const member = leader.launch(ours, "", "new", ["--force-new-cluster"]);
  await member.ready();
  assert.equal((await summaryOf(member)).keys, "1");
});

test("the flag is refused next to a running majority, and ignored once it has been applied", async (t) => {
  const cluster = await Cluster.start([ours, ours, ours]);
  t.after(() => cluster.stop());
  const [first, ...others] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  const force = (): Member => first.launch(ours, "", "new", ["--force-new-cluster"]);
  const count = async (): Promise<unknown> => ((await first.call("Cluster/MemberList", {}))["members"] as []).length;
  await first.member!.kill();
  const refused = force();
  assert.equal((await refused.exited).code, 1);
  assert.match(refused.log.at(-1)!, /a majority of the cluster is running/);

  await Promise.all(others.map(({ member }) => member!.kill()));
  await force().ready();
  await first.call("Cluster/MemberAdd", { peerURLs: [others[0].peerUrl], isLearner: true });
  await first.member!.kill();
  await force().ready();
  assert.match(await first.member!.waitForLog("ignoring --force-new-cluster"), /member\/forced/);
  assert.equal(await count(), 2);

  await first.member!.kill();
  await first.launch(ours, "", "new").ready();
  await first.member!.kill();
  await force().ready();
  assert.equal(await count(), 1);
});
