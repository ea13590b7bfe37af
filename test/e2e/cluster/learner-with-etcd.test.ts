/** Tests --serve-as-learner and --leader-priority on a member whose peers run etcd. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { Cluster, etcdBinaries, ourCommand, until } from "../../support/index.js";
import { runProgram } from "../pair.js";
import { checkServing, etcdctl, servingLearner } from "./serving-learner.js";

const cache = await etcdBinaries();

describe("with etcd members", { concurrency: true, skip: cache.kind !== "ready" && cache.reason }, () => {
  if (cache.kind !== "ready") return;
  const etcd = [cache.binaries.etcd];
  const flags = ["--strict-reconfig-check=false", "--bcrypt-cost=4", "--unsafe-no-fsync"];

  test("a learner serves clients, changes no alarm, and can be removed again", async (t) => {
    const cluster = await Cluster.start([etcd, etcd, etcd], [...flags, "--corrupt-check-time=1s"]);
    t.after(() => cluster.stop());
    const voter = await cluster.leader();
    const learner = await cluster.addLearner([...servingLearner, "--quota-backend-bytes=1000000"]);
    await checkServing(cluster, learner);
    const args = [`--endpoints=127.0.0.1:${voter.clientPort}`, "endpoint", "health", "--cluster"];
    const { stdout, stderr } = await runProgram(cache.binaries.etcdctl, args);
    assert.equal((stdout + stderr).match(/is healthy/g)?.length, 4);
    const isSkipped = (line: string): boolean => line.includes("failed hash kv") && line.includes(learner.peerUrl);
    await until(
      () => cluster.members.some(({ member }) => member!.log.some(isSkipped)),
      "the corruption check leaves out the learner",
    );

    await until(async () => {
      await voter.put("large", "v".repeat(300_000));
      return Number((await learner.status())["dbSize"]) > 2_000_000;
    }, "the learner exceeds its quota");
    await assert.rejects(learner.put("key", "value"), /database space exceeded/);
    assert.equal(new Set(await cluster.hashes(await voter.put("key", "last"))).size, 1);
    assert.equal(await etcdctl(learner, "alarm list"), "");

    await cluster.removeWithoutKilling(learner);
    await learner.member!.exited;
    await voter.put("key", "without the learner");
  });

  test("a learner with automatic maintenance does not disarm NOSPACE", async (t) => {
    const cluster = await Cluster.start([etcd], flags);
    t.after(() => cluster.stop());
    const learner = await cluster.addLearner([...servingLearner, "--auto-maintenance"]);
    const voter = cluster.members[0]!;
    await voter.call("Maintenance/Alarm", { action: 1, memberID: await voter.id(), alarm: 1 });
    // A voter would disarm it at its next check, within 1.5 s.
    await delay(3000);
    assert.match(await etcdctl(learner, "alarm list"), /NOSPACE/);
  });

  test("an etcd leader ignores a priority, and the member says so", async (t) => {
    const timeouts = ["--election-timeout=400", "--heartbeat-interval=50"];
    const cluster = await Cluster.start(
      [etcd, etcd, [...ourCommand(), "--leader-priority=1"]],
      [...flags, ...timeouts],
    );
    t.after(() => cluster.stop());
    const [leader, , preferred] = cluster.members;
    await cluster.moveLeader(leader!);
    await preferred!.member!.waitForLog("the leader does not support --leader-priority");
    assert.equal(await cluster.leader(), leader);
  });
});
