/** Tests a cluster that grows from one member to five and shrinks back to one, while clients write, read and watch. */
import { test } from "node:test";
import { Cluster, ourCommand } from "../../support/index.js";
import { ConsistencyChecker } from "./consistency-checker.js";

const ours = ourCommand();

test("loses nothing when growing from one member to five and shrinking back", async (t) => {
  const cluster = await Cluster.start([ours]);
  t.after(() => cluster.stop());
  const checker = new ConsistencyChecker(cluster, { seed: 5, workers: 6, pauseMsMax: 20 });
  for (let count = 2; count <= 5; count++) {
    // Every second member joins as a learner.
    await cluster.add(ours, { isLearner: count % 2 === 0 });
    await checker.load.progress(20, `with ${count} members`);
  }
  await checker.compareHashes();
  while (cluster.members.length > 1) {
    // Always remove the leader, which at some point is also the founding member.
    await cluster.remove(await cluster.leader());
    await checker.load.progress(20, `with ${cluster.members.length} members left`);
  }
  t.diagnostic(JSON.stringify(await checker.finish()));
});
