/** Upgrades an etcd 3.6 cluster by replacing its members with etcd-ts members, and downgrades it again. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import {
  base64,
  Cluster,
  etcdBinaries,
  previousEtcdVersion,
  ourCommand,
  until,
  type ClusterMember,
  type JsonObject,
} from "../support/index.js";

let cluster: Cluster | null = null;
after(() => cluster?.stop());

const put = async (at: ClusterMember, key: string): Promise<string> => {
  const { header } = await at.callWithRetry("KV/Put", { key: base64(key), value: base64(`by ${at.name}`) });
  return String((header as JsonObject)["revision"]);
};
const versionsOf = async ({ clientPort }: ClusterMember): Promise<{ etcdcluster: string; storage: string }> =>
  (await fetch(`http://127.0.0.1:${clientPort}/version`)).json() as Promise<{ etcdcluster: string; storage: string }>;
const reaches = (at: ClusterMember, version: string): Promise<void> =>
  until(async () => (await versionsOf(at)).etcdcluster === version, `the cluster's version is ${version}`);

test("etcd 3.6 and etcd-ts members form one cluster, whose version follows upgrades and downgrades", async (t) => {
  const cache = await etcdBinaries(previousEtcdVersion);
  if (cache.kind !== "ready") return t.skip(cache.reason);
  const previous = [cache.binaries.etcd];
  const ours = ourCommand();
  cluster = await Cluster.start([previous]);
  const [old] = cluster.members as [ClusterMember];
  await put(old, "a");
  const upgraded = await cluster.add(ours);
  await reaches(upgraded, "3.6.0");
  assert.equal((await versionsOf(upgraded)).storage, "3.6.0");
  await cluster.moveLeader(upgraded);
  const revision = await put(old, "b");
  const hashes = await cluster.hashes(revision);
  assert.equal(hashes[0], hashes[1]);

  await cluster.remove(old);
  await reaches(upgraded, "3.7.0");
  await upgraded.call("Maintenance/Downgrade", { action: 1, version: "3.6" });
  await reaches(upgraded, "3.6.0");
  // The Raft log still contains cluster version 3.7, which would make a 3.6 member panic if it replayed that entry.
  const returned = await cluster.add(previous);
  await put(returned, "c");
  await cluster.remove(upgraded);
  await cluster.leader();
  const { kvs } = await returned.callWithRetry("KV/Range", { key: base64("a"), range_end: base64("z") });
  assert.equal((kvs as JsonObject[]).length, 3);
});
