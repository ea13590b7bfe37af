/** Tests that a fault affects etcd as fully as etcd-ts, which comparisons of the two rely on. */
import assert from "node:assert/strict";
import { etcdTest } from "../../support/index.js";
import { volatileDiskSkip } from "../power-loss/volatile-disk.js";
import { SickCluster } from "./sick-cluster.js";

etcdTest("a partition blocks the lease calls that an etcd follower forwards", async (t, { etcd }) => {
  const skip = await volatileDiskSkip();
  if (skip) return t.skip(skip);
  const machines = await SickCluster.start([etcd], []);
  t.after(() => machines.stop());
  const leader = await machines.cluster.leader();
  const follower = machines.cluster.members.find((member) => member !== leader)!;
  const lease = { ID: "1" };
  await follower.callWithRetry("Lease/LeaseTimeToLive", lease);
  machines.cut(
    follower,
    machines.cluster.members.filter((member) => member !== follower),
  );
  await assert.rejects(follower.call("Lease/LeaseTimeToLive", lease), /timed out|no leader/);
  machines.healNetwork();
  await follower.callWithRetry("Lease/LeaseTimeToLive", lease);
});
