/**
 * Tests clusters on real sockets: etcd-ts members only, and mixed with real etcd members, with either kind as the
 * leader.
 */
import assert from "node:assert/strict";
import { describe } from "node:test";
import {
  clusterStarter,
  etcdTest,
  testWithBoth,
  ourCommand,
  stableLeaderFlags,
  test,
  type Cluster,
  type ClusterMember,
  type JsonObject,
} from "../support/index.js";

const ours = ourCommand();
const startCluster = clusterStarter();

const start = (kinds: readonly (readonly string[])[], flags: readonly string[] = []): Promise<Cluster> =>
  startCluster(kinds, [...stableLeaderFlags, ...flags]);
const revisionOf = (response: JsonObject): string => String((response["header"] as JsonObject)["revision"]);

/**
 * Writes through each member, reads and queries leases through every member, and then checks that all members have the
 * same hash.
 */
async function exercise(cluster: Cluster, round: string): Promise<void> {
  const { members } = cluster;
  let revision = "";
  for (const [i, member] of members.entries()) {
    revision = await member.put(`${round}/${i}`, `by ${member.name}`);
    for (const other of members) assert.equal(await other.get(`${round}/${i}`), `by ${member.name}`);
  }
  for (const member of members) {
    const { ID } = await member.call("Lease/LeaseGrant", { TTL: "600" });
    revision = await member.put(`${round}/leased/${member.name}`, "x", String(ID));
    for (const other of members) {
      const { grantedTTL, keys } = await other.call("Lease/LeaseTimeToLive", { ID: String(ID), keys: true });
      assert.deepEqual([grantedTTL, (keys as string[]).length], ["600", 1], `LeaseTimeToLive on ${other.name}`);
    }
    revision = revisionOf(await member.call("Lease/LeaseRevoke", { ID: String(ID) }));
  }
  const hashes = await cluster.hashes(revision);
  assert.deepEqual(
    hashes,
    hashes.map(() => hashes[0]),
  );
}

describe("a cluster", () => {
  test("of three serves requests on every member with any leader, and survives the loss of the leader", async () => {
    const cluster = await start([ours, ours, ours]);
    for (const member of cluster.members) {
      await cluster.moveLeader(member);
      await exercise(cluster, member.name);
    }
    const leader = await cluster.leader();
    await leader.member!.kill();
    leader.member = null;
    const survivor = cluster.members.find((each) => each !== leader)!;
    await cluster.leader();
    await survivor.put("after", "the leader's end");
    leader.launch(ours, "");
    await leader.member!.ready();
    assert.equal(await leader.get("after"), "the leader's end");
  });

  etcdTest("of etcd and etcd-ts members works with either kind as the leader", async (_, { etcd }) => {
    const cluster = await start([[etcd], [etcd], ours]);
    for (const member of cluster.members) {
      await cluster.moveLeader(member);
      await exercise(cluster, member.name);
    }
  });

  testWithBoth(
    "adds members that need a snapshot, from etcd-ts to etcd and from etcd to etcd-ts",
    async (_, { etcd }) => {
      const cluster = await start([ours], ["--snapshot-count=20", "--snapshot-catchup-entries=5"]);
      const [first] = cluster.members as [ClusterMember];
      for (let i = 0; i < 100; i++) await first.put(`key ${i}`, "x".repeat(1000));
      const etcdMember = await cluster.add([etcd]);
      await exercise(cluster, "joined by etcd");
      await cluster.moveLeader(etcdMember);
      for (let i = 0; i < 100; i++) await etcdMember.put(`key ${i}`, "y".repeat(1000));
      await cluster.add(ours);
      await exercise(cluster, "joined by ours");
    },
  );
});
