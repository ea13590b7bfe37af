/**
 * Tests a complete migration while clients write, read and watch. Three etcd members are replaced by etcd-ts members,
 * one at a time, and then the reverse. The Raft log is kept short, so that each new member starts from the leader's
 * snapshot.
 */
import { test } from "node:test";
import { chooseSeed, Cluster, etcdBinaries, ourCommand, Prng } from "../../support/index.js";
import { ConsistencyChecker } from "./consistency-checker.js";

const shortLog = ["--snapshot-count=50", "--snapshot-catchup-entries=20"];

test("an etcd cluster migrates to etcd-ts and back under load", async (t) => {
  const cache = await etcdBinaries();
  if (cache.kind !== "ready") return t.skip("needs Go to build etcd");
  const etcd = [cache.binaries.etcd];
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  const cluster = await Cluster.start([etcd, etcd, etcd], shortLog);
  try {
    const checker = new ConsistencyChecker(cluster, { seed, workers: 6, pauseMsMax: 20 });
    for (const command of [ourCommand(), etcd]) {
      for (const old of [...cluster.members]) {
        await checker.load.progress(100, "before a member is replaced");
        const added = await cluster.add(command, { isLearner: prng.oneIn(2) });
        await added.member!.waitForLog("received and saved database snapshot");
        await checker.compareHashes();
        await cluster.remove(old);
      }
    }
    await checker.load.progress(100, "after the migration");
    t.diagnostic(JSON.stringify(await checker.finish()));
  } finally {
    await cluster.stop();
  }
});
