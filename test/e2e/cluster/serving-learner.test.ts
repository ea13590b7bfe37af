/** Tests --serve-as-learner in a cluster of etcd-ts members. */
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { encodeWatchRequest } from "../../../src/proto/index.js";
import { Cluster, FaultyNetwork, GrpcStream, ourCommand, until, type ClusterMember } from "../../support/index.js";
import { checkServing, http, servingLearner } from "./serving-learner.js";

const flags = ["--strict-reconfig-check=false", "--bcrypt-cost=4", "--unsafe-no-fsync"];

async function start(t: TestContext, voters: number, network = new FaultyNetwork()): Promise<[Cluster, ClusterMember]> {
  const cluster = await Cluster.start(Array.from({ length: voters }, ourCommand), flags, { network });
  t.after(() => cluster.stop());
  return [cluster, await cluster.addLearner(servingLearner)];
}

async function openWatch(t: TestContext, { clientPort }: ClusterMember, headers = {}): Promise<GrpcStream> {
  const stream = new GrpcStream(clientPort, "/etcdserverpb.Watch/Watch", headers);
  t.after(() => stream.close());
  stream.send(encodeWatchRequest({ requestUnion: { case: "createRequest", value: { key: Buffer.from("other") } } }));
  await stream.next();
  return stream;
}

describe("--serve-as-learner", { concurrency: true }, () => {
  test("a learner serves what a follower does, and becomes an ordinary voter when it is promoted", async (t) => {
    const [cluster, learner] = await start(t, 1);
    await checkServing(cluster, learner);
    await cluster.promote(learner, cluster.members[0]!);
    await until(async () => (await http(learner, "/readyz?verbose")).includes("[+]non_learner ok"), "it votes");
  });

  test("a learner that is cut off with the leader confirms no read, ends its watches, and recovers", async (t) => {
    const network = new FaultyNetwork();
    const [cluster, learner] = await start(t, 3, network);
    const leader = await cluster.leader();
    const majority = cluster.members.filter((each) => each !== leader && each !== learner);
    const [plain, strict] = [await openWatch(t, learner), await openWatch(t, learner, { hasleader: "true" })];
    for (const { peerUrl: near } of [leader, learner]) {
      for (const { peerUrl: far } of majority) {
        network.cut(near, far);
        network.cut(far, near);
      }
    }
    // The leader has not noticed the partition yet. With a follower in the learner's place, it would respond.
    const read = assert.rejects(learner.get("key"), /timed out|leader/);
    await majority[0]!.callWithRetry("KV/Put", { key: "a2V5", value: "bmV3" });
    await until(() => strict.end !== null && plain.end !== null, "the watches have ended");
    assert.deepEqual([strict.end?.message, plain.end?.status], ["etcdserver: no leader", 14]);
    assert.match(await http(learner, "/readyz"), /^503 .*withdrawn/);
    assert.match(await http(learner, "/health"), /^503/);
    await read;
    network.heal();
    await until(async () => (await http(learner, "/readyz")).startsWith("200"), "the learner has recovered");
    assert.equal(await learner.get("key"), "new");
  });
});
