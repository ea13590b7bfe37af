/** Tests which WAL entries --force-new-cluster keeps. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { base64, callAt, Cluster, stableLeaderFlags } from "../support/index.js";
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

test("with the whole WAL, either of two members keeps every acknowledged write, also after a restart", async (t) => {
  const cluster = await Cluster.start([ours, ours], [laggingDatabase]);
  t.after(() => cluster.stop());
  await putKeys((await cluster.leader()).member!, "key", 5);
  await Promise.all(cluster.members.map(({ member }) => member!.kill()));
  for (const survivor of cluster.members) {
    for (const flags of [keepWal, []]) {
      const member = survivor.launch(ours, "", "new", flags);
      await member.ready();
      assert.equal((await summaryOf(member)).keys, "5");
      await member.kill();
    }
  }
});

test("by default, one of several voters discards the entries beyond its commit index, and logs them", async (t) => {
  const cluster = await Cluster.start([ours, ours], stableLeaderFlags);
  t.after(() => cluster.stop());
  const leader = await cluster.leader();
  const follower = cluster.members.find((each) => each !== leader)!.member!;
  follower.signal("SIGSTOP");
  await assert.rejects(callAt(leader.clientPort, "KV/Put", { key: base64("key") }, { "grpc-timeout": "2S" }));
  await leader.member!.kill();
  await follower.kill();
  const member = leader.launch(ours, "", "new", ["--force-new-cluster"]);
  assert.match(await member.waitForLog("discarding uncommitted WAL entries"), /"warn".*"entries":[1-9].*keep-wal/);
  await member.ready();
  assert.equal((await summaryOf(member)).keys, "0");
});
