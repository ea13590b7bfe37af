/** Tests that leases, locks, elections and streams behave correctly across leader changes. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  base64,
  clusterStarter,
  decodeMessage,
  encodeMessage,
  GrpcClient,
  GrpcStream,
  metricBecomes,
  ourCommand,
  putWithLease,
  rpcTypes,
  stableLeaderFlags,
  until,
  type Cluster,
  type ClusterMember,
  type JsonObject,
} from "../support/index.js";

const ours = ourCommand();
const startCluster = clusterStarter();
const startThreeMembers = (flags = stableLeaderFlags): Promise<Cluster> => startCluster([ours, ours, ours], flags);

/** Returns the leader and the two followers. */
async function roles(cluster: Cluster): Promise<readonly [ClusterMember, ClusterMember, ClusterMember]> {
  const leader = await cluster.leader();
  const [first, second] = cluster.members.filter((each) => each !== leader) as [ClusterMember, ClusterMember];
  return [leader, first, second];
}

/** Kills the leader with SIGKILL, and resolves when the two other members have elected a new one. */
async function loseLeader(cluster: Cluster, leader: ClusterMember): Promise<void> {
  await leader.member!.kill();
  leader.member = null;
  await cluster.leader();
}

/** Makes a unary call to the lock or election service. */
async function callService(
  at: ClusterMember,
  service: string,
  method: string,
  request: JsonObject,
): Promise<JsonObject> {
  const client = new GrpcClient(at.clientPort);
  const types = rpcTypes(service, method);
  const reply = await client.unary(`/${service}/${method}`, encodeMessage(types.request, request));
  client.close();
  assert.equal(reply.status, 0, reply.message);
  return decodeMessage(types.response, reply.messages[0]!).plain;
}

/** Resolves with the lock's key once the lock is acquired. */
async function lock(at: ClusterMember, lease: string): Promise<string> {
  return String((await callService(at, "v3lockpb.Lock", "Lock", { name: base64("lock"), lease }))["key"]);
}

/** Resolves once `value` is elected, with the leader key that is needed to resign. */
async function campaign(at: ClusterMember, lease: string, value: string): Promise<JsonObject> {
  const request = { name: base64("election"), lease, value: base64(value) };
  return (await callService(at, "v3electionpb.Election", "Campaign", request))["leader"] as JsonObject;
}

describe("when the leader is lost", () => {
  test("a lease that is kept alive through a follower survives, and one that is not expires", async () => {
    // Use the default election timeout, because the minimum lease TTL is one and a half election timeouts.
    const cluster = await startThreeMembers([]);
    const [leader, follower, other] = await roles(cluster);
    const ttl = 5;
    let renewedAt = performance.now();
    let longestMs = 0;
    const kept = await putWithLease(follower.clientPort, "kept", ttl);
    await putWithLease(follower.clientPort, "left", ttl);

    const types = rpcTypes("etcdserverpb.Lease", "LeaseKeepAlive");
    const keepAlive = new GrpcStream(follower.clientPort, "/etcdserverpb.Lease/LeaseKeepAlive");
    let renewals = 0;
    const renewed = async (): Promise<void> => {
      keepAlive.send(encodeMessage(types.request, { ID: kept }));
      for (const message of await keepAlive.next())
        if (Number(decodeMessage(types.response, message).plain["TTL"] ?? 0) > 0) renewals++;
      longestMs = Math.max(longestMs, performance.now() - renewedAt);
      renewedAt = performance.now();
    };
    await renewed();
    await loseLeader(cluster, leader);
    const exists = async (key: string): Promise<boolean> =>
      ((await other.callWithRetry("KV/Range", { key: base64(key) }))["kvs"] as JsonObject[] | undefined)?.length === 1;
    await until(async () => {
      await renewed();
      return !(await exists("left"));
    }, "the lease that is not renewed has expired");
    // If the machine stalled for longer than the TTL, the renewal came too late and the lease may have expired.
    assert.ok(longestMs > ttl * 1000 || (renewals > 1 && (await exists("kept"))));
    keepAlive.close();
  });

  test("a lock stays with its holder, and passes to the waiter once it is released", async () => {
    const cluster = await startThreeMembers();
    const [leader, follower, other] = await roles(cluster);
    const leases = await Promise.all(
      [0, 1].map(async () => String((await follower.call("Lease/LeaseGrant", { TTL: "600" }))["ID"])),
    );
    const held = await lock(follower, leases[0]!);
    let isAcquired = false;
    const waiting = lock(other, leases[1]!).then(() => (isAcquired = true));
    await until(async () => {
      const { count } = await other.call("KV/Range", { key: base64("lock/"), range_end: base64("lock0") });
      return count === "2";
    }, "a second client waits for the lock");
    await loseLeader(cluster, leader);
    await follower.call("KV/Put", { key: base64("a"), value: base64("b") });
    assert.equal(isAcquired, false);
    await follower.call("KV/DeleteRange", { key: held });
    await waiting;
  });

  test("an election's winner stays elected, and an observer is notified of the successor", async () => {
    const cluster = await startThreeMembers();
    const [leader, follower, other] = await roles(cluster);
    const leases = await Promise.all(
      [0, 1].map(async () => String((await follower.call("Lease/LeaseGrant", { TTL: "600" }))["ID"])),
    );
    const elected = await campaign(follower, leases[0]!, "first");
    const types = rpcTypes("v3electionpb.Election", "Observe");
    const observer = new GrpcStream(other.clientPort, "/v3electionpb.Election/Observe");
    observer.send(encodeMessage(types.request, { name: base64("election") }));
    observer.halfClose();
    const observed: string[] = [];
    const receiveNext = async (): Promise<void> => {
      for (const message of await observer.next()) {
        const { kv } = decodeMessage(types.response, message).plain as { kv: JsonObject };
        observed.push(Buffer.from(String(kv["value"]), "base64").toString());
      }
    };
    await receiveNext();
    const waiting = campaign(other, leases[1]!, "second");
    await until(async () => {
      const range = { key: base64("election/"), range_end: base64("election0") };
      return (await other.call("KV/Range", range))["count"] === "2";
    }, "a second candidate is campaigning");
    await loseLeader(cluster, leader);
    await follower.call("KV/Put", { key: base64("a"), value: base64("b") });
    assert.deepEqual(observed, ["first"]);
    await callService(follower, "v3electionpb.Election", "Resign", { leader: elected });
    await waiting;
    await receiveNext();
    assert.deepEqual(observed, ["first", "second"]);
    observer.close();
  });

  test("a watch that requires a leader can move to a member that has just seen the leader exit", async () => {
    const cluster = await startThreeMembers();
    const [leader, follower, other] = await roles(cluster);
    // Without a quorum, the election cannot end before the watch arrives.
    await other.member!.kill();
    await leader.member!.kill();
    await metricBecomes(follower.clientPort, "etcd_server_has_leader", 0);
    const stream = new GrpcStream(follower.clientPort, "/etcdserverpb.Watch/Watch", { hasleader: "true" });
    const { request } = rpcTypes("etcdserverpb.Watch", "Watch");
    stream.send(encodeMessage(request, { create_request: { key: base64("a") } }));
    assert.equal((await stream.next()).length, 1);
    stream.close();
  });

  test("streams and calls that require a leader fail when there is none, and others continue", async () => {
    // Use the default election timeout, because detecting the loss of the leader takes several of them.
    const cluster = await startThreeMembers([]);
    const [leader, follower, other] = await roles(cluster);
    const types = rpcTypes("etcdserverpb.Watch", "Watch");
    const request = encodeMessage(types.request, { create_request: { key: base64("a") } });
    const watch = (headers: Readonly<Record<string, string>>): GrpcStream => {
      const stream = new GrpcStream(follower.clientPort, "/etcdserverpb.Watch/Watch", headers);
      stream.send(request);
      return stream;
    };
    const requiresLeader = watch({ hasleader: "true" });
    const plainWatch = watch({});
    assert.equal((await requiresLeader.next()).length, 1);
    assert.equal((await plainWatch.next()).length, 1);
    await Promise.all([leader, other].map(({ member }) => member!.kill()));
    await until(() => requiresLeader.end !== null, "the watch that requires a leader has ended");
    assert.deepEqual(requiresLeader.end, { status: 14, message: "etcdserver: no leader" });
    const client = new GrpcClient(follower.clientPort);
    const range = encodeMessage("etcdserverpb.RangeRequest", { key: base64("a"), serializable: true });
    const rejected = await client.unary("/etcdserverpb.KV/Range", range, { hasleader: "true" });
    assert.deepEqual([rejected.status, rejected.message], [14, "etcdserver: no leader"]);
    assert.equal((await client.unary("/etcdserverpb.KV/Range", range)).status, 0);
    client.close();
    plainWatch.close();
  });
});

test("a leader transfers leadership before it shuts down", async () => {
  const cluster = await startThreeMembers();
  const [leader, follower] = await roles(cluster);
  const { member } = leader;
  assert.deepEqual(await member!.stop(), { code: null, signal: "SIGTERM" });
  leader.member = null;
  assert.ok(member!.log.some((line) => line.includes("leadership transfer finished")));
  await follower.call("KV/Put", { key: base64("a"), value: base64("b") });
});
